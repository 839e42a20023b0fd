// Runs before and after `npm pack`. The manual's pages link to source files, which the package does not have. `remove`
// turns those links into text before packing, and `restore` puts them back afterwards. npm packs files only as they are
// on disk, so both edit the pages in place.
//
// A page that is edited between the two steps keeps the edit, but does not get its links back.
import { existsSync, mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { posix } from "node:path";

const BACKUP = "build/source-links.json";
const read = (path) => readFileSync(path, "utf8");
const { files } = JSON.parse(read("package.json"));

// `remove` restores first too, in case the last packing was interrupted. A page that was edited since then is kept.
for (const { page, original, packed } of existsSync(BACKUP) ? JSON.parse(read(BACKUP)) : []) {
  if (!existsSync(page) || read(page) === original) continue;
  if (read(page) === packed) {
    writeFileSync(page, original);
  } else {
    console.error(`${page} was edited after packing removed its links to sources; restore any that it lacks from git`);
  }
}
rmSync(BACKUP, { force: true });

if (process.argv[2] === "remove") {
  const manual = readdirSync("docs", { recursive: true }).map((name) => `docs/${name.replaceAll("\\", "/")}`);
  const changes = ["README.md", ...manual.filter((path) => path.endsWith(".md"))]
    .map((page) => ({ page, original: read(page), packed: withoutSourceLinks(page) }))
    .filter(({ original, packed }) => original !== packed);
  mkdirSync("build", { recursive: true });
  writeFileSync(BACKUP, JSON.stringify(changes));
  for (const { page, packed } of changes) writeFileSync(page, packed);
  console.error('Packing edits the links in the manual. If it fails, restore them with "npm run postpack".');
}

/**
 * Returns the page with its links to unpacked files turned into text. The first link to each file also gets the file's
 * path.
 */
function withoutSourceLinks(page) {
  const named = new Set();
  return read(page).replaceAll(/\[([^[\]]+)\]\(([\w./-]+)(?:#[\w-]*)?\)(\w*)/g, (link, text, target, suffix) => {
    const path = posix.join(posix.dirname(page), target);
    if (!existsSync(path) || isPacked(path)) return link;
    const isKnown = named.has(path) || text.includes(path.replace(/README\.md$/, ""));
    named.add(path);
    return isKnown ? text + suffix : `${text}${suffix} (\`${path}\` in a clone)`;
  });
}

function isPacked(path) {
  const rule = ["README.md", "LICENSE", ...files].findLast((each) =>
    `${path}/`.startsWith(`${each.replace("!", "")}/`),
  );
  return rule !== undefined && !rule.startsWith("!");
}
