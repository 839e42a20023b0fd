// One step in compiling a simulated service's TypeScript (typescript.ts): it turns `export import A = B.C` into a
// constant or a type. tsc asks its type checker which of the two the alias is. Here the alias is a type if its target's
// name is gone once the types are stripped. A type must not load its module.
//
// If the imported module's code may have a value of that name, an alias of a type does load the module, and exports
// `undefined`.

import { readFileSync } from "node:fs";
import { isBuiltin } from "node:module";
import { isAbsolute } from "node:path";

import type { AnyNode, Program } from "acorn";

import { applied, declaredBy, nodesOf } from "./module-syntax.js";
import { TYPESCRIPT } from "./tsconfig.js";

const ALIAS = /\bexport\s+import\s+([\w$]+)\s*=\s*(?!require\b)([\w$]+(?:\s*\.\s*[\w$]+)*)/g;
const MARK = "$kvraftAlias";

/** Returns the id of a module that the file `from` loads, or throws. */
export type Resolve = (specifier: string, from: string, loading: "import" | "require") => string;
type Strip = (text: string) => Program;

/** Returns TypeScript that has no exported aliases. */
export function withoutAliases(file: string, text: string, resolve: Resolve, strip: Strip): string {
  const aliases = [...text.matchAll(ALIAS)];
  if (aliases.length === 0) return text;
  const program = strip(text.replaceAll(ALIAS, (_, _name, target, at) => `const ${MARK}${at} = ${target}`));
  const isMarked = (node: AnyNode): boolean => node.type === "VariableDeclarator" && nameOf(node.id).startsWith(MARK);
  const allNames = new Set(nodesOf(program).map(nameOf));
  const values = new Set(nodesOf(program, (node) => !isMarked(node)).map(nameOf));
  const topLevel = new Set(program.body.flatMap(declaredBy));
  const imports = program.body.filter((node) => node.type === "ImportDeclaration");

  const mayBeValue = (alias: string, root: string, members: readonly string[], start: number): boolean => {
    for (const { source, specifiers } of imports) {
      const specifier = specifiers.find(({ local }) => local.name === root);
      if (specifier === undefined) continue;
      try {
        const id = resolve(String(source.value), file, "import");
        if (id === file) break;
        if (specifier.type === "ImportDefaultSpecifier") return true;
        const name = specifier.type === "ImportSpecifier" ? nameOf(specifier.imported) : members[0];
        if (name === undefined || name === "default" || !isAbsolute(id)) return true;
        // JavaScript can compute the names of its exports, so only an unused alias in a namespace is dropped.
        const mayBeNeeded = values.has(alias) || topLevel.has(MARK + start);
        return (!TYPESCRIPT.test(id) && mayBeNeeded) || mayExport(id, name, resolve, strip);
      } catch {
        // The module cannot run, as with a .d.ts file. That matters only if this file uses the alias as a value.
        return values.has(alias);
      }
    }
    return root in globalThis || [root, ...members].every((name) => values.has(name));
  };

  const edits = aliases.flatMap(({ 0: whole, 1: name = "", 2: target = "", index: start }) => {
    // It is in a string, a comment or an ambient declaration.
    if (!allNames.has(MARK + start)) return [];
    const range = { start, end: start + whole.length };
    const [root = "", ...members] = target.split(/\s*\.\s*/);
    if (!mayBeValue(name, root, members, start)) return { ...range, text: `export type ${name} = never` };
    values.add(name);
    const value = `typeof ${root} === "undefined" ? void 0 : ${[root, ...members].join("?.")}`;
    return { ...range, text: `export const ${name} = ${value}` };
  });
  return applied(text, edits);
}

/** Whether the name occurs in the code of a module, or of those whose exports it may hand on. */
function mayExport(entry: string, name: string, resolve: Resolve, strip: Strip): boolean {
  const ids = new Set([entry]);
  try {
    for (const id of ids) {
      if (!isAbsolute(id)) continue;
      const text = readFileSync(id, "utf8").replaceAll(ALIAS, "export const $1 = $2");
      for (const node of nodesOf(strip(id.endsWith(".json") ? `(${text})` : text))) {
        if (nameOf(node) === name) return true;
        if (node.type === "ExportAllDeclaration" && isBuiltin(nameOf(node.source))) return true;
        if (node.type === "ExportAllDeclaration") ids.add(resolve(nameOf(node.source), id, "import"));
        if (node.type !== "CallExpression" || nameOf(node.callee) !== "require") continue;
        if (node.arguments[0]?.type !== "Literal") return true;
        ids.add(resolve(nameOf(node.arguments[0]), id, "require"));
      }
    }
    return false;
  } catch (error) {
    if (TYPESCRIPT.test(entry) && ids.size === 1) throw error;
    // A package may run although some of it is missing or native.
    return true;
  }
}

/** The members of an enum are strings in its code. */
function nameOf(node: AnyNode): string {
  if (node.type === "Literal") return String(node.value);
  return node.type === "Identifier" ? node.name : "";
}
