import { transformSync } from "rolldown/utils";

import type { Edit, Mutant } from "./mutant.js";

export type ReadSource = (file: string) => string;

/**
 * The changed sources of a mutant, by path.
 * @throws Error if a `find` string does not occur exactly once: the code has changed, and the mutant needs an update.
 */
export function changedSources(mutant: Mutant, read: ReadSource): Map<string, string> {
  const changed = new Map<string, string>();
  for (const [file, find, replace] of mutant.edits) {
    const text = changed.get(file) ?? read(file);
    changed.set(file, replaceOnce(mutant.name, text, [file, find, replace]));
  }
  return changed;
}

function replaceOnce(name: string, text: string, [file, find, replace]: Edit): string {
  const at = text.indexOf(find);
  if (at < 0) throw new Error(`mutant ${name}: ${file} no longer holds "${find}"; find the place that took over`);
  if (text.includes(find, at + 1)) throw new Error(`mutant ${name}: ${file} holds "${find}" more than once`);
  return text.slice(0, at) + replace + text.slice(at + find.length);
}

/** Compiles TypeScript to JavaScript without a type check. @throws Error on a syntax error. */
export function transpile(file: string, text: string): string {
  // The same compiler and options as in scripts/build.mjs.
  const { code, errors } = transformSync(file, text, { target: "es2023", typescript: { onlyRemoveTypeImports: true } });
  const [first] = errors;
  if (first !== undefined) throw new Error(`${file}: ${first.message}`);
  return code;
}
