// Checks the published API. After a deliberate change to the exports, update exports.txt with
// `npx vitest run test/repo/api.test.ts --update`, then run `node scripts/api-reference.mjs`.

import { resolve } from "node:path";

import ts from "@typescript/typescript6";
import { describe, expect, test } from "vitest";

import { readText, ROOT } from "../harness/documents.js";

const manifest = JSON.parse(readText("package.json")) as { exports: Record<string, string | { default: string }> };
/** The source file behind each import path of the package. */
const ENTRY_POINTS = Object.entries(manifest.exports).flatMap(([subpath, target]) =>
  typeof target === "string"
    ? []
    : [{ name: `kvraft${subpath.slice(1)}`, file: target.default.replace(/^\.\/dist\/(.*)\.js$/, "$1.ts") }],
);

const { options } = ts.convertCompilerOptionsFromJson(
  (JSON.parse(readText("tsconfig.json")) as { compilerOptions: unknown }).compilerOptions,
  ROOT,
);
// Listing exports needs no standard library, and loading one takes most of the time.
const program = ts.createProgram(
  ENTRY_POINTS.map(({ file }) => ROOT + file),
  { ...options, noLib: true, types: [] },
);
const checker = program.getTypeChecker();

function exportsOf(file: string): ts.Symbol[] {
  const source = program.getSourceFile(ROOT + file);
  return source === undefined ? [] : checker.getExportsOfModule(checker.getSymbolAtLocation(source) as ts.Symbol);
}

/** Returns the exported symbol, each re-export that it passes through, and last the declared symbol. */
function aliasChainOf(symbol: ts.Symbol): ts.Symbol[] {
  const next = symbol.flags & ts.SymbolFlags.Alias ? checker.getImmediateAliasedSymbol(symbol) : undefined;
  return next === undefined ? [symbol] : [symbol, ...aliasChainOf(next)];
}

/** A function with overloads counts as deprecated only if all of them are. */
function isDeprecated(symbol: ts.Symbol): boolean {
  return aliasChainOf(symbol).some(({ declarations }) => declarations?.every(ts.getJSDocDeprecatedTag));
}

function isValue(symbol: ts.Symbol): boolean {
  const chain = aliasChainOf(symbol);
  const isTypeOnly = chain.some(({ declarations }) => declarations?.some(ts.isTypeOnlyImportOrExportDeclaration));
  return !isTypeOnly && chain.some(({ flags }) => flags & ts.SymbolFlags.Value);
}

describe("exports", () => {
  test("each import path exports exactly the names in exports.txt", async () => {
    const lines = ENTRY_POINTS.flatMap(({ name, file }) =>
      exportsOf(file)
        .map((it) => `${name} ${it.name} ${isValue(it) ? "value" : "type"}${isDeprecated(it) ? " deprecated" : ""}\n`)
        .sort(),
    );
    await expect(lines.join("")).toMatchFileSnapshot("exports.txt");
  });

  test("every name in a deprecated.ts is marked @deprecated", () => {
    const symbols = ENTRY_POINTS.flatMap(({ file }) => exportsOf(file.replace("index.ts", "deprecated.ts")));
    expect(symbols).not.toEqual([]);
    expect(symbols.filter((symbol) => !isDeprecated(symbol)).map(({ name }) => name)).toEqual([]);
  });
});

/** Returns the fenced `ts` blocks in the `@example` tags of a member. */
function examplesOf(member: ts.Symbol): string[] {
  return (member.declarations ?? [])
    .flatMap((declaration) => ts.getJSDocTags(declaration))
    .filter(({ tagName }) => tagName.text === "example")
    .flatMap(({ comment }) => [...(ts.getTextOfJSDocComment(comment) ?? "").matchAll(/```ts\r?\n(.*?)```/gs)])
    .map(([, code]) => code as string);
}

/** Type-checks each example as a module in which only `clerk` is declared, and returns the errors. */
function typeErrorsOf(examples: readonly (readonly [name: string, code: string])[]): string[] {
  const prelude = 'export {}; declare const clerk: import("./index.js").Clerk;\n';
  const files = new Map(examples.map(([name, code]) => [resolve(ROOT, `${name}.example.ts`), prelude + code]));
  const host = ts.createCompilerHost(options);
  host.readFile = (path) => files.get(resolve(path)) ?? ts.sys.readFile(path);
  const paths = { kvraft: [`${ROOT}index.ts`], "kvraft/*": [`${ROOT}*/index.ts`] };
  const compiled = ts.createProgram(
    [...files.keys()],
    { ...options, paths, noUnusedLocals: false, noUnusedParameters: false },
    host,
  );
  return [...files.keys()]
    .map((path) => compiled.getSourceFile(path))
    .flatMap((file) => [...compiled.getSyntacticDiagnostics(file), ...compiled.getSemanticDiagnostics(file)])
    .map((diagnostic) => ts.formatDiagnostic(diagnostic, host));
}

describe("the examples of Clerk", () => {
  const clerk = exportsOf("index.ts").find(({ name }) => name === "Clerk") as ts.Symbol;
  const methods = checker
    .getDeclaredTypeOfSymbol(checker.getAliasedSymbol(clerk))
    .getProperties()
    .filter((member) => member.flags & ts.SymbolFlags.Method && !isDeprecated(member));

  test("every method has one", () => {
    expect(methods.length).toBeGreaterThan(10);
    expect(methods.filter((method) => examplesOf(method).length === 0).map(({ name }) => name)).toEqual([]);
  });

  test("they type-check, and a wrong example does not", () => {
    const examples = methods.flatMap((method) =>
      examplesOf(method).map((code, i) => [`${method.name}-${i}`, code] as const),
    );
    expect(typeErrorsOf([...examples, ["wrong", "await clerk.get(1);"]])).toEqual([
      expect.stringMatching(/wrong\.example\.ts.*TS2345/),
    ]);
  });
});
