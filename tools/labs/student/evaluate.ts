// The lab tester's module loader for a student's compiled files. It also maps stack traces back to their sources. A
// hand-in runs confined (see lockdown.ts).

import { createRequire, SourceMap, type SourceMapPayload } from "node:module";
import { pathToFileURL } from "node:url";
import { compileFunction } from "node:vm";

import { SeededRandom, SnapshotBlob } from "../../../runtime/index.js";
import { Persister } from "../../../storage/index.js";
import { SPEND } from "./count-work.js";
import { lockDown } from "./lockdown.js";
import type { Program } from "./program.js";
import { builtIns, newGlobal, nodeModule } from "./scope.js";
import { spend } from "./work.js";

type Exports = Record<string, unknown>;
type Body = (exports: Exports, require: (specifier: string) => unknown, module: object) => void;

/**
 * A student's code gets restricted wrappers (facades.ts) of the tester's objects. Their methods return instances of
 * these classes, which the tester uses too, so grading freezes them.
 */
const BEHIND_FACADES = [Persister, SeededRandom, SnapshotBlob];

/**
 * Links a compiled program, with `labs` as its "kvraft/labs". Returns a function that evaluates the files anew, and
 * returns what the entry exports. Stack traces then name the lines of the sources. If `isGraded` is set, this locks the
 * process down.
 */
export async function link(program: Program, labs: object, isGraded: boolean): Promise<() => Exports> {
  const packages = await loadPackages(program, labs, isGraded);
  traceSources(program);
  const newScope = isGraded ? confinedScopes([spend, ...BEHIND_FACADES, ...packages.values()]) : ordinaryScopes();
  return () => {
    const scope = newScope();
    const modules = new Map<string, { exports: Exports }>();
    const load = (path: string): Exports => {
      const known = modules.get(path);
      if (known) return known.exports;
      const module = { exports: {} };
      modules.set(path, module);
      const { code, imports } = program.files[path]!;
      const require = (specifier: string): Exports => {
        const target = imports[specifier];
        if (target) return load(target);
        const found = packages.get(`${path}\n${specifier}`);
        if (found === undefined) throw new Error(`"${specifier}" cannot be loaded this way; use an import statement`);
        // Compiled imports look for `__esModule`. The wrapper inherits from the module, because a copy would miss later
        // changes of its exports.
        return Object.create(found, { __esModule: { value: true } }) as Exports;
      };
      bodyOf(path, code, scope).call(undefined, module.exports, require, module);
      return module.exports;
    };
    return load(program.entry);
  };
}

/** How the student's code finds global names in one run. */
interface Scope {
  /** The values that hide the real globals. */
  readonly names: Readonly<Record<string, unknown>>;
  /** Objects whose properties are variables too, as in a `with` statement. */
  readonly extensions: object[];
}

/** Returns a function that removes the globals that an earlier run has added, and returns the scope of the next. */
function ordinaryScopes(): () => Scope {
  const known = new Set(Object.keys(globalThis));
  return () => {
    for (const name of Object.keys(globalThis)) if (!known.has(name)) Reflect.deleteProperty(globalThis, name);
    return { names: {}, extensions: [] };
  };
}

/**
 * Locks the process down, and gives each run its own global object. `shared` has what a hand-in reaches besides the
 * built-ins.
 */
function confinedScopes(shared: readonly unknown[]): () => Scope {
  const visible = builtIns();
  lockDown([visible, ...shared]);
  const real = Object.getOwnPropertyNames(globalThis).filter((name) => /^[\w$]+$/.test(name) && name !== "eval");
  const hidden = Object.fromEntries(real.map((name) => [name, undefined]));
  return () => {
    const global = newGlobal(visible);
    return { names: { ...hidden, ...global }, extensions: [global] };
  };
}

/** The code stands in an inner function, so that it may declare the names of the scope itself. */
function bodyOf(path: string, code: string, { names, extensions }: Scope): Body {
  // The wrapper adds no line, so that the source map fits. The compiler's first line is only a directive.
  const source = `"use strict"; return function (exports, require, module) {${code}\n};`;
  const options = { filename: path, contextExtensions: extensions };
  return compileFunction(source, [SPEND, ...Object.keys(names)], options)(spend, ...Object.values(names)) as Body;
}

/**
 * Packages are looked up from the file that imports them, except for "kvraft/labs", which must be the tester's own
 * copy.
 */
async function loadPackages(program: Program, labs: object, isGraded: boolean): Promise<Map<string, object>> {
  const packages = new Map<string, object>();
  for (const [path, { imports }] of Object.entries(program.files)) {
    for (const [specifier, target] of Object.entries(imports)) {
      if (target !== null) continue;
      let found: object | undefined = labs;
      if (specifier !== "kvraft/labs") found = isGraded ? nodeModule(specifier) : await importFrom(path, specifier);
      if (found !== undefined) packages.set(`${path}\n${specifier}`, found);
    }
  }
  return packages;
}

async function importFrom(path: string, specifier: string): Promise<object> {
  if (specifier.startsWith("node:")) return (await import(specifier)) as object;
  const found = createRequire(path).resolve(specifier);
  return (await import(found.startsWith("/") || /^\w:\\/.test(found) ? pathToFileURL(found).href : found)) as object;
}

/** A place in the student's code. */
export interface Place {
  readonly path: string;
  readonly line: number;
  readonly column: number;
  /** The function; empty at the top of a file. */
  readonly name: string;
}

const placesOfErrors = new WeakMap<object, readonly Place[]>();

/** Where in the student's code an error was made, innermost first; if the error has no such place, its cause's. */
export function placesOf(error: unknown): readonly Place[] {
  if (!(error instanceof Error)) return [];
  // Node finds the places when the stack is first asked for.
  void error.stack;
  const places = placesOfErrors.get(error) ?? [];
  return places.length > 0 ? places : placesOf(error.cause);
}

/** Makes stacks of the program's frames alone, with the lines of the sources. */
function traceSources(program: Program): void {
  const maps = new Map<string, SourceMap>();
  const mapOf = (path: string): SourceMap => {
    const map = maps.get(path) ?? new SourceMap(JSON.parse(program.files[path]!.map) as SourceMapPayload);
    maps.set(path, map);
    return map;
  };
  Error.stackTraceLimit = 50;
  Error.prepareStackTrace = (error, frames) => {
    const places = frames.flatMap((frame): Place[] => {
      const path = frame.getFileName();
      if (!path || !(path in program.files)) return [];
      const entry = mapOf(path).findEntry((frame.getLineNumber() ?? 1) - 1, (frame.getColumnNumber() ?? 1) - 1);
      if (!("originalLine" in entry)) return [];
      const { originalLine, originalColumn } = entry;
      return [{ path, line: originalLine + 1, column: originalColumn + 1, name: frame.getFunctionName() ?? "" }];
    });
    placesOfErrors.set(error, places);
    const lines = places.map(
      ({ path, line, column, name }) => `\n    at ${name || "<top>"} (${path}:${line}:${column})`,
    );
    return `${String(error)}${lines.join("")}`;
  };
}
