// @module-tag slow
// Checks the published API. After a deliberate change to the exports, update exports.txt with
// `npx vitest run test/repo/api.test.ts --update`, then run `node scripts/api-reference.mjs`.

import { resolve } from "node:path";

import ts from "@typescript/typescript6";
import { describe, expect, test } from "vitest";

import { ROOT } from "../harness/documents.js";
import { checker, ENTRY_POINTS, examplesOf, exportsOf, isDeprecated, isValue, options } from "./entry-points.js";
import { reachableClasses } from "./reachable-classes.js";

describe("exports", () => {
  test("each import path exports exactly the names in exports.txt", async () => {
    const lines = ENTRY_POINTS.flatMap(({ name, file }) =>
      exportsOf(file)
        .map((it) => `${name} ${it.name} ${isValue(it) ? "value" : "type"}${isDeprecated(it) ? " deprecated" : ""}\n`)
        .sort(),
    );
    await expect(lines.join("")).toMatchFileSnapshot("exports.txt");
  });

  test("they lead to exactly the unexported classes in reachable-classes.txt, which a release freezes", async () => {
    await expect(`${reachableClasses().join("\n")}\n`).toMatchFileSnapshot("reachable-classes.txt");
  });

  test("every name in a deprecated.ts is marked @deprecated", () => {
    const symbols = ENTRY_POINTS.flatMap(({ file }) => exportsOf(file.replace(/[^/]+$/, "deprecated.ts")));
    expect(symbols).not.toEqual([]);
    expect(symbols.filter((symbol) => !isDeprecated(symbol)).map(({ name }) => name)).toEqual([]);
  });
});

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
