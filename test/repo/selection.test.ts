import { execFileSync } from "node:child_process";
import { join } from "node:path";

import { expect, test } from "vitest";

import { SUITES } from "../../tools/labs/suites/index.js";
import { bare, readText, ROOT, tableOf } from "../harness/documents.js";
import { needsBuild, selectionOf } from "../harness/runner/selection.js";

test("the table of docs/learn/labs.md has each lab suite once", () => {
  const labels = tableOf(readText("docs/learn/labs.md"), "label").map(([label]) => bare(label));
  expect(labels.toSorted()).toEqual(Object.keys(SUITES).toSorted());
});

test("a lab's label selects its files alone, with their slow tests", { tags: "slow" }, () => {
  for (const label of Object.keys(SUITES)) {
    const { include, tagsFilter } = selectionOf(["run", "-t", label]);
    expect(include).toContain(`test/${label.toLowerCase()}.test.ts`);
    expect(include.length).toBeLessThanOrEqual(2);
    expect(tagsFilter).toEqual([]);
  }
  expect(selectionOf(["run", "--testNamePattern", "3A", "--reporter=verbose"]).include.toSorted()).toEqual([
    "test/3a-paxos.test.ts",
    "test/3a.test.ts",
  ]);
});

test.each([["-t Paxos"], ["-t 2A|2B"], ["test/2b -t 2A"], ["test/system"]])("%s searches all tests", (args) => {
  const { include, tagsFilter } = selectionOf(["run", ...args.split(" ")]);
  expect(include).toEqual(expect.arrayContaining(["test/2b.test.ts", "test/system/holders.test.ts"]));
  expect(tagsFilter).toEqual([]);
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

test("a file name of an earlier release still selects its tests", { tags: "slow" }, () => {
  const args = [join(ROOT, "node_modules/vitest/vitest.mjs"), "list", "--filesOnly", "registers-sweep.soak"];
  const listed = execFileSync(process.execPath, args, { cwd: ROOT, encoding: "utf8" });
  expect(listed).toContain("registers-sweep.test.ts");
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
