// An incremental build without a type check (`npm run check` does that). It is fast enough for every npm script to call it first.
//
//   node scripts/build.mjs                    compiles and bundles what the package ships, into dist/
//   node scripts/build.mjs --package          the same from scratch, with type declarations
//   node scripts/build.mjs build PATH ...     compiles these files or folders, and what they import, into build/
import { execFileSync } from "node:child_process";
import { chmodSync, mkdirSync, readdirSync, readFileSync, rmSync, statSync, utimesSync, writeFileSync } from "node:fs";
import { dirname, join, posix, sep } from "node:path";
import { fileURLToPath } from "node:url";

const BUNDLER_CONFIG = "scripts/rolldown.config.ts";
/** The source and the output of each bundle, in the order of the bundler's configurations. */
const BUNDLES = [
  { from: "tools/inspector/page", to: "dist/tools/inspector/page.html" },
  { from: "tools/dashboard", to: "dist/server/monitoring/page.html" },
  { from: "tools/cli/main.ts", to: "dist/tools/cli/kvraft.cjs" },
  { from: "server/vendor/prom-client.ts", to: "dist/server/vendor/prom-client.js" },
  { from: "server/vendor/jsonc-parser.ts", to: "dist/server/vendor/jsonc-parser.js" },
];
/** In dist/, a bundle takes the place of each of these modules. Each one says why. */
const REPLACED = ["server/monitoring/page.ts", "server/vendor/prom-client.ts", "server/vendor/jsonc-parser.ts"];
/** As in tsconfig.json, only imports that are marked as types are removed. */
const OPTIONS = { target: "es2023", typescript: { onlyRemoveTypeImports: true } };

process.chdir(fileURLToPath(new URL("..", import.meta.url)));
const isPackage = process.argv[2] === "--package";
const [target = "dist", ...folders] = isPackage ? [] : process.argv.slice(2);
if (isPackage) rmSync("dist", { recursive: true, force: true });
const sources = withImports(folders.length > 0 ? folders.flatMap(filesIn) : shipped());
const stale = sources
  .filter((path) => target !== "dist" || !REPLACED.includes(path))
  .filter((path) => timeOf(path) !== timeOf(compiled(path)));
const staleBundles = (target === "dist" ? BUNDLES : []).filter(({ from, to }) => {
  const parts = [BUNDLER_CONFIG, "package-lock.json", ...withImports(filesIn(from))];
  return parts.some((path) => stale.includes(path) || timeOf(path) > timeOf(to));
});

if (stale.length > 0 || staleBundles.length > 0) {
  // Logs to standard error, because standard output belongs to the command that follows.
  process.stderr.write("compiling ...\n");
  await Promise.all([compile(stale), ...staleBundles.map(bundle)]);
}
if (isPackage) {
  const tsc = ["node_modules/typescript/bin/tsc", "-p", "scripts/tsconfig.build.json"];
  execFileSync(process.execPath, tsc, { stdio: "inherit" });
}

async function compile(paths) {
  const { transformSync } = await import("rolldown/utils");
  for (const path of paths) {
    const { code, errors, helpersUsed } = transformSync(path, readFileSync(path, "utf8"), OPTIONS);
    if (errors.length > 0) throw new Error(`${path}: ${errors[0].message}\n${errors[0].codeframe ?? ""}`);
    // A runtime helper would be imported from a package that only this repository has.
    const [helper] = target === "dist" ? Object.keys(helpersUsed) : [];
    if (helper !== undefined)
      throw new Error(`${path}: Node 20 lacks what needs ${helper}; write \`using\` as try and finally`);
    mkdirSync(dirname(compiled(path)), { recursive: true });
    writeFileSync(compiled(path), code);
    if (code.startsWith("#!")) chmodSync(compiled(path), 0o755);
    // The output gets its source's modification time. Testing for equality also detects an older version that git restores.
    const seconds = timeOf(path) / 1000;
    utimesSync(compiled(path), seconds, seconds);
  }
}

async function bundle(wanted) {
  const [{ rolldown }, { loadConfig }] = await Promise.all([import("rolldown"), import("rolldown/config")]);
  const { output, ...input } = (await loadConfig(BUNDLER_CONFIG))[BUNDLES.indexOf(wanted)];
  await (await rolldown(input)).write(output);
}

/** The files behind the package's exports, the command line and the demo. */
function shipped() {
  const { exports } = JSON.parse(readFileSync("package.json", "utf8"));
  const files = [
    ...Object.values(exports).map((entry) => entry.default),
    "dist/tools/cli/main.js",
    "dist/tools/demo/main.js",
  ];
  return files.filter(Boolean).map((file) => posix.normalize(file).replace(/^dist\/(.*)\.js$/, "$1.ts"));
}

/** Returns these files and all that they reference, by import or as the URL of a worker. */
function withImports(files) {
  const found = new Set(files);
  for (const path of found) {
    for (const [, name] of readFileSync(path, "utf8").matchAll(/"(\.\.?\/[^"]+)\.js"/g)) {
      const named = `${posix.join(posix.dirname(path), name)}.ts`;
      if (timeOf(named) > 0) found.add(named);
    }
  }
  return [...found];
}

function filesIn(folder) {
  if (folder.endsWith(".ts")) return [posix.normalize(slashed(folder))];
  const names = readdirSync(folder, { recursive: true, withFileTypes: true });
  const files = names.filter((entry) => entry.isFile() && entry.name.endsWith(".ts"));
  return files.map((entry) => posix.join(slashed(entry.parentPath), entry.name));
}

/** Imports are resolved with forward slashes on every platform. */
function slashed(path) {
  return path.replaceAll(sep, "/");
}

function compiled(path) {
  return join(target, path.replace(/\.ts$/, ".js"));
}

/** Returns the modification time in milliseconds, or 0 if the file does not exist. */
function timeOf(path) {
  return Math.round(statSync(path, { throwIfNoEntry: false })?.mtimeMs ?? 0);
}
