// Counts lines of code, without comments and blank lines: the product, and the TypeScript in test/.
// Usage: npm run lines [-- --folders]
import { execFileSync } from "node:child_process";
import { readFileSync } from "node:fs";

const IS_COMMENT_OR_BLANK = /^\s*($|\/\/|\/\*|\*|<!--)/;

function countLines(path) {
  const lines = readFileSync(path, "utf8").split("\n");
  return lines.filter((line) => !IS_COMMENT_OR_BLANK.test(line)).length;
}

const files = execFileSync("git", ["ls-files"], { encoding: "utf8" }).split("\n");
const tests = files.filter((path) => /^test\/.*\.ts$/.test(path));
const product = files.filter((path) => /\.(ts|mjs|js|css|html)$/.test(path) && !path.startsWith("test/"));
const counts = new Map([...product, ...tests].map((path) => [path, countLines(path)]));

function report(title, paths) {
  let lines = 0;
  for (const path of paths) lines += counts.get(path);
  console.log(`${String(lines).padStart(7)}  ${title}`);
}

if (process.argv.includes("--folders")) {
  const folderOf = (path) => path.split("/").slice(0, -1).join("/") || ".";
  const paths = [...counts.keys()];
  const folders = [...new Set(paths.map(folderOf))].toSorted((a, b) => (a < b ? -1 : 1));
  for (const folder of folders) {
    const within = paths.filter((path) => folderOf(path) === folder);
    report(folder, within);
  }
}
report("lines of code in the product", product);
report("in the tests", tests);
