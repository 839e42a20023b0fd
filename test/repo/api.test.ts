// Checks the published API. After a deliberate change to the exports, update exports.txt with
// `npx vitest run test/repo/api.test.ts --update`, then run `node scripts/api-reference.mjs`.

import ts from "@typescript/typescript6";
import { describe, expect, test } from "vitest";

import { checker, ENTRY_POINTS, examplesOf, exportsOf, isDeprecated, isValue } from "./api.shared.js";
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
});
