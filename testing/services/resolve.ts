// Finds the file that a specifier names, by Node's rules for `require` and `import`.

import { isAbsolute } from "node:path";
import { fileURLToPath, pathToFileURL } from "node:url";
import { runInThisContext } from "node:vm";

import { moduleResolve } from "import-meta-resolve";

import { getOrMake } from "../../runtime/index.js";
import { TYPESCRIPT } from "./compile.js";

/** Jest gives a test its own `process` and `node:module`, which follow its configuration instead of Node's rules. */
export const realProcess = runInThisContext("process") as NodeJS.Process;
const { createRequire, isBuiltin } = realProcess.getBuiltinModule("node:module");

const CONDITIONS = new Set(["node", "import", "module-sync"]);
const KVRAFT = /^kvraft(\/(?!package\.json$)|$)/;

export type Loading = "require" | "import";

const found = { require: new Map<string, string>(), import: new Map<string, string>() };

/** Returns a path, or the id of a module that the simulator provides, such as "node:fs" or "kvraft/server". */
export function resolveId(specifier: string, parent: string, by: Loading): string {
  return getOrMake(found[by], `${parent}\0${specifier}`, () => {
    if (KVRAFT.test(specifier)) return specifier;
    if (isBuiltin(specifier) || specifier.startsWith("node:")) return builtinId(specifier);
    try {
      return find(specifier, parent, by);
    } catch (error) {
      for (const spelling of TYPESCRIPT.test(parent) ? typeScriptSpellings(specifier) : []) {
        try {
          return find(spelling, parent, "require");
        } catch {
          continue;
        }
      }
      throw error;
    }
  });
}

export const builtinId = (name: string): string => `node:${name.replace(/^node:/, "")}`;

export const isFile = (id: string): boolean => isAbsolute(id);

/** Returns Node's own `require.resolve` for a file. */
export const resolverOf = (file: string): NodeJS.RequireResolve => createRequire(file).resolve;

function find(specifier: string, parent: string, by: Loading): string {
  if (by === "require") return resolverOf(parent)(specifier);
  const url = moduleResolve(specifier, pathToFileURL(parent), CONDITIONS, false);
  return url.protocol === "node:" ? url.href : fileURLToPath(url);
}

/** TypeScript imports "./a.ts" as "./a.js", or without an extension. */
function typeScriptSpellings(specifier: string): string[] {
  return [specifier.replace(/(\.[cm]?)js$/, "$1ts"), `${specifier}.ts`, `${specifier}/index.ts`, specifier];
}
