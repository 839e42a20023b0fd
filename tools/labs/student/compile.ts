// Compiles a student's TypeScript files for the lab tester, which runs the result in a child process.

import { readFileSync, statSync } from "node:fs";
import { createRequire } from "node:module";
import { basename, dirname, join, relative, resolve } from "node:path";

import { errorWithCode, InvalidArgumentError } from "../../../runtime/index.js";
import { countingWork, type Rewriter } from "./count-work.js";
import type { CompiledFile, Program } from "./program.js";

/** One syntax error often causes many more, which must not push it off the screen. */
const MAX_PROBLEMS = 10;

/** A file cannot be read as TypeScript; the message gives the lines. Code `SYNTAX`. */
export class CompileError extends errorWithCode("SYNTAX") {
  static kvraftName = "CompileError";
}

/** The part of the package "typescript" that this file uses. Only students need to install that package. */
interface Compiler extends Rewriter {
  readonly ModuleKind: { readonly CommonJS: number };
  readonly ScriptTarget: { readonly ES2023: number };
  transpileModule(
    text: string,
    options: {
      fileName: string;
      reportDiagnostics: boolean;
      compilerOptions: Readonly<Record<string, unknown>>;
      transformers: { after: unknown[] };
    },
  ): { readonly outputText: string; readonly sourceMapText?: string; readonly diagnostics?: readonly Diagnostic[] };
  flattenDiagnosticMessageText(text: unknown, newLine: string): string;
}

interface Diagnostic {
  readonly file?: { getLineAndCharacterOfPosition(at: number): { line: number; character: number } };
  readonly start?: number;
  readonly messageText: unknown;
}

/**
 * Since version 7 the TypeScript compiler can no longer be called from JavaScript; the second package keeps version 6
 * for that.
 */
const COMPILERS = ["typescript", "@typescript/typescript6"];

/** A cache of the compiled files by path, each with its source text. */
const compiled = new Map<string, { readonly text: string; readonly file: CompiledFile }>();

/**
 * The restrictions under which a hand-in (a student's submission) is compiled for grading. These are not Raft's terms.
 */
export interface Terms {
  /** Is called before a file is read. @throws CompileError if the hand-in may not use it. */
  admit(path: string): void;
}

/**
 * Compiles a file and its relative imports to JavaScript. Types are not checked: that takes longer than
 * the tests, and editors do it. What has not changed since the last call is not compiled again.
 * With `terms`, the code is being graded, so the compiler is never taken from the student's own project.
 * @throws CompileError, InvalidArgumentError if a file or the compiler is missing.
 */
export function compileProgram(entry: string, terms?: Terms): Program {
  const ts = findCompiler(basenameOf(entry), terms ? [] : [entry]);
  const files: Record<string, CompiledFile> = {};
  const queue = [entry];
  for (let path = queue.pop(); path !== undefined; path = queue.pop()) {
    if (path in files) continue;
    terms?.admit(path);
    const text = readFileSync(path, "utf8");
    const known = compiled.get(path);
    const file = known?.text === text ? known.file : compileFile(ts, path, text);
    compiled.set(path, { text, file });
    files[path] = file;
    for (const target of Object.values(file.imports)) if (target !== null) queue.push(target);
  }
  return { entry, files };
}

/**
 * Returns the compiler of one of these projects, or else the one that is installed beside this package.
 * @throws InvalidArgumentError that says what `file` needs.
 */
export function findCompiler(file: string, projects: readonly string[] = []): Compiler {
  let isTooNew = false;
  for (const from of [...projects, import.meta.url]) {
    for (const name of COMPILERS) {
      try {
        const ts = createRequire(from)(name) as Partial<Compiler>;
        if (ts.transpileModule !== undefined) return ts as Compiler;
        isTooNew = true;
      } catch (error) {
        if ((error as NodeJS.ErrnoException).code !== "MODULE_NOT_FOUND") throw error;
      }
    }
  }
  throw new InvalidArgumentError(
    isTooNew
      ? `${file} cannot be run with TypeScript 7; install version 6 beside it: npm install --save-dev @typescript/typescript6`
      : `TypeScript is needed to run ${file}; install it with: npm install --save-dev typescript@6`,
  );
}

function compileFile(ts: Compiler, path: string, text: string): CompiledFile {
  const source = path.endsWith(".json") ? `module.exports = ${text}` : text;
  const { outputText, sourceMapText, diagnostics } = ts.transpileModule(source, {
    // The compiler would keep the import statements of an .mjs or .mts file, and emits nothing for JSON.
    fileName: path.replace(/\.m([jt]s)$/, ".$1").replace(/\.json$/, ".js"),
    reportDiagnostics: true,
    // Makes each loop and function count its steps, so that the tester can stop an endless loop.
    transformers: { after: [countingWork(ts)] },
    compilerOptions: {
      module: ts.ModuleKind.CommonJS,
      target: ts.ScriptTarget.ES2023,
      esModuleInterop: true,
      removeComments: true,
      sourceMap: true,
    },
  });
  const problems = (diagnostics ?? []).map(({ file, start, messageText }) => {
    const place = file && start !== undefined ? file.getLineAndCharacterOfPosition(start) : { line: 0, character: 0 };
    const message = ts.flattenDiagnosticMessageText(messageText, " ");
    return `${basenameOf(path)}:${place.line + 1}:${place.character + 1}  ${message}`;
  });
  const more = problems.length > MAX_PROBLEMS ? [`and ${problems.length - MAX_PROBLEMS} more`] : [];
  if (problems.length > 0) throw new CompileError([...problems.slice(0, MAX_PROBLEMS), ...more].join("\n"));
  const specifiers = [...outputText.matchAll(/\brequire\("([^"]+)"\)/g)].map(([, name]) => name as string);
  const imports = Object.fromEntries(specifiers.map((name) => [name, findImport(path, name)]));
  const map = sourceMapText ?? "{}";
  return { code: withInlineMap(outputText, map, path, text), map, imports };
}

/** The compiler's last line names a map file that is never written. A debugger gets the map and the source inline. */
function withInlineMap(code: string, map: string, path: string, text: string): string {
  const whole = { ...(JSON.parse(map) as object), sources: [basename(path)], sourcesContent: [text] };
  const url = `data:application/json;base64,${Buffer.from(JSON.stringify(whole)).toString("base64")}`;
  return code.replace(/(?<=sourceMappingURL=).*$/, url);
}

/** Resolves an import as the compiler does, so "./raft.js" is raft.ts. Returns null for a package. */
function findImport(from: string, specifier: string): string | null {
  if (!specifier.startsWith(".")) return null;
  const path = resolve(dirname(from), specifier);
  const candidates = [path.replace(/\.([cm]?)js$/, ".$1ts"), path, `${path}.ts`, join(path, "index.ts")];
  const found = candidates.find((each) => statSync(each, { throwIfNoEntry: false })?.isFile());
  if (found !== undefined) return found;
  throw new CompileError(`${basenameOf(from)} imports "${specifier}", but there is no such file`);
}

/** Returns the path relative to the working directory, for messages. Despite the name, it keeps the folders. */
export function basenameOf(path: string): string {
  return relative(process.cwd(), path) || path;
}
