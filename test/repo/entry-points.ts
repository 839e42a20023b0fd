// Checks the published API. After a deliberate change to the exports, update exports.txt with
// `npx vitest run test/repo/api.test.ts --update`, then run `npm run docs`.

import ts from "@typescript/typescript6";

import { readText, ROOT } from "../harness/documents.js";

const manifest = JSON.parse(readText("package.json")) as {
  exports: Record<string, string | { types: { default: string } }>;
};
/** The source file behind each import path of the package. */
export const ENTRY_POINTS = Object.entries(manifest.exports).flatMap(([subpath, target]) =>
  typeof target === "string"
    ? []
    : [{ name: `kvraft${subpath.slice(1)}`, file: target.types.default.replace(/^\.\/dist\/(.*)\.d\.ts$/, "$1.ts") }],
);

export const { options } = ts.convertCompilerOptionsFromJson(
  (JSON.parse(readText("tsconfig.json")) as { compilerOptions: unknown }).compilerOptions,
  ROOT,
);
// Loading libraries takes most of the time. This one has the promises, collections and iterators that lead to other
// types.
export const program = ts.createProgram(
  ENTRY_POINTS.map(({ file }) => ROOT + file),
  { ...options, lib: ["lib.es2018.d.ts"], types: [] },
);
export const checker = program.getTypeChecker();

export function exportsOf(file: string): ts.Symbol[] {
  const source = program.getSourceFile(ROOT + file);
  return source === undefined ? [] : checker.getExportsOfModule(checker.getSymbolAtLocation(source) as ts.Symbol);
}

/** Returns the exported symbol, each re-export that it passes through, and last the declared symbol. */
export function aliasChainOf(symbol: ts.Symbol): ts.Symbol[] {
  const next = symbol.flags & ts.SymbolFlags.Alias ? checker.getImmediateAliasedSymbol(symbol) : undefined;
  return next === undefined ? [symbol] : [symbol, ...aliasChainOf(next)];
}

export function isValue(symbol: ts.Symbol): boolean {
  const chain = aliasChainOf(symbol);
  const isTypeOnly = chain.some(({ declarations }) => declarations?.some(ts.isTypeOnlyImportOrExportDeclaration));
  return !isTypeOnly && chain.some(({ flags }) => flags & ts.SymbolFlags.Value);
}

/** Returns the fenced `ts` blocks in the `@example` tags of a member. */
export function examplesOf(member: ts.Symbol): string[] {
  return (member.declarations ?? [])
    .flatMap((declaration) => ts.getJSDocTags(declaration))
    .filter(({ tagName }) => tagName.text === "example")
    .flatMap(({ comment }) => [...(ts.getTextOfJSDocComment(comment) ?? "").matchAll(/```ts\r?\n(.*?)```/gs)])
    .map(([, code]) => code as string);
}
