// Builds kvraft incrementally, without a type check (`npm run check` does that). It is fast enough for every npm script
// to call it first.
//
//   node scripts/build.mjs                    compiles and bundles what the package ships, into dist/
//   node scripts/build.mjs --package          the same from scratch, with type declarations and the notices file
//   node scripts/build.mjs --only NAME ...    compiles into dist/ too, but writes only these of the bundles below
//   node scripts/build.mjs build PATH ...     compiles these files or folders, and what they import, into build/
import { execFileSync } from "node:child_process";
import {
  chmodSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  statSync,
  utimesSync,
  writeFileSync,
} from "node:fs";
import { basename, dirname, join, posix, relative, sep } from "node:path";
import { fileURLToPath } from "node:url";

import { NOTICES_FILE, noticesOf, SBOM_FILE, sbomOf } from "./notices.mjs";
import { entryPoints, PROGRAMS } from "./package-layout.mjs";

/** The sources and one output of each page, by the name of the bundler's configuration. */
const PAGES = [
  { name: "visualizer", from: ["tools/visualizer/page"], to: "dist/tools/visualizer/page.html" },
  { name: "dashboard", from: ["tools/dashboard"], to: "dist/server/node/monitoring/page.html" },
];
/** The bundles of the library, called chunks. They are made from the compiled modules and the dashboard. */
const CHUNKS = [
  { name: "esm", to: "dist/bundle/esm/index.js" },
  { name: "cjs", to: "dist/bundle/cjs/index.cjs" },
];
/**
 * This module is not compiled into dist/. The dashboard's bundle writes a module with the page inlined in its place.
 */
const REPLACED = "server/node/monitoring/page.ts";
/** As in tsconfig.json, only imports that are marked as types are removed. */
const OPTIONS = { target: "es2023", sourcemap: true, typescript: { onlyRemoveTypeImports: true } };

process.chdir(fileURLToPath(new URL("..", import.meta.url)));
let configs;
const bundledModules = [];
const isPackage = process.argv[2] === "--package";
const only = process.argv[2] === "--only" ? process.argv.slice(3) : null;
const [target = "dist", ...folders] = isPackage || only ? [] : process.argv.slice(2);
if (isPackage) {
  requireTools();
  rmSync("dist", { recursive: true, force: true });
}
const published = Object.values(entryPoints());
const shipped = [...published, ...Object.values(PROGRAMS)].map((file) => file.replace(/^\.\/dist\/(.*)js$/, "$1ts"));
const sources = withImports(folders.length > 0 ? folders.flatMap(filesIn) : shipped);
const modules = sources.filter((path) => target !== "dist" || path !== REPLACED);
// A source map's modification time tells when its module was compiled. An earlier version of this script may have
// written other code.
const isFromOldScript = (path) => timeOf(`${compiled(path)}.map`) < timeOf("scripts/build.mjs");
const stale = modules.filter((path) => timeOf(path) !== timeOf(compiled(path)) || isFromOldScript(path));
// A change to one of these makes every bundle stale. The .js files are the bundler's temporary ones.
const scripts = readdirSync("scripts").filter((name) => !name.endsWith(".js"));
const recipe = ["package.json", "package-lock.json", ...scripts.map((name) => `scripts/${name}`)];
const stalePages = PAGES.filter(isStale);
const chunkSources = target === "dist" ? withImports([...sources, ...filesIn("tools/dashboard")]) : [];
const staleChunks = CHUNKS.filter(isStale);

if (stale.length > 0 || stalePages.length > 0 || staleChunks.length > 0) {
  requireTools();
  // Logs to standard error, because standard output belongs to the command that follows.
  process.stderr.write("compiling ...\n");
  await compile(stale);
  await Promise.all(stalePages.map(bundle));
  for (const chunks of staleChunks) await bundle(chunks);
}
if (isPackage) {
  writeFileSync(NOTICES_FILE, noticesOf(bundledModules));
  writeFileSync(SBOM_FILE, sbomOf(bundledModules));
  const tsc = ["node_modules/typescript/bin/tsc", "-p", "scripts/tsconfig.build.json"];
  execFileSync(process.execPath, tsc, { stdio: "inherit" });
  removeUnreachedDeclarations();
}

