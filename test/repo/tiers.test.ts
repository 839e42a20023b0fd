import { execFileSync } from "node:child_process";
import { join, relative } from "node:path";

import { expect, test } from "vitest";

import { SUITES } from "../../tools/labs/suites/index.js";
import { bare, readText, ROOT, tableOf } from "../harness/documents.js";
import { selectionOf } from "../harness/runner/selection.js";
import { FULL, SMALL } from "../harness/runner/size.js";
import { readFiles } from "./tidy/tree.js";

/** Asks vitest which files a command line would run. */
function filesOf(args: string[], fullSoak = ""): string[] {
  const vitest = join(ROOT, "node_modules/vitest/vitest.mjs");
  const options = { cwd: ROOT, encoding: "utf8", env: { ...process.env, FULL_SOAK: fullSoak } } as const;
  const listed = JSON.parse(
    execFileSync(process.execPath, [vitest, "list", "--filesOnly", "--json", ...args], options),
  );
  return listed.map(({ file }) => relative(ROOT, file).replaceAll("\\", "/")).toSorted();
}

test("every file that declares tests is in exactly one of the tiers that CI runs", () => {
  const declaring = Object.keys(readFiles(ROOT)).filter((path) => /\.(test|browser|judge|release)\.ts$/.test(path));
  const tiers = ["test", "soak", "browser", "releases", "etcd"].map((mode) => filesOf([`--mode=${mode}`]));
  expect(tiers.flat().toSorted()).toEqual(declaring.toSorted());
  expect(filesOf([], "1")).toEqual(tiers.slice(0, 2).flat().toSorted());
});

test("npm test has tests of every top-level module", () => {
  const paths = Object.keys(readFiles(ROOT));
  const modules = paths.flatMap((path) => /^(\w+)\/index\.ts$/.exec(path)?.[1] ?? []);
  expect(modules).toContain("storage");
  const standard = paths.filter((path) => path.endsWith(".test.ts") && !path.endsWith(".soak.test.ts"));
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

test("the table of docs/labs.md has each lab suite once", () => {
  const labels = tableOf(readText("docs/labs.md"), "label").map(([label]) => bare(label as string));
  expect(labels.toSorted()).toEqual(Object.keys(SUITES).toSorted());
});

test("each lab's label selects its files, in all tiers", () => {
  for (const label of Object.keys(SUITES)) {
    expect(selectionOf(["run", "-t", label], {})).toEqual({ hasSoak: true, lab: label.toLowerCase() });
  }
  expect(selectionOf(["run", "--testNamePattern", "2A", "--reporter=verbose"], {}).lab).toBe("2a");
});

test("any other pattern, or a label beside a file name, selects no lab", () => {
  for (const args of [
    ["run", "-t", "Paxos"],
    ["run", "-t", "2A|2B"],
    ["run", "test/2b", "-t", "2A"],
  ]) {
    expect(selectionOf(args, {}), args.join(" ")).toEqual({ hasSoak: true });
  }
});

test("a file of the soak tier runs only if the command names it", () => {
  expect(selectionOf(["run", "test/system"], {})).toEqual({ hasSoak: false });
  expect(selectionOf(["run", "test/system/holders.soak.test.ts"], {})).toEqual({ hasSoak: true });
});
