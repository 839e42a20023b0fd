// Turns a simulated service's TypeScript into JavaScript that does what the output of tsc does, and keeps its line
// numbers. The package Sucrase does the work. This file chooses its options, mends what it emits differently, and
// refuses what it would get wrong.

import { parse, type Program } from "acorn";
import { transform, type Options } from "sucrase";

import { KvraftError } from "../../runtime/index.js";
import { withFields } from "./class-fields.js";
import { withoutAliases, type Resolve } from "./import-aliases.js";
import { applied, hasTopLevelAwait, nodesOf, rewriteModule } from "./module-syntax.js";
import { withNamespaces } from "./namespaces.js";
import type { CompilerOptions } from "./tsconfig.js";

const STRIP_TYPES: Options = { transforms: ["typescript"], disableESTransforms: true };

export function needsBuild(file: string, what: string): KvraftError {
  const advice = "run your build, and pass the compiled entry file to cluster.run";
  return new KvraftError("NOT_SIMULATED", `${file} uses ${what}, which is not simulated; ${advice}`);
}

/** `isModule` says that the file's name or package makes it an ES module. @throws SyntaxError, KvraftError */
export function transpile(
  file: string,
  text: string,
  config: CompilerOptions,
  isModule: boolean,
  resolve: Resolve,
): string {
  const options: Options = { ...STRIP_TYPES, keepUnusedImports: config.verbatimModuleSyntax === true };
  const strip = (source: string): { code: string; program: Program } => {
    const code = stripTypes(file, source, options);
    return { code, program: parseOutput(file, code) };
  };
  const unaliased = withoutAliases(file, text, resolve, (source) => strip(source).program);
  const code = withFields(unaliased, config, strip);
  const program = parseOutput(file, code);
  const nodes = nodesOf(program);

  const wantsCommonJs = file.endsWith(".cts") || (!isModule && /^(commonjs|node)/i.test(config.module ?? ""));
  // A file with one of these has no CommonJS form, so Node itself runs it, as an ES module.
  const needsModule =
    hasTopLevelAwait(program) || nodes.some((node) => node.type === "MetaProperty" && node.meta.name !== "new");
  const hasModuleSyntax = nodes.some(({ type }) => /^(Import|Export)/.test(type));
  const becomesCommonJs = wantsCommonJs && hasModuleSyntax && !needsModule && !importsSources(file, program, config);
  return becomesCommonJs ? toCommonJs(code, program, config) : code;
}

/** The compiler emits nothing for a file that imports "./a.ts" by that name, so Node itself runs it. */
function importsSources(file: string, { body }: Program, config: CompilerOptions): boolean {
  if (file.endsWith(".cts") || config.rewriteRelativeImportExtensions === true) return false;
  return body.some((node) => "source" in node && /^\..*\.m?ts$/.test(String(node.source?.value)));
}

function stripTypes(file: string, text: string, options: Options): string {
  const strip = (source: string): string => runSucrase(file, source, options);
  try {
    return withNamespaces(text, strip, (what) => needsBuild(file, what));
  } catch (error) {
    // If the cause lies outside the namespaces, this throws the more precise error.
    parseOutput(file, strip(text));
    throw error instanceof KvraftError ? error : needsBuild(file, `syntax in a namespace (${String(error)})`);
  }
}

function runSucrase(file: string, text: string, options: Options): string {
  try {
    return transform(text, options).code;
  } catch (error) {
    throw text[(error as { pos: number }).pos] === "@" ? needsBuild(file, "a decorator") : error;
  }
}

function toCommonJs(source: string, program: Program, config: CompilerOptions): string {
  // Sucrase loses the second name of `export const a = 1, b = 2`, so each gets a statement of its own.
  const splits = program.body.flatMap((node) => {
    if (node.type !== "ExportNamedDeclaration" || node.declaration?.type !== "VariableDeclaration") return [];
    const { kind, declarations } = node.declaration;
    return declarations.flatMap(({ end }, index) => {
      const next = declarations[index + 1];
      return next === undefined ? [] : [{ start: end, end: next.start, text: `;export ${kind} ` }];
    });
  });
  const { code } = transform(applied(source, splits), {
    transforms: ["imports"],
    disableESTransforms: true,
    preserveDynamicImport: config.module?.toLowerCase() !== "commonjs",
    enableLegacyTypeScriptModuleInterop: config.esModuleInterop === false,
  });
  return hoistedExports(source, program) + code;
}

function parseOutput(file: string, code: string): Program {
  try {
    return parse(code, { ecmaVersion: "latest", sourceType: "module" });
  } catch (error) {
    try {
      return parse(code, { ecmaVersion: "latest", sourceType: "commonjs" });
    } catch {
      const { pos, message } = error as SyntaxError & { pos: number };
      throw needsBuild(file, code[pos] === "@" ? "a decorator" : `syntax that Node lacks (${message})`);
    }
  }
}

/** The compiler creates all exports first, so a cycle finds the functions, and `export *` takes no name of the file. */
function hoistedExports(stripped: string, program: Program): string {
  if (program.sourceType !== "module") return "";
  const functions = program.body
    .map((node) => ("declaration" in node ? node.declaration : node))
    .flatMap((node) => (node?.type === "FunctionDeclaration" ? [node.id?.name] : []));
  const assignments = [...rewriteModule(stripped).syntax.exports].map(
    ([name, local]) => `exports[${JSON.stringify(name)}] = ${functions.includes(local) ? local : "void 0"};`,
  );
  return `"use strict";${assignments.join("")}`;
}
