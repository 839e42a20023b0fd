// Lists the npm package's entry points, programs and inlined libraries, for the build. docs/develop/package.md gives
// the reasons.
import { readFileSync } from "node:fs";

/** The libraries that the build copies into the bundles. Users do not install them. */
export const INLINED = ["@exodus/bytes", "commander", "croner", "jsonc-parser", "msgpackr", "prom-client", "sucrase"];

/** These dependencies are only ES modules, which Jest cannot load, so the CommonJS build has copies of them. */
export const INLINED_IN_COMMONJS = ["import-meta-resolve", "p-retry"];

/** The modules that start a process or a thread, by the name of their bundle. A worker is found by its file name. */
export const PROGRAMS = {
  main: "./dist/tools/cli/main.js",
  demo: "./dist/tools/demo/main.js",
  child: "./dist/tools/labs/student/child.js",
  worker: "./dist/tools/sweep/runner/worker.js",
  "watched-worker": "./dist/tools/sweep/runner/watched-worker.js",
};

/** Returns the compiled module behind each import path, by the name of its bundle. */
export function entryPoints() {
  const { exports } = JSON.parse(readFileSync("package.json", "utf8"));
  const modules = Object.entries(exports).filter(([, target]) => target.default);
  return Object.fromEntries(
    modules.map(([subpath, { types }]) => [subpath.slice(2) || "index", types.default.replace(".d.ts", ".js")]),
  );
}
