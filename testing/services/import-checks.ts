// Refuses the static imports that Node refuses, although the module loader of simulated services (loader.ts) could
// serve them. Otherwise a program that cannot even start would pass its test.

import { readFileSync } from "node:fs";

import { initSync, parse } from "cjs-module-lexer";

import { getOrMake } from "../../runtime/index.js";
import { packageOf } from "../network/index.js";
import { compile, isDeclaredModule } from "./compile.js";
import type { Binding, ModuleSyntax } from "./module-syntax.js";
import { isFile, realProcess, resolveId } from "./resolve.js";
import { compilerOptionsOf, TYPESCRIPT } from "./tsconfig.js";

/**
 * The names that Node finds in a CommonJS file without running it, or null if it hands on those of another kind of
 * module.
 */
type Names = readonly string[] | null;

const namesByCompiled = new WeakMap<object, Names>();

const strictByFile = new Map<string, boolean>();

/** Packages are known to work, and TypeScript may go through a bundler, which accepts more than Node. */
export function followsNodeRules(importer: string): boolean {
  return getOrMake(strictByFile, importer, () => {
    if (packageOf(importer) !== undefined) return false;
    if (!TYPESCRIPT.test(importer)) return true;
    return isDeclaredModule(importer) && /^node/i.test(compilerOptionsOf(importer).module ?? "");
  });
}

/** Returns the names that other modules must provide. What TypeScript exports again may be a type. */
export function neededBindings(importer: string, { imports, exports, reexports }: ModuleSyntax): Binding[] {
  if (!TYPESCRIPT.test(importer)) return [...imports.values(), ...reexports.values()];
  const exported = new Set(exports.values());
  return [...imports].filter(([local]) => !exported.has(local)).map(([, binding]) => binding);
}

/** `idOf` returns the module behind a specifier, unless that is a fake. @throws SyntaxError, TypeError */
export function checkImports(importer: string, syntax: ModuleSyntax, idOf: (from: string) => string | undefined): void {
  if (!followsNodeRules(importer)) return;
  for (const from of syntax.requests) {
    if (!idOf(from)?.endsWith(".json") || syntax.json.has(from)) continue;
    const error = new TypeError(`${importer}: the import of "${from}" needs the attribute: with { type: "json" }`);
    throw Object.assign(error, { code: "ERR_IMPORT_ATTRIBUTE_MISSING" });
  }
  for (const { from, name } of neededBindings(importer, syntax)) {
    const id = idOf(from);
    if (name === "*" || name === "default" || id === undefined || importableNames(id)?.includes(name) !== false) {
      continue;
    }
    throw new SyntaxError(
      `${importer}: Node finds no export "${name}" in the module "${from}"; check the name, or use its default export`,
    );
  }
}

/** Returns the names beside `default` that `import` finds in anything but an ES module, or null if they are unknown. */
export function importableNames(id: string): Names {
  if (id.endsWith(".json")) return [];
  const builtin = id.startsWith("node:") ? realProcess.getBuiltinModule(id) : undefined;
  return builtin === undefined ? namesOf(id) : Object.getOwnPropertyNames(builtin);
}

function namesOf(file: string): Names {
  if (!isFile(file) || !/\.c?js$/.test(file)) return null;
  const compiled = compile(file);
  if (compiled.syntax !== undefined) return null;
  return getOrMake(namesByCompiled, compiled, () => {
    // This ends a cycle of re-exports.
    namesByCompiled.set(compiled, []);
    try {
      initSync();
      const { exports, reexports } = parse(readFileSync(file, "utf8"));
      const handedOn = reexports.map((specifier) => namesOf(resolveId(specifier, file, "require")));
      return handedOn.includes(null) ? null : [...exports, ...(handedOn.flat() as string[])];
    } catch {
      // If the names are unknown, no import is refused. A module that is really missing fails when the file runs.
      return null;
    }
  });
}
