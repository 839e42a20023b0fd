// An incremental build without a type check (`npm run check` does that). It is fast enough for every npm script to call it first.
//
//   node scripts/build.mjs                    compiles and bundles what the package ships, into dist/
//   node scripts/build.mjs --package          the same from scratch, with type declarations and the notices file
//   node scripts/build.mjs --package --bare   the same without source maps, because the package has no sources
//   node scripts/build.mjs build PATH ...     compiles these files or folders, and what they import, into build/
import { execFileSync } from "node:child_process";
import {
  chmodSync,
  existsSync,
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

import { NOTICES_FILE, noticesOf } from "./notices.mjs";
import { entryPoints, INLINED, vendorFile, withVendorImports } from "./package-layout.mjs";

const BUNDLER_CONFIG = "scripts/rolldown.config.ts";
/** A change to one of these makes every bundle stale. */
const RECIPE = [
  BUNDLER_CONFIG,
  "scripts/notices.mjs",
  "scripts/rewrite.ts",
  "scripts/package-layout.mjs",
  "package.json",
  "package-lock.json",
];
/** The sources and one output of each bundle, by the name of the bundler's configuration. */
const BUNDLES = [
  { name: "inspector", from: ["tools/inspector/page"], to: "dist/tools/inspector/page.html" },
  { name: "dashboard", from: ["tools/dashboard"], to: "dist/server/monitoring/page.html" },
  { name: "cli", from: ["tools/cli/main.ts"], to: "dist/tools/cli/kvraft.cjs" },
  ...INLINED.map((name) => ({ name, from: [], to: vendorFile(name) })),
];
/** In dist/, a bundle takes the place of this module, which says why. */
const REPLACED = "server/monitoring/page.ts";
/** As in tsconfig.json, only imports that are marked as types are removed. */
const OPTIONS = { target: "es2023", typescript: { onlyRemoveTypeImports: true } };

process.chdir(fileURLToPath(new URL("..", import.meta.url)));
let configs;
const bundledModules = [];
const isPackage = process.argv[2] === "--package";
const [target = "dist", ...folders] = isPackage ? [] : process.argv.slice(2);
const hasMaps = !process.argv.includes("--bare");
if (isPackage) {
  requireTools();
  rmSync("dist", { recursive: true, force: true });
}
const sources = withImports(folders.length > 0 ? folders.flatMap(filesIn) : shipped());
const modules = sources.filter((path) => target !== "dist" || path !== REPLACED);
const stale = modules.filter((path) => timeOf(path) !== timeOf(compiled(path)));
const library = { name: "library", from: [...published(), "tools/dashboard"], to: "dist/bundle/cjs/index.cjs" };
const staleBundles = (target === "dist" ? [...BUNDLES, library] : []).filter(({ from, to }) => {
  const parts = [...RECIPE, ...withImports(from.flatMap(filesIn))];
  return parts.some((path) => stale.includes(path) || timeOf(path) > timeOf(to));
});

if (stale.length > 0 || staleBundles.length > 0) {
  requireTools();
  // Logs to standard error, because standard output belongs to the command that follows.
  process.stderr.write("compiling ...\n");
  await Promise.all([compile(stale), ...staleBundles.filter((each) => each !== library).map(bundle)]);
  // The library's bundles are made from the other outputs.
  if (staleBundles.includes(library)) await bundle(library);
}
// Packing leaves a build without maps behind.
const unmapped = hasMaps ? modules.filter((path) => !existsSync(`${compiled(path)}.map`)) : [];
if (unmapped.length > 0 && hasTools()) await compile(unmapped);
if (isPackage) {
  writeFileSync(NOTICES_FILE, noticesOf(bundledModules));
  const tsc = ["node_modules/typescript/bin/tsc", "-p", "scripts/tsconfig.build.json"];
  execFileSync(process.execPath, tsc, { stdio: "inherit" });
}

function hasTools() {
  try {
    import.meta.resolve("rolldown");
    return true;
  } catch {
    return false;
  }
}

/** Under NODE_ENV=production, a plain `npm ci` leaves the tools out too. */
function requireTools() {
  if (hasTools()) return;
  console.error(`kvraft: the development packages are not installed; run "npm ci --include=dev" in ${process.cwd()}`);
  process.exit(1);
}

async function compile(paths) {
  const { transformSync } = await import("rolldown/utils");
  for (const path of paths) {
    const options = { ...OPTIONS, sourcemap: hasMaps };
    const { code, map, errors, helpersUsed } = transformSync(path, readFileSync(path, "utf8"), options);
    if (errors.length > 0) throw new Error(`${path}: ${errors[0].message}\n${errors[0].codeframe ?? ""}`);
    // A runtime helper would be imported from a package that only this repository has.
    const [helper] = target === "dist" ? Object.keys(helpersUsed) : [];
    if (helper !== undefined)
      throw new Error(`${path}: Node 20 lacks what needs ${helper}; write \`using\` as try and finally`);
    mkdirSync(dirname(compiled(path)), { recursive: true });
    // A process that starts meanwhile must not import a module that is still empty.
    const temporary = `${compiled(path)}.${process.pid}.tmp`;
    const linked = target === "dist" ? withVendorImports(path, code) : code;
    writeFileSync(temporary, hasMaps ? linked + writeMap(path, map) : linked);
    if (code.startsWith("#!")) chmodSync(temporary, 0o755);
    // The output gets its source's modification time. Testing for equality also detects an older version that git restores.
    const seconds = timeOf(path) / 1000;
    utimesSync(temporary, seconds, seconds);
    renameSync(temporary, compiled(path));
  }
}

/** Writes the source map of a module, and returns the comment by which a debugger finds it. */
function writeMap(path, { version, names, mappings }) {
  const file = `${compiled(path)}.map`;
  const source = slashed(relative(dirname(file), path));
  writeFileSync(file, JSON.stringify({ version, sources: [source], names, mappings }));
  return `//# sourceMappingURL=${basename(file)}\n`;
}

async function bundle({ name }) {
  const [{ rolldown }, { loadConfig }] = await Promise.all([import("rolldown"), import("rolldown/config")]);
  const { output, ...input } = (await (configs ??= loadConfig(BUNDLER_CONFIG)))[name];
  const collect = {
    name: "collect-modules",
    renderChunk(_code, chunk) {
      bundledModules.push(...chunk.moduleIds);
    },
  };
  const build = await rolldown({ ...input, plugins: [input.plugins, collect] });
  for (const options of [output].flat()) await build.write(options);
}

/** The sources behind the package's exports. */
function published() {
  return Object.values(entryPoints()).map((file) => file.replace(/^\.\/dist\/(.*)\.js$/, "$1.ts"));
}

function shipped() {
  return [...published(), "tools/cli/main.ts", "tools/demo/main.ts"];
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