function isStale({ name, from, to }) {
  if (target !== "dist" || (only && !only.includes(name))) return false;
  const parts = [...recipe, ...(from ? withImports(from.flatMap(filesIn)) : chunkSources)];
  const builtAt = timeOf(to);
  // An earlier build with --only may have compiled a part, and left this bundle out.
  const changedAt = (path) => Math.max(timeOf(path), timeOf(`${compiled(path)}.map`));
  return parts.some((path) => stale.includes(path) || changedAt(path) > builtAt);
}

function removeUnreachedDeclarations() {
  const entries = published.map((file) => posix.normalize(file).replace(/\.js$/, ".d.ts"));
  const reached = new Set(withImports(entries, ".d.ts"));
  for (const path of filesIn("dist")) if (!reached.has(path)) rmSync(path);
}

/** Under NODE_ENV=production, a plain `npm ci` leaves the tools out too. */
function requireTools() {
  try {
    import.meta.resolve("rolldown");
  } catch {
    console.error(`kvraft: the development packages are not installed; run "npm ci --include=dev" in ${process.cwd()}`);
    process.exit(1);
  }
}

async function compile(paths) {
  const { transformSync } = await import("rolldown/utils");
  for (const path of paths) {
    const { code, map, errors, helpersUsed } = transformSync(path, readFileSync(path, "utf8"), OPTIONS);
    if (errors.length > 0) throw new Error(`${path}: ${errors[0].message}\n${errors[0].codeframe ?? ""}`);
    // A runtime helper would be imported from a package that only this repository has.
    const [helper] = target === "dist" ? Object.keys(helpersUsed) : [];
    if (helper !== undefined) {
      throw new Error(`${path}: Node 20 lacks what needs ${helper}; write \`using\` as try and finally`);
    }
    replaceFile(compiled(path), code + writeMap(path, map));
    if (code.startsWith("#!")) chmodSync(compiled(path), 0o755);
    // The output gets its source's modification time. Testing for equality also detects an older version that git
    // restores.
    const seconds = timeOf(path) / 1000;
    utimesSync(compiled(path), seconds, seconds);
  }
}

/** Replaces a file atomically, because several commands in a clone may build and start at once. */
function replaceFile(path, text) {
  const temporary = join(target, `${process.pid}.tmp`);
  mkdirSync(dirname(path), { recursive: true });
  writeFileSync(temporary, text);
  renameSync(temporary, path);
}

/** Writes the source map of a module, and returns the comment by which a debugger finds it. */
function writeMap(path, { version, names, mappings }) {
  const file = `${compiled(path)}.map`;
  const source = slashed(relative(dirname(file), path));
  replaceFile(file, JSON.stringify({ version, sources: [source], names, mappings }));
  return `//# sourceMappingURL=${basename(file)}\n`;
}

async function bundle({ name, to }) {
  const [{ rolldown }, { loadConfig }] = await Promise.all([import("rolldown"), import("rolldown/config")]);
  const { output, ...input } = (await (configs ??= loadConfig("scripts/rolldown.config.ts")))[name];
  const { output: files } = await (await rolldown(input)).generate(output);
  bundledModules.push(...files.flatMap(({ moduleIds = [] }) => moduleIds));
  // The time of `to` stands for the whole bundle, so an interrupted build must not have written it.
  const isLast = ({ fileName }) => Number(fileName === basename(to));
  for (const { fileName, code, source } of files.toSorted((a, b) => isLast(a) - isLast(b))) {
    replaceFile(join(output.dir, fileName), code ?? source);
  }
  if (!output.dir.startsWith("dist/bundle/")) return;
  const outdated = readdirSync(output.dir).filter((file) => !files.some(({ fileName }) => fileName === file));
  for (const file of outdated) rmSync(join(output.dir, file), { force: true });
}

/** Returns these files and all that they reference, by import or as the URL of a worker. */
function withImports(files, extension = ".ts") {
  const found = new Set(files);
  for (const path of found) {
    for (const [, name] of readFileSync(path, "utf8").matchAll(/"(\.\.?\/[^"]+)\.js"/g)) {
      const named = posix.join(posix.dirname(path), name) + extension;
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
