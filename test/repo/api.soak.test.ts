// Checks the published API. After a deliberate change to the exports, update exports.txt with
// `npx vitest run test/repo/api.test.ts --update`, then run `node scripts/api-reference.mjs`.

import { resolve } from "node:path";

import ts from "@typescript/typescript6";
import { describe, expect, test } from "vitest";

import { ROOT } from "../harness/documents.js";
import { checker, examplesOf, exportsOf, isDeprecated, options } from "./api.shared.js";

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

  test("they type-check, and a wrong example does not", () => {
    const examples = methods.flatMap((method) =>
      examplesOf(method).map((code, i) => [`${method.name}-${i}`, code] as const),
    );
    expect(typeErrorsOf([...examples, ["wrong", "await clerk.get(1);"]])).toEqual([
      expect.stringMatching(/wrong\.example\.ts.*TS2345/),
    ]);
  });
});
