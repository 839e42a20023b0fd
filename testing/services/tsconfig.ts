// Reads the options of a project's tsconfig.json that change what its compiled code does. The simulator needs them to
// run a service from its TypeScript sources (typescript.ts).

import { existsSync } from "node:fs";
import { createRequire } from "node:module";
import { basename, dirname, join, resolve } from "node:path";

import { stripComments } from "jsonc-parser";

import { readTextFile } from "../../runtime/input/files.js";
import { parseJson } from "../../runtime/input/json.js";

export interface CompilerOptions {
  readonly module?: string;
  readonly target?: string;
  readonly esModuleInterop?: boolean;
  readonly useDefineForClassFields?: boolean;
  readonly verbatimModuleSyntax?: boolean;
  readonly rewriteRelativeImportExtensions?: boolean;
  readonly paths?: Readonly<Record<string, unknown>>;
  /** An absolute path. */
  readonly baseUrl?: string;
}

interface Config {
  readonly extends?: string | string[];
  readonly compilerOptions?: CompilerOptions;
}

export const TYPESCRIPT = /\.[cm]?ts$/;

/** Returns the options of the nearest tsconfig.json above a path, or none. @throws SyntaxError */
export function compilerOptionsOf(path: string): CompilerOptions {
  const folder = dirname(path);
  if (folder === path || basename(folder) === "node_modules") return {};
  const file = join(folder, "tsconfig.json");
  return existsSync(file) ? optionsIn(file, []) : compilerOptionsOf(folder);
}

function optionsIn(file: string, extenders: readonly string[]): CompilerOptions {
  if (extenders.includes(file)) return {};
  const { extends: bases = [], compilerOptions: own = {} } = readConfig(file);
  const files = [bases].flat().flatMap((name) => findBase(name, file) ?? []);
  const inherited = files.map((base) => optionsIn(base, [...extenders, file]));
  const located = own.baseUrl ? { baseUrl: resolve(dirname(file), own.baseUrl) } : {};
  return Object.assign({}, ...inherited, own, located) as CompilerOptions;
}

function readConfig(file: string): Config {
  try {
    return parseJson(readTextFile(file, stripComments)) ?? {};
  } catch (error) {
    throw new SyntaxError(`${file}: ${(error as Error).message}`, { cause: error });
  }
}

/** Returns undefined if the base is not installed. Node can run the sources without it. */
function findBase(name: string, extender: string): string | undefined {
  for (const spelling of [name, `${name}.json`, `${name}/tsconfig.json`]) {
    try {
      const file = createRequire(extender).resolve(spelling);
      if (file.endsWith(".json")) return file;
    } catch {
      continue;
    }
  }
  return undefined;
}

/** Whether the compiler would look a specifier up through `paths` or `baseUrl`. */
export function isAlias(specifier: string, { paths, baseUrl }: CompilerOptions): boolean {
  if (specifier.startsWith(".")) return false;
  const stem = specifier.replace(/\.js$/, "");
  if (baseUrl && ["", ".ts", ".js"].some((ending) => existsSync(join(baseUrl, stem + ending)))) return true;
  return Object.keys(paths ?? {}).some((pattern) => {
    const [prefix = "", suffix] = pattern.split("*");
    // The pattern "*" also matches an optional package that is just not installed.
    if (pattern === "*") return false;
    return suffix === undefined ? specifier === prefix : specifier.startsWith(prefix) && specifier.endsWith(suffix);
  });
}
