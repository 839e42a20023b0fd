// @module-tag slow

import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";

import { afterAll, expect, test } from "vitest";

import { readText } from "../../harness/documents.js";
import { labIn, skeletonOf, writeSkeletons } from "./project-folder.js";
import { type Edit, edited, ON_SHIPPED, type Skeleton, SOLUTIONS } from "./solutions-2025.js";

const folder = mkdtempSync(join(tmpdir(), "kvraft-project-"));
const lab = (...args: string[]) => labIn(folder, args);

afterAll(() => rmSync(folder, { recursive: true, force: true }));

/** Resets the project to its skeletons, and then completes the given files, each with further edits. */
function complete(files: Partial<Record<Skeleton, readonly Edit[]>>): void {
  writeSkeletons(folder);
  for (const [file, further] of Object.entries(files)) {
    writeFileSync(join(folder, file), edited(skeletonOf(file), [...SOLUTIONS[file as Skeleton], ...further]));
  }
}

const passed = (text: string): object => ({ status: 0, output: expect.stringContaining(text) });

test("a student completes the four skeletons, and passes their suites", () => {
  complete({ "kvsrv.ts": [], "lock.ts": [], "rsm.ts": [], "kvrsm.ts": [] });
  const raft = readText("examples/minimal/raft.ts");
  writeFileSync(join(folder, "raft.ts"), raft);
  expect(lab("kvsrv")).toMatchObject(passed("The next part:                   npx kvraft lab lock"));
  expect(lab("lock")).toMatchObject(passed("lock is done: all 9 tests passed."));
  expect(lab("rsm")).toMatchObject(passed("rsm is done: all 8 tests passed."));
  expect(lab("unreliable net, restarts, partitions, snapshots, many clients (kv)")).toMatchObject(
    passed("... Passed --"),
  );
  // The student's Raft encodes its whole log for each entry, which triples the time of the tests without snapshots.
  complete({ "rsm.ts": ON_SHIPPED["rsm.ts"], "kvrsm.ts": [] });
  expect(lab("kv")).toMatchObject(passed("kv is done: all 27 tests passed."));
});

test.each([
  ["lock.ts", "unreliable net, 10 lock clients"],
  ["kvrsm.ts", "unreliable net, restarts, partitions, snapshots, many clients (kv)"],
] as const)("%s passes on the shipped solution while all other files are skeletons", (file, tests) => {
  complete({ [file]: ON_SHIPPED[file] });
  expect(lab(tests)).toMatchObject(passed("... Passed --"));
});

test("an unfinished Raft under a finished lab leads the student to the shipped one", () => {
  complete({ "rsm.ts": [] });
  expect(lab("basic submit")).toMatchObject({
    status: 1,
    output: expect.stringContaining('import makeRaft from "kvraft/labs"'),
  });
});

test("the report of a failure on the shipped solution shows what its servers have applied", () => {
  complete({ "kvrsm.ts": [...ON_SHIPPED["kvrsm.ts"], ['isResent && err === "ErrVersion"', "false"]] });
  const { output } = lab("unreliable net, many clients (kv)");
  expect(output).toContain("return ErrMaybe");
  expect(output).toContain("has applied everything up to index");
  expect(output).not.toContain("from memory");
  expect(output).toContain("See the whole run in a browser");
});
