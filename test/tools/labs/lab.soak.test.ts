import { existsSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";

import { beforeEach, expect, test } from "vitest";

import { ROOT } from "../../harness/documents.js";
import { lab, labOf, project, useEmptyFolder } from "./lab.shared.js";

beforeEach(useEmptyFolder);

test("the bundled Raft passes when given as a file", () => {
  const { status, output } = lab("initial election", join(ROOT, "raft/index.ts"));
  expect(output).toContain("... Passed --");
  expect(status).toBe(0);
});

test("a safety violation is explained with its hint, although the student's code was running", () => {
  const correct = readFileSync(join(ROOT, "test/tools/labs/student-raft.ts"), "utf8");
  const source = correct.replace("../../../tools/labs/index.js", "kvraft/labs");
  writeFileSync(
    join(project.folder, "raft.ts"),
    source.replace(" || this.currentTerm !== args.term) return;", ") return;"),
  );
  const { status, output } = lab("a term late");
  expect(status).toBe(1);
  expect(output).toContain("FAILED: S0 leads term 2 with at most 1 of 3 votes");
  expect(output).toMatch(/Look here first:\n.*stale vote/);
});

test("an exception names the student's own line", () => {
  const { output } = labOf("2A", "await clock.sleep(random.int(50, 350));", "await clock.sleep(Date.now());");
  expect(output).toContain("use runtime.clock.now() instead");
  expect(output).toMatch(/>\s+\d+ \|\s+await clock\.sleep\(Date\.now\(\)\);/);
});

test("an infinite loop is stopped, and its line is reported", () => {
  const { status, output } = labOf("initial election", "// TODO 2A: no word", "for (;;) this.isKilled = false;\n//");
  expect(status).toBe(1);
  expect(output).toContain("an endless loop?");
  expect(output).toMatch(/at .*ticker \(.*raft\.ts:\d+\)/);
});

test("a syntax error, a missing function, a missing file, and an unknown test", () => {
  expect(labOf("2A", "isKilled = false;", "isKilled = ;").output).toMatch(/raft\.ts:\d+:\d+ {2}Expression expected/);
  expect(labOf("2A", "export function makeRaft", "export function make").output).toContain(
    "must export the function makeRaft",
  );
  expect(lab("2A", "other.ts")).toMatchObject({ status: 2 });
  expect(lab("9Z").output).toContain('there is no part and no test "9Z"');
  expect(existsSync(join(project.folder, "kvraft-lab"))).toBe(false);
});
