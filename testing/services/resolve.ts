// Finds the file that a specifier names, by Node's rules for `require` and `import`. The module loader of simulated
// services (loader.ts) uses it.

import { isAbsolute } from "node:path";
import { fileURLToPath, pathToFileURL } from "node:url";
import { runInThisContext } from "node:vm";

import { moduleResolve } from "import-meta-resolve";

import { getOrMake } from "../../runtime/index.js";
import { compilerOptionsOf, isAlias, TYPESCRIPT } from "./tsconfig.js";
import { needsBuild } from "./typescript.js";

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
    return TYPESCRIPT.test(parent) ? findForTypeScript(specifier, parent, by) : find(specifier, parent, by);
  });
}

export const builtinId = (name: string): string => `node:${name.replace(/^node:/, "")}`;

export const isFile = (id: string): boolean => isAbsolute(id);

/** Returns Node's own `require.resolve` for a file. */
export const resolverOf = (file: string): NodeJS.RequireResolve => createRequire(file).resolve;

function find(specifier: string, parent: string, by: Loading): string {
  // Only newer versions of Node accept "#/", so this Node decides.
  if (by === "require" || specifier.startsWith("#/")) return resolverOf(parent)(specifier);
  const url = moduleResolve(specifier, pathToFileURL(parent), CONDITIONS, false);
  return url.protocol === "node:" ? url.href : fileURLToPath(url);
}

/** TypeScript imports "./a.ts" as "./a.js", or without an extension. */
function findForTypeScript(specifier: string, parent: string, by: Loading): string {
  const source = /\.[cm]?js$/.test(specifier) ? specifier.replace(/js$/, "ts") : `${specifier}.ts`;
  const own = specifier.startsWith(".") ? findFirst([source], parent) : undefined;
  try {
    return own ?? find(specifier, parent, by);
  } catch (error) {
    const other = findFirst([source, `${specifier}/index.ts`, specifier, `${source}x`], parent);
    if (other !== undefined) return other;
    // If Node runs the source itself, it imports what the compiled form would require.
    const isForImport = by === "require" && (error as NodeJS.ErrnoException).code === "ERR_PACKAGE_PATH_NOT_EXPORTED";
    if (isForImport) return find(specifier, parent, "import");
    if (!isAlias(specifier, compilerOptionsOf(parent))) throw error;
    throw needsBuild(parent, `the alias "${specifier}" of tsconfig.json`);
  }
}

function findFirst(spellings: readonly string[], parent: string): string | undefined {
  for (const spelling of spellings) {
    try {
      return find(spelling, parent, "require");
    } catch {
      continue;
    }
  }
  return undefined;
}
