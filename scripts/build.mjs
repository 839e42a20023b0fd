// Compiles the TypeScript sources in a moment, without looking at types (`npm run types` does), and only those that
// changed since the last time: so whatever npm starts runs today's code at once.
//
//   node scripts/build.mjs                      what the package ships, and its bundles, into dist/
//   node scripts/build.mjs build FOLDER ...     the files of these folders, and what they import, into build/
import { chmodSync, mkdirSync, readdirSync, readFileSync, statSync, utimesSync, writeFileSync } from "node:fs";
import { dirname, join, posix } from "node:path";
import { fileURLToPath } from "node:url";

/** For each bundle: its first file or folder, its configuration, and the file that it becomes. */
const BUNDLES = [
  ["tools/inspector/page", "rolldown.config.ts", "dist/tools/inspector/page.html"],
  ["tools/dashboard", "rolldown.live.config.ts", "dist/server/page.html"],
  ["tools/cli/main.ts", "rolldown.cli.config.ts", "dist/tools/cli/kvraft.cjs"],
];
/** As tsconfig.json has it: imports stay, unless they say that they are of types. */
const OPTIONS = { target: "es2023", typescript: { onlyRemoveTypeImports: true } };

process.chdir(fileURLToPath(new URL("..", import.meta.url)));
const [target = "dist", ...folders] = process.argv.slice(2);
const sources = withImports(folders.length > 0 ? folders.flatMap(filesIn) : shipped());
const stale = sources.filter((path) => timeOf(path) !== timeOf(compiled(path)));
const staleBundles = (target === "dist" ? BUNDLES : []).filter(([from, config, made]) => {
  const parts = [config, "package-lock.json", ...withImports(filesIn(from))];
  return parts.some((path) => stale.includes(path) || timeOf(path) > timeOf(made));
});

if (stale.length > 0 || staleBundles.length > 0) {
  // On standard error: standard output belongs to the command that follows.
  process.stderr.write("compiling ...\n");
  await Promise.all([compile(stale), ...staleBundles.map(bundle)]);
}

async function compile(paths) {
  const { transformSync } = await import("rolldown/utils");
  for (const path of paths) {
    const { code, errors, helpersUsed } = transformSync(path, readFileSync(path, "utf8"), OPTIONS);
    if (errors.length > 0) throw new Error(`${path}: ${errors[0].message}\n${errors[0].codeframe ?? ""}`);
    // A helper comes from a package that only this repository has.
    const [helper] = target === "dist" ? Object.keys(helpersUsed) : [];
    if (helper !== undefined)
      throw new Error(`${path}: Node 20 lacks what needs ${helper}; write \`using\` as try and finally`);
    mkdirSync(dirname(compiled(path)), { recursive: true });
    writeFileSync(compiled(path), code);
    if (code.startsWith("#!")) chmodSync(compiled(path), 0o755);
    // Equal times mean: compiled from this very file. An older version that git brings back is newer or older, not equal.
    const seconds = timeOf(path) / 1000;
    utimesSync(compiled(path), seconds, seconds);
  }
}

async function bundle([, config]) {
  const [{ rolldown }, { loadConfig }] = await Promise.all([import("rolldown"), import("rolldown/config")]);
  const { output, ...input } = await loadConfig(config);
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

/** These files and all that they name: by import, or as the URL of a worker. */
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
  if (folder.endsWith(".ts")) return [folder];
  const names = readdirSync(folder, { recursive: true, withFileTypes: true });
  const files = names.filter((entry) => entry.isFile() && entry.name.endsWith(".ts"));
  return files.map((entry) => posix.join(entry.parentPath ?? entry.path, entry.name));
}

function compiled(path) {
  return join(target, path.replace(/\.ts$/, ".js"));
}

/** When the file was changed last, in ms; 0 where there is none. */
function timeOf(path) {
  return Math.round(statSync(path, { throwIfNoEntry: false })?.mtimeMs ?? 0);
}
