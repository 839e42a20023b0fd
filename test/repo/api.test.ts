// @module-tag slow
// Checks the published API. After a deliberate change to the exports, update exports.txt with
// `npx vitest run test/repo/api.test.ts --update`, then run `npm run docs`.

import { resolve } from "node:path";

import ts from "@typescript/typescript6";
import { describe, expect, test } from "vitest";

import { readText, ROOT } from "../harness/documents.js";
import {
  aliasChainOf,
  checker,
  ENTRY_POINTS,
  examplesOf,
  exportsOf,
  isValue,
  options,
  program,
} from "./entry-points.js";

describe("exports", () => {
  test("each import path exports exactly the names in exports.txt", async () => {
    const lines = ENTRY_POINTS.flatMap(({ name, file }) =>
      exportsOf(file)
        .map((it) => `${name} ${it.name} ${isValue(it) ? "value" : "type"}\n`)
        .sort(),
    );
    await expect(lines.join("")).toMatchFileSnapshot("exports.txt");
  });

  // `export *` from two import paths drops a name that they bind differently, so no name may join this list.
  test("any two import paths that export a name share its binding, apart from these", () => {
    const bindings = ENTRY_POINTS.flatMap(({ name: path, file }) =>
      exportsOf(file).map((symbol) => ({ path, name: symbol.name, declared: aliasChainOf(symbol).at(-1) })),
    );
    const clashes = bindings.flatMap((a, i) =>
      bindings
        .slice(i + 1)
        .filter((b) => a.name === b.name && a.declared !== b.declared && a.name !== "default")
        .map((b) => `${a.name}: ${a.path} and ${b.path}`),
    );
    expect(clashes.sort()).toMatchInlineSnapshot(`
      [
        "Clerk: kvraft and kvraft/labs",
        "Clerk: kvraft/kvraft and kvraft/labs",
        "Clerk: kvraft/labs and kvraft/server",
        "ClerkOptions: kvraft/kvraft and kvraft/labs",
        "ClientOptions: kvraft/service and kvraft/server",
        "KVServer: kvraft and kvraft/labs",
        "KVServer: kvraft/kvraft and kvraft/labs",
        "KVServerOptions: kvraft/kvraft and kvraft/labs",
        "Lock: kvraft and kvraft/labs",
        "Lock: kvraft/kvraft and kvraft/labs",
        "Lock: kvraft/labs and kvraft/server",
        "Member: kvraft/raft and kvraft/shards",
        "Persister: kvraft and kvraft/labs",
        "Persister: kvraft/raft and kvraft/labs",
        "Raft: kvraft and kvraft/labs",
        "Raft: kvraft/raft and kvraft/labs",
        "RaftOptions: kvraft/raft and kvraft/labs",
        "ShardServerOptions: kvraft/shards and kvraft/labs",
        "StateMachine: kvraft and kvraft/labs",
        "StateMachine: kvraft/service and kvraft/labs",
        "Verdict: kvraft/sim and kvraft/server",
        "makeRaft: kvraft and kvraft/labs",
        "makeRaft: kvraft/raft and kvraft/labs",
      ]
    `);
  });
});

describe("the examples of Clerk", () => {
  const clerk = exportsOf("index.ts").find(({ name }) => name === "Clerk") as ts.Symbol;
  const methods = checker
    .getDeclaredTypeOfSymbol(checker.getAliasedSymbol(clerk))
    .getProperties()
    .filter((member) => member.flags & ts.SymbolFlags.Method);

  test("every method has one", () => {
    expect(methods.length).toBeGreaterThan(10);
    const bare = methods.filter((method) => examplesOf(method).length === 0).map(({ name }) => name);
    expect(bare, "add an @example in kvraft/client/contract.ts").toEqual([]);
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

test("an error's code is a union of the real codes, and still a string", () => {
  const codesIn = (text: string, pattern: RegExp) => Array.from(text.matchAll(pattern), ([, code]) => code!);
  const thrown = program
    .getSourceFiles()
    .filter(({ fileName }) => !/node_modules|\/tools\//.test(fileName))
    .flatMap(({ text }) => codesIn(text, /(?:errorWithCode|super|new \w+Error)\(\s*"([A-Z_]{3,})"/g));
  const documented = codesIn(readText("docs/reference/errors.md"), /^\| `([A-Z_]+)`/gm);

  const errorClass = aliasChainOf(exportsOf("index.ts").find(({ name }) => name === "KvraftError")!).at(-1)!;
  const code = checker.getDeclaredTypeOfSymbol(errorClass).getProperty("code")!;
  const { types } = checker.getTypeOfSymbol(code) as ts.UnionType;
  const offered = types.flatMap((type) => (type.isStringLiteral() ? type.value : []));
  expect(new Set(offered)).toEqual(new Set([...thrown, ...documented]));

  const asString = `import { KvraftError } from "kvraft";
    const own: string = "MINE";
    const { code } = new KvraftError(own, "");
    const uses: [string, boolean, string] = [code, code === "ENOENT", code.toLowerCase()];`;
  expect(typeErrorsOf([["code", asString]])).toEqual([]);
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
