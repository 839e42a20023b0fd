// Compiles a source file of a simulated service into a function, once for the whole test process. At each start of the
// service, loader.ts calls that function for a fresh instance of the module.

import { existsSync, readFileSync } from "node:fs";
import { basename, dirname, join } from "node:path";
import { compileFunction, runInThisContext } from "node:vm";

import { getOrMake, KvraftError } from "../../runtime/index.js";
import { notSimulated, packageOf, programFiles, replaceAdvice } from "../network/index.js";
import { IMPORTER, rewriteModule, rewriteScript, type ModuleSyntax } from "./module-syntax.js";
import { resolveId } from "./resolve.js";
import { compilerOptionsOf, TYPESCRIPT } from "./tsconfig.js";
import { needsBuild, transpile } from "./typescript.js";

/** A compiled CommonJS module. It gets the arguments that Node gives to a CommonJS module, and the importer. */
export type ScriptBody = (...args: unknown[]) => void;

/**
 * A compiled ES module, as a generator. Its first step publishes the exports, so that a cycle finds the hoisted
 * functions. Its second step evaluates the module.
 */
export type ModuleBody = (
  importer: unknown,
  publish: (getters: [name: string, get: () => unknown][]) => void,
) => Generator<void> | AsyncGenerator<void>;

/** `scope` holds the names that shadow the real globals. */
export type Compiled =
  | { readonly syntax?: undefined; readonly bodyIn: (scope: object) => ScriptBody }
  | { readonly syntax: ModuleSyntax; readonly bodyIn: (scope: object) => ModuleBody };

/**
 * Each import also has a variable outside the module's scope. `bodyIn` leaves their setters in this property of the
 * scope.
 */
export const SETTERS = "$kvraftSetters";
const SCOPE = "$kvraftScope";
const SCRIPT_HEAD = `function (exports, require, module, __filename, __dirname, ${IMPORTER}) {`;

/** Jest runs a test in a realm of its own, and only that realm's timers are virtual. */
const isMainRealm = runInThisContext("Object") === Object;

/** An empty `source` marks a file of an installed package, which is never read again. */
const cache = new Map<string, { source: string; compiled: Compiled }>();
const packageTypes = new Map<string, unknown>();

/** A test may rewrite its own files between two runs, so those are read each time. Installed packages are not. */
export function compile(file: string): Compiled {
  const known = cache.get(file);
  if (known !== undefined && known.source === "") return known.compiled;
  if (file.endsWith(".node")) {
    throw notSimulated(`the native addon ${file}`, file, replaceAdvice(packageOf(file) ?? file));
  }
  const source = readFileSync(file, "utf8");
  if (known?.source === source) return known.compiled;
  const compiled = named(file, () => compileSource(file, source.replace(/^\uFEFF/, "").replace(/^#!/, "//")));
  cache.set(file, { source: packageOf(file) === undefined ? source : "", compiled });
  programFiles.add(file);
  return compiled;
}

/** The parsers' errors have a position, but no file. */
function named<T>(file: string, parse: () => T): T {
  try {
    return parse();
  } catch (error) {
    if (error instanceof KvraftError) throw error;
    if (/\.[jt]sx$/.test(file)) throw needsBuild(file, "JSX");
    throw new SyntaxError(`${file}: ${(error as Error).message}`, { cause: error });
  }
}

function compileSource(file: string, text: string): Compiled {
  if (file.endsWith(".json")) {
    JSON.parse(text);
    return { bodyIn: () => (_exports, _require, module) => Reflect.set(module as object, "exports", JSON.parse(text)) };
  }
  if (!TYPESCRIPT.test(file)) return compileJavaScript(file, text);
  const source = transpile(file, text, compilerOptionsOf(file), isDeclaredModule(file), resolveId);
  try {
    return compileJavaScript(file, source);
  } catch (error) {
    throw needsBuild(file, `syntax that this Node lacks (${(error as Error).message})`);
  }
}

function compileJavaScript(file: string, source: string): Compiled {
  if (isDeclaredModule(file)) return compileModule(file, source);
  try {
    return { bodyIn: makeFunction(file, SCRIPT_HEAD, rewriteScript(source)) };
  } catch (error) {
    // As in Node, the syntax decides if the package does not.
    if (file.endsWith(".cjs") || !/\b(import|export|await)\b/.test(source)) throw error;
    return compileModule(file, source);
  }
}

function compileModule(file: string, source: string): Compiled {
  const { code, syntax } = rewriteModule(source);
  const getters = [...syntax.exports].map(([name, local]) => `[${JSON.stringify(name)}, () => ${local}]`);
  const kind = syntax.hasTopLevelAwait ? "async function*" : "function*";
  const head = `${kind} (${IMPORTER}, $publish) { "use strict"; $publish([${getters.join()}]); yield;`;
  const locals = [...syntax.imports.keys()];
  const variables = locals.map((local) => `let ${local};`).join("");
  const setters = locals.map((local) => `${local}: (${local}$) => ${local} = ${local}$`);
  return { syntax, bodyIn: makeFunction(file, head, code, `${variables} ${SCOPE}.${SETTERS} = {${setters.join()}};`) };
}

/** The type of the result follows from `head`. */
function makeFunction(filename: string, head: string, code: string, prologue = ""): (scope: object) => never {
  const prefix = `${prologue} with (${SCOPE}) return ${head}`;
  const text = `${prefix}${code}\n}`;
  if (isMainRealm) return compileFunction(text, [SCOPE], { filename, columnOffset: -prefix.length }) as never;
  // oxlint-disable-next-line no-eval -- No other call compiles code in the caller's realm, and keeps its line numbers.
  return (0, eval)(`(function (${SCOPE}) { ${text} })\n//# sourceURL=${filename.replaceAll(" ", "%20")}`) as never;
}

export function isDeclaredModule(file: string): boolean {
  return /\.m[jt]s$/.test(file) || (!/\.c[jt]s$/.test(file) && packageTypeOf(dirname(file)) === "module");
}

export function isDeclaredScript(file: string): boolean {
  return file.endsWith(".js") && packageTypeOf(dirname(file)) === "commonjs";
}

function packageTypeOf(folder: string): unknown {
  return getOrMake(packageTypes, folder, () => {
    const manifest = join(folder, "package.json");
    if (basename(folder) === "node_modules") return null;
    if (!existsSync(manifest)) return dirname(folder) === folder ? null : packageTypeOf(dirname(folder));
    return Reflect.get(JSON.parse(readFileSync(manifest, "utf8").trim()) as object, "type") ?? null;
  });
}
