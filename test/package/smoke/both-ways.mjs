// Compiles and runs examples, given as files, both ways: as ES modules and as CommonJS, in strict mode and with the
// package's own declarations checked too. First argument: the folder node_modules with TypeScript and the types of
// Node.
import { spawnSync } from "node:child_process";
import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";

const [packages, ...files] = process.argv.slice(2);
const compiler = join(packages, "typescript/bin/tsc");
const run = (program, ...args) => {
  const { status } = spawnSync(program, args, { stdio: "inherit" });
  if (status !== 0) process.exitCode = 1;
};
mkdirSync("both-ways", { recursive: true });
const written = [];
for (const file of files) {
  const text = readFileSync(file, "utf8");
  const imports = text.match(/^import .*$/gm);
  const rest = text.replace(/^import .*$/gm, "");
  const name = `both-ways/${file.replace(/\.mjs$/, "")}`;
  writeFileSync(`${name}.mts`, text);
  // CommonJS has no top-level await.
  writeFileSync(`${name}.cts`, `${imports.join("\n")}\nasync function main() {${rest}}\nvoid main();\n`);
  const required = imports.map((line) => line.replace(/^import (.*) from (.*);$/, "const $1 = require($2);"));
  writeFileSync(`${name}.cjs`, `${required.join("\n")}\nasync function main() {${rest}}\nvoid main();\n`);
  written.push(name);
}
const strict = [
  "--ignoreConfig",
  "--noEmit",
  "--strict",
  "--skipLibCheck",
  "false",
  "--target",
  "es2023",
  "--types",
  "node",
];
strict.push("--typeRoots", join(packages, "@types"));
const sources = written.flatMap((name) => [`${name}.mts`, `${name}.cts`]);
run(compiler, ...strict, "--module", "nodenext", ...sources);
const modules = written.map((name) => `${name}.mts`);
run(compiler, ...strict, "--module", "esnext", "--moduleResolution", "bundler", ...modules);
for (const name of written) run(process.execPath, `${name}.cjs`);
