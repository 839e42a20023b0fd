// Refuses the static imports that Node refuses, although the loader could serve them. Otherwise a program that cannot even start
// would pass its test. Packages are known to work, and TypeScript's compilers accept more than Node, so neither is checked.

import { readFileSync } from "node:fs";

import { initSync, parse } from "cjs-module-lexer";

import { getOrMake } from "../../runtime/index.js";
import { packageOf } from "../network/index.js";
import { compile, TYPESCRIPT } from "./compile.js";
import type { ModuleSyntax } from "./module-syntax.js";
import { isFile, resolveId } from "./resolve.js";

/** The names that Node finds in a CommonJS file without running it, or null if it hands on those of another kind of module. */
type Names = readonly string[] | null;

const namesByCompiled = new WeakMap<object, Names>();

/** `fileOf` returns the file behind a specifier, unless that is a built-in or a fake. @throws SyntaxError, TypeError */
export function checkImports(
  importer: string,
  syntax: ModuleSyntax,
  fileOf: (from: string) => string | undefined,
): void {
  if (TYPESCRIPT.test(importer) || packageOf(importer) !== undefined) return;
  for (const from of syntax.requests) {
    if (!fileOf(from)?.endsWith(".json") || syntax.json.has(from)) continue;
    const error = new TypeError(`${importer}: the import of "${from}" needs the attribute: with { type: "json" }`);
    throw Object.assign(error, { code: "ERR_IMPORT_ATTRIBUTE_MISSING" });
  }
  for (const { from, name } of syntax.imports.values()) {
    const file = fileOf(from);
    if (name === "*" || name === "default" || file === undefined || namesOf(file)?.includes(name) !== false) continue;
    throw new SyntaxError(
      `${importer}: Node finds no export "${name}" in the CommonJS module "${from}"; use its default export`,
    );
  }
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
