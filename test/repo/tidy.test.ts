// @module-tag slow

import { readFileSync } from "node:fs";
import { posix } from "node:path";
import { fileURLToPath } from "node:url";

import { describe, expect, test } from "vitest";

import { unretriedFileProblems } from "./tidy/file-access.js";
import {
  cycleProblems,
  entriesOf,
  layerProblems,
  orderProblems,
  reachProblems,
  specifierProblems,
} from "./tidy/layout.js";
import { packingProblems, positionProblems, versionProblems } from "./tidy/plainness.js";
import { purityProblems, skippedTestProblems } from "./tidy/purity.js";
import { literalSeedProblems } from "./tidy/seeds.js";
import { parseTree, readFiles } from "./tidy/tree.js";

const root = fileURLToPath(new URL("../../", import.meta.url));
const manifest = JSON.parse(readFileSync(`${root}package.json`, "utf8")) as Parameters<typeof entriesOf>[0];
const tree = parseTree(readFiles(root));

describe("tidy", () => {
  test("the tree was found", () => {
    expect([...tree.keys()]).toEqual(
      expect.arrayContaining(["index.ts", "raft/core/index.ts", "test/repo/tidy.test.ts"]),
    );
  });
  test("no import goes upwards or past a module's entry point", () => expect(layerProblems(tree)).toEqual([]));
  test.each(["server", "server/node", "tools/sweep"])("imports inside %s/ keep the order of its README", (folder) => {
    expect(orderProblems(tree, folder, readFileSync(`${root}${folder}/README.md`, "utf8"))).toEqual([]);
  });
  test("no folder has more than 35 source files", () => {
    const sizes = new Map();
    for (const folder of [...tree.keys()].map((path) => posix.dirname(path))) {
      sizes.set(folder, (sizes.get(folder) ?? 0) + 1);
    }
    expect([...sizes].filter(([, size]) => size > 35)).toEqual([]);
  });
  test("no import cycle", () => expect(cycleProblems(tree)).toEqual([]));
  test("no unreachable file", () => {
    // bench/main.ts starts the program that has the name of a row in its table.
    const rows = readFileSync(`${root}bench/main.ts`, "utf8").matchAll(/^ {2}"?([\w-]+)"?: "/gm);
    const benchmarks = Array.from(rows, ([, name]) => `bench/${name}.ts`);
    expect([...tree.keys()]).toEqual(expect.arrayContaining(benchmarks));
    expect(reachProblems(tree, [...entriesOf(manifest, [...tree.keys()]), ...benchmarks])).toEqual([]);
  });
  test("imports name existing files with their extension, or known packages", () => {
    expect(specifierProblems(tree, manifest)).toEqual([]);
  });
  test("no wall clock or global randomness in the deterministic modules", () =>
    expect(purityProblems(tree)).toEqual([]));
  test("no test is skipped, focused or expected to fail", () => expect(skippedTestProblems(tree)).toEqual([]));
  test("no test has a literal seed", () => expect(literalSeedProblems(tree)).toEqual([]));
  test("no bare tuple position in the product", () => expect(positionProblems(tree)).toEqual([]));
  test("no packed declaration or spread", () => expect(packingProblems(tree)).toEqual([]));
  test("file operations wait for a virus scanner", () => expect(unretriedFileProblems(tree)).toEqual([]));
  test("cluster versions are compared by feature name", () => expect(versionProblems(tree)).toEqual([]));
});

// A rule that finds nothing may be broken, so each one gets a small tree that violates it and one that does not.
describe("tidy rules", () => {
  test("imports that point upwards are found, whatever their form", () => {
    const files = { "labrpc/index.ts": "", "raft/core/a.ts": "", "raft/index.ts": "", "sim/index.ts": "" };
    const cases = [
      ["raft/core/a.ts", 'import { x } from "../../labrpc/index.js";'],
      ["raft/core/a.ts", 'import type { X } from "../index.js";'],
      ["labrpc/index.ts", 'export * from "../raft/index.js";'],
      ["labrpc/index.ts", 'const x = await import("../raft/index.js");'],
      ["labrpc/index.ts", 'let x: import("../raft/index.js").Raft;'],
      ["raft/index.ts", '\n\nimport "../sim/index.js";'],
    ] as const;
    for (const [path, text] of cases) {
      expect(layerProblems(parseTree({ ...files, [path]: text })), text).toHaveLength(1);
    }
    expect(layerProblems(parseTree({ ...files, "raft/index.ts": '\n\nimport "../sim/index.js";' }))).toEqual([
      "raft/index.ts:3: raft/ must not import sim/ (sim/index.ts)",
    ]);
  });

  test("inside a folder, an upward import, an unlisted part and a part that is gone are found", () => {
    const readme = "| `low/` | Serves `top.ts` |\n| `high/`, `top.ts` | The rest |";
    const problemsOf = (files: Record<string, string>) => orderProblems(parseTree(files), "x", readme);
    const folders = { "x/low/a.ts": "", "x/high/b.ts": 'import "../low/a.js";' };
    const files = { ...folders, "x/top.ts": 'import "./high/b.js";' };
    expect(problemsOf(files)).toEqual([]);
    expect(problemsOf({ ...files, "x/low/a.ts": 'import type { B } from "../high/b.js";' })).toEqual([
      "x/low/a.ts:1: must not import x/high/b.ts, which comes later in x/README.md",
    ]);
    expect(problemsOf({ ...files, "x/new.ts": "" })).toEqual([
      "x/new.ts: is in no known part; add the part to x/README.md",
    ]);
    expect(problemsOf(folders)).toEqual(["x/README.md: lists x/top.ts, which does not exist"]);
  });

  test("imports that go down through an entry point, or stay in the module, are fine", () => {
    const files = {
      "index.ts": 'export * from "./raft/index.js";',
      "raft/core/index.ts": 'import "./log.js"; import "../../runtime/index.js";',
      "raft/core/log.ts": "",
      "raft/index.ts": 'import "./core/index.js"; import "./part.js"; import "../labrpc/internal.js";',
      "raft/part.ts": "",
      "runtime/index.ts": "",
      "labrpc/internal.ts": 'import "../runtime/index.js";',
      "sim/checker/index.ts": 'import "../history.js";',
      "sim/history.ts": "",
      "test/log.test.ts": 'import "../raft/core/log.js";',
    };
    expect(layerProblems(parseTree(files))).toEqual([]);
  });

  test("testing/ may import nothing of tools/", () => {
    const files = { "testing/a.ts": 'import "../tools/visualizer/index.js";', "tools/visualizer/index.ts": "" };
    expect(layerProblems(parseTree(files))).toEqual([
      "testing/a.ts:1: testing/ must not import tools/visualizer/ (tools/visualizer/index.ts)",
    ]);
  });

  test("an import past index.ts and a file outside all modules are found", () => {
    expect(layerProblems(parseTree({ "raft/a.ts": 'import "./core/log.js";', "raft/core/log.ts": "" }))).toEqual([
      "raft/a.ts:1: import raft/core/ through raft/core/index.ts, not raft/core/log.ts",
    ]);
    expect(layerProblems(parseTree({ "utils/a.ts": "" }))).toHaveLength(1);
  });

  test("a published module is imported through internal.ts, except by the top index.ts and by tests", () => {
    const problems = (path: string, specifier: string): string[] =>
      layerProblems(parseTree({ "kvraft/index.ts": "", "kvraft/internal.ts": "", [path]: `import "${specifier}";` }));
    expect(problems("server/a.ts", "../kvraft/index.js")).toEqual([
      "server/a.ts:1: import kvraft/ through kvraft/internal.ts, not kvraft/index.ts",
    ]);
    expect(problems("tools/cli/a.ts", "../../kvraft/index.js")).toHaveLength(1);
    expect(problems("index.ts", "./kvraft/internal.js")).toHaveLength(1);
    expect(problems("server/a.ts", "../kvraft/internal.js")).toEqual([]);
    expect(problems("test/a.test.ts", "../kvraft/index.js")).toEqual([]);
  });

  test("cycles are found through types too", () => {
    const files = {
      "raft/a.ts": 'import "./b.js";',
      "raft/b.ts": 'export { x } from "./c.js";',
      "raft/c.ts": 'import type { A } from "./a.js";',
    };
    expect(cycleProblems(parseTree(files))).toEqual(["import cycle: raft/a.ts -> raft/b.ts -> raft/c.ts -> raft/a.ts"]);
    expect(cycleProblems(parseTree({ ...files, "raft/c.ts": "" }))).toEqual([]);
  });

  test("unreachable files are found", () => {
    const files = {
      "index.ts": 'import "./raft/index.js";',
      "raft/index.ts": "",
      "raft/left.ts": "",
      "tools/demo/main.ts": 'new URL("./worker.js", import.meta.url);',
      "tools/demo/worker.ts": "",
      "bench/a.ts": "",
      "bench/b.ts": "",
      "test/a.test.ts": 'import "./helper.js"; fork(new URL("./child.ts", import.meta.url));',
      "test/child.ts": "",
      "test/helper.ts": "",
      "vitest.config.ts": "",
    };
    const entries = entriesOf(
      {
        exports: { ".": { types: { default: "./dist/index.d.ts" } }, "./package.json": "./package.json" },
        bin: {},
        scripts: { start: "node dist/tools/demo/main.js", bench: "npm run build && node bench/a.ts" },
      },
      Object.keys(files),
    );
    expect(entries.toSorted()).toEqual([
      "bench/a.ts",
      "index.ts",
      "test/a.test.ts",
      "tools/demo/main.ts",
      "vitest.config.ts",
    ]);
    expect(reachProblems(parseTree(files), [...entries, "tools/cli/main.ts"])).toEqual([
      "tools/cli/main.ts: is named as an entry, but does not exist",
      "raft/left.ts: nothing reaches it; import it or delete it",
      "bench/b.ts: nothing reaches it; import it or delete it",
    ]);
  });

  test("imports without an extension, of missing files, and of undeclared packages are found", () => {
    const packages = { exports: {}, scripts: {}, dependencies: { msgpackr: "1" }, devDependencies: { vitest: "1" } };
    const good = 'import "node:fs"; import "msgpackr"; import "msgpackr/x"; import "./b.js";';
    const files = { "raft/a.ts": good, "raft/b.ts": "", "test/a.test.ts": 'import "vitest";' };
    expect(specifierProblems(parseTree(files), packages)).toEqual([]);
    for (const bad of ["./b", "./b.ts", "./c.js", "vitest", "left-pad"]) {
      expect(specifierProblems(parseTree({ ...files, "raft/a.ts": `import "${bad}";` }), packages), bad).toHaveLength(
        1,
      );
    }
  });

  test.each([
    "Date.now();",
    "new Date();",
    "Math.random();",
    "performance.now();",
    "const now = performance;",
    "setTimeout(() => {}, 1);",
    "const later = setImmediate;",
    "setInterval(f, 1);",
    "process.hrtime();",
    "process.nextTick(f);",
    "crypto.randomUUID();",
    "globalThis.setTimeout(f, 1);",
    "AbortSignal.timeout(5);",
    "const options = { setTimeout };",
    'import { randomInt } from "node:crypto";',
    'import { setTimeout as sleep } from "node:timers/promises";',
  ])("found in a deterministic module: %s", (text) => {
    for (const module of ["runtime", "labrpc", "consensus", "consensus/core", "raft", "raft/core", "kvraft", "paxos"]) {
      expect(purityProblems(parseTree({ [`${module}/a.ts`]: text })), module).not.toEqual([]);
    }
    expect(purityProblems(parseTree({ "runtime/real.ts": text, "sim/a.ts": text, "tools/demo/a.ts": text }))).toEqual(
      [],
    );
  });

  test("a runtime's clock and words in comments and strings are fine", () => {
    const text = `
      // Date.now() and setTimeout(f) are forbidden
      runtime.clock.setTimeout(f, 5);
      interface Clock { setTimeout(fn: () => void, ms: number): object }
      class C { setTimeout(): void {} }
      const text = "Math.random()";
      const { setTimeout: later } = runtime.clock;
      const event = { process: 3 };
      event.process + 1;
    `;
    expect(purityProblems(parseTree({ "raft/a.ts": text }))).toEqual([]);
  });

  test.each([
    "async function f(): Promise<void> {}",
    "let p: Promise<void>;",
    "queueMicrotask(f);",
    "for await (const x of y) f(x);",
    "console.log(1);",
    "const f = async () => {};",
  ])("found in the pure core only: %s", (text) => {
    expect(purityProblems(parseTree({ "raft/core/a.ts": text }))).not.toEqual([]);
    expect(purityProblems(parseTree({ "raft/a.ts": text }))).toEqual([]);
  });

  test("tests that are skipped, focused or expected to fail are found", () => {
    const bad = [
      'test.skip("a", f)',
      'describe.only("a", f)',
      'it.concurrent.todo("a")',
      'test.each([1]).fails("a", f)',
    ];
    for (const text of bad) expect(skippedTestProblems(parseTree({ "test/a.test.ts": text })), text).toHaveLength(1);
    expect(
      skippedTestProblems(parseTree({ "test/a.test.ts": 'test("a", f); list.skip(3); test.each([1])("b", f);' })),
    ).toEqual([]);
  });

  test("literal seeds are found, and derived or stored ones are fine", () => {
    const bad = [
      "simulate({ seed: 1 }, f);",
      "new SeededRandom(7);",
      "for (let seed = 1; seed < 9; seed++) f(seed);",
      "for (const seed of [1, 2]) f(seed);",
      'test.each([1, 2])("seed %i", f);',
    ];
    for (const text of bad) expect(literalSeedProblems(parseTree({ "test/a.ts": text })), text).toHaveLength(1);
    const good = "f({ seed: SEED + 1 }, { seed: storedSeed(7) }, { seeds: 3 });";
    expect(literalSeedProblems(parseTree({ "test/a.ts": good }))).toEqual([]);
  });

  test.each(["step[4];", "row?.[1];", "f()[2] = x;", "step.with(7, x);"])("a bare position is found: %s", (text) => {
    expect(positionProblems(parseTree({ "kvraft/a.ts": text }))).toHaveLength(1);
    expect(positionProblems(parseTree({ "test/a.test.ts": text }))).toEqual([]);
  });

  test("a kind, a named position and an element of a list are fine", () => {
    const text = "op[0]; op[PutAt.key]; op.with(PutAt.key, k); list.at(1); list[i + 1]; const [, key] = op;";
    expect(positionProblems(parseTree({ "kvraft/a.ts": text }))).toEqual([]);
  });

  test.each([
    "const [a, b] = [x, y];",
    "const [a, b] = [x, y] as const;",
    "for (let [a, b] = [0, 1]; ; ) f();",
    "[this.a, this.b] = [x, y];",
    "f({ a, ...{ b, c } });",
  ])("packed code is found: %s", (text) => {
    expect(packingProblems(parseTree({ "kvraft/a.ts": text }))).toHaveLength(1);
  });

  test("a swap, a real destructuring and a conditional spread are fine", () => {
    const text = "[a, b] = [b, a]; const [c] = [...set]; const [d, e] = [x, y].map(f); f({ ...(a && { a }) });";
    expect(packingProblems(parseTree({ "kvraft/a.ts": text }))).toEqual([]);
  });

  test.each([
    'import { rename } from "node:fs/promises";',
    'import { existsSync, rmSync as remove } from "node:fs";',
    'import { openSync } from "node:fs";',
    'import { promises } from "node:fs";',
    'import * as fs from "node:fs";',
    'import fs from "node:fs";',
  ])("a file operation without a retry is found: %s", (text) => {
    expect(unretriedFileProblems(parseTree({ "server/a.ts": text }))).toHaveLength(1);
    expect(unretriedFileProblems(parseTree({ "test/a.ts": text }))).toEqual([]);
  });

  test("a cluster version that is compared with a number is found", () => {
    const text = 'clusterVersion() >= 3; a.versions.cluster < 2; followsOldRule(clusterVersion, "noDryRun");';
    expect(versionProblems(parseTree({ "kvraft/a.ts": text }))).toHaveLength(2);
  });
});
