import { expect, test } from "vitest";

import { SUITES } from "../../tools/labs/suites/index.js";
import { bare, readText, ROOT, tableOf } from "../harness/documents.js";
import { selectionOf } from "../harness/runner/selection.js";
import { FULL, SMALL } from "../harness/runner/size.js";
import { SLOW_FILES } from "../harness/runner/slow-files.js";
import { readFiles } from "./tidy/tree.js";

test("npm test has tests of every top-level module", () => {
  const paths = Object.keys(readFiles(ROOT));
  const modules = paths.flatMap((path) => /^(\w+)\/index\.ts$/.exec(path)?.[1] ?? []);
  expect(modules).toContain("storage");
  const standard = paths.filter((path) => /(?<!\.soak)\.test\.ts$/.test(path) && !SLOW_FILES.includes(path));
  for (const module of [...modules, "tools"]) {
    expect(
      standard.filter((path) => path.startsWith(`test/${module}/`)),
      module,
    ).not.toEqual([]);
  }
});

test("the two sizes of a heavy test share no seed", () => {
  expect(FULL.seeds(3)).toEqual([1, 2, 3]);
  expect(SMALL.seeds(10_000).filter((seed) => seed <= 10_000)).toEqual([]);
  expect(SMALL.seeds(1)).toHaveLength(1);
});

test("the table of docs/learn/labs.md has each lab suite once", () => {
  const labels = tableOf(readText("docs/learn/labs.md"), "label").map(([label]) => bare(label as string));
  expect(labels.toSorted()).toEqual(Object.keys(SUITES).toSorted());
});

test("each lab's label selects its files, in all tiers", () => {
  for (const label of Object.keys(SUITES)) {
    expect(selectionOf(["run", "-t", label], {})).toEqual({ hasSlow: true, hasSoak: true, lab: label.toLowerCase() });
  }
  expect(selectionOf(["run", "--testNamePattern", "2A", "--reporter=verbose"], {}).lab).toBe("2a");
});

test("any other pattern, or a label beside a file name, selects no lab", () => {
  for (const args of [
    ["run", "-t", "Paxos"],
    ["run", "-t", "2A|2B"],
    ["run", "test/2b", "-t", "2A"],
  ]) {
    expect(selectionOf(args, {}), args.join(" ")).toEqual({ hasSlow: true, hasSoak: true });
  }
});

test("a file of the soak tier runs only if the command names it", () => {
  expect(selectionOf(["run", "test/system"], {})).toEqual({ hasSlow: true, hasSoak: false });
  expect(selectionOf(["run", "test/system/holders.soak.test.ts"], {})).toEqual({ hasSlow: true, hasSoak: true });
});

test("a plain run leaves out the slow files, all of which exist", () => {
  expect(selectionOf(["run"], {})).toEqual({ hasSlow: false, hasSoak: false });
  const files = readFiles(ROOT);
  expect(SLOW_FILES.filter((path) => !path.includes("*") && !(path in files))).toEqual([]);
});
