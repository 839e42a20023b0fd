import { execFileSync } from "node:child_process";
import { mkdtempSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";

import { describe, expect, test } from "vitest";

import { titleFor } from "../../tools/labs/subject.js";
import { ENGINES } from "../../tools/labs/subjects.js";
import { SUITES } from "../../tools/labs/suites/index.js";
import { bare, readText, ROOT, tableOf } from "../harness/documents.js";
import { hasLabel, titlePattern } from "../harness/runner/labels.js";
import { needsBuild, selectionOf } from "../harness/runner/selection.js";

test("the table of docs/learn/labs.md has each lab suite once", () => {
  const labels = tableOf(readText("docs/learn/labs.md"), "label").map(([label]) => bare(label));
  expect(labels.toSorted()).toEqual(Object.keys(SUITES).toSorted());
});

test("a lab's label selects its files alone, with their slow tests", { tags: "slow" }, () => {
  for (const label of Object.keys(SUITES)) {
    const { include, tagsFilter } = selectionOf(["run", "-t", label]);
    expect(include).toEqual([`test/${label.toLowerCase()}.test.ts`]);
    expect(tagsFilter).toEqual([]);
  }
  expect(selectionOf(["run", "--testNamePattern", "3A", "--reporter=verbose"]).include).toEqual(["test/3a.test.ts"]);
});

test("npm run test:paxos names each file that runs the labs on Paxos", () => {
  const files = readdirSync(join(ROOT, "test")).filter((name) => name.endsWith("-paxos.test.ts"));
  const filters = files.toSorted().map((name) => `test/${name.replace(".test.ts", "")}`);
  expect(JSON.parse(readText("package.json")).scripts["test:paxos"]).toBe(`vitest run ${filters.join(" ")}`);
});

test.each([["-t Paxos"], ["-t 2A|election"], ["test/2b -t 2A"], ["test/system"]])("%s searches all tests", (args) => {
  const { include, tagsFilter } = selectionOf(["run", ...args.split(" ")]);
  expect(include).toEqual(expect.arrayContaining(["test/2b.test.ts", "test/system/holders.test.ts"]));
  expect(tagsFilter).toEqual([]);
});

test("a label matches each title of its lab, on each engine", () => {
  for (const [label, { tests }] of Object.entries(SUITES)) {
    const titles = ENGINES.flatMap((engine) => tests.map(({ title }) => titleFor(engine, title)));
    expect(titles.filter((title) => !titlePattern([label]).test(title))).toEqual([]);
  }
});

test.each([
  ["2A", "my own check (2A)", true],
  ["2A", "a leader's 2A check", true],
  ["2A", "my own check (2B)", false],
  ["lock", "my own check (lock)", true],
  ["lock", "a lock expires", false],
])("-t %s loads a new file with the title %j: %s", (label, title, isLoaded) => {
  for (const call of ["test", "mine.test", "describe.only", "it.each([1])"]) {
    expect(hasLabel("test/raft/mine.test.ts", `${call}(\n"${title}", (lock) => {});`, [label])).toBe(isLoaded);
  }
});

describe("the example of test/README.md", async () => {
  const [, source = ""] = /```ts\n(.*?)```/s.exec(readText("test/README.md")) ?? [];

  test("is selected by its label", () => {
    expect(hasLabel("test/mine.test.ts", source, ["2A"])).toBe(true);
  });

  // The import declares the example's tests. The file lies outside test/, where other runs would find it.
  const directory = mkdtempSync(join(tmpdir(), "kvraft-example-"));
  const file = join(directory, "mine.ts");
  const relocate = (_: string, path: string): string => `from ${JSON.stringify(join(ROOT, "test", path))}`;
  try {
    writeFileSync(file, source.replaceAll(/from "(\..*)"/g, relocate));
    await import(file);
  } finally {
    rmSync(directory, { recursive: true });
  }
});

test.each(["2A/2B", "2A|2B", "2a,2b"])("-t %s loads both labs", (pattern) => {
  const { include } = selectionOf(["run", "-t", pattern]);
  expect(include).toEqual(expect.arrayContaining(["test/2a.test.ts", "test/2b.test.ts"]));
  expect(include).not.toContain("test/2c.test.ts");
});

test("a list of labels runs those labs, and prints one block for each", { tags: "slow" }, () => {
  const args = [join(ROOT, "node_modules/vitest/vitest.mjs"), "run", "-t", "2A/2B", "--maxWorkers", "2"];
  const env = { ...process.env, LAB_SEEDS: undefined };
  const output = execFileSync(process.execPath, args, { cwd: ROOT, encoding: "utf8", env });
  const labels = [...output.matchAll(/^Test: .*\((2[AB](, Paxos)?)/gm)].map(([, label]) => label);
  expect(labels.filter((label, i) => label !== labels[i - 1])).toEqual(["2A", "2B"]);
});

test("a lab does not wait for the build", () => {
  expect(needsBuild(selectionOf(["run", "-t", "2A"]))).toBe(false);
  expect(needsBuild(selectionOf(["run"]))).toBe(true);
});

test("a plain run leaves out the slow tests, and loads no file that has only those", () => {
  const { include, tagsFilter } = selectionOf(["run", "--maxWorkers", "1"]);
  expect(tagsFilter).toEqual(["!slow"]);
  expect(include).toContain("test/3b.test.ts");
  expect(include).not.toContain("test/system/holders.test.ts");
});

test("a new pattern in watch mode runs that lab, with its slow tests", { tags: "slow" }, () => {
  // The key t calls `changeNamePattern`. vitest.config.ts reads the arguments after the first.
  const script = `
    import { startVitest } from "vitest/node";
    const vitest = await startVitest("test", [], { watch: true, testNamePattern: "2A", reporters: [{}] });
    await vitest.changeNamePattern("2B");
    const tests = vitest.state.getTestModules().flatMap((module) => [...module.children.allTests("passed")]);
    console.log(JSON.stringify(tests.map(({ name }) => name)));
    await vitest.close();`;
  const args = ["--input-type=module", "--eval", script, "vitest", "-t", "2A"];
  const output = execFileSync(process.execPath, args, { cwd: ROOT, encoding: "utf8" });
  const passed = JSON.parse(output.trim().split("\n").at(-1));
  expect(passed).toEqual(expect.arrayContaining(SUITES["2B"].tests.map(({ title }) => title)));
});
