// @module-tag slow

import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";

import { afterAll, beforeEach, expect, test } from "vitest";

import { readText } from "../../harness/documents.js";
import { labIn, skeletonOf, writeSkeletons } from "./project-folder.js";
import { edited, SOLUTIONS } from "./solutions-2025.js";

const folder = mkdtempSync(join(tmpdir(), "kvraft-shard-lab-"));
beforeEach(() => writeSkeletons(folder));
afterAll(() => rmSync(folder, { recursive: true, force: true }));

const lab = (...args: string[]) => labIn(folder, args);

/** Replaces the three skeletons with the solution, after `edit` has changed each file. */
function solve(edit = (text: string) => text): void {
  for (const file of ["mistakes.ts", "shardgrp.ts", "shardctrler.ts", "shardkv.ts"]) {
    const text = readText(`test/tools/labs/shard-solution/${file}`);
    writeFileSync(join(folder, file), edit(text.replaceAll(/"[./]+tools\/labs\/index\.js"/g, '"kvraft/labs"')));
  }
}

test("the skeletons of the shard labs fail at the first function to write", () => {
  const { status, output } = lab("Init and Query");
  expect(output).toContain("Controller.initConfig is not written yet");
  expect(output).toMatch(/shardctrler\.ts:\d+/);
  expect(status).toBe(1);
});

test("a solution on the shipped rsm and kvsrv passes a part while the earlier labs are skeletons", () => {
  solve();
  const { status, output } = lab("5B");
  expect(output).toContain("5B is done: all 3 tests passed.");
  expect(output).not.toContain("Warning");
  expect(status).toBe(0);
});

test("a student's report names the shard, its owners and its last moves", () => {
  solve((text) => text.replace("{ mistake: null }", '{ mistake: "an install at an equal number overwrites" }'));
  const { status, output } = lab("late requests of old controllers");
  expect(output).toContain("FAILED: shard 0: put(k2) at version 2 returned ErrVersion");
  expect(output).toMatch(/from configuration 1: group 1\n +from configuration 2: group 2\n/);
  expect(output).toContain("late copy → group 2  InstallShard {shard: 0, configNumber: 2, data: 7 items}");
  expect(status).toBe(1);
});

test("an unfinished Raft under a finished shard lab leads the student to the shipped rsm", () => {
  solve((text) =>
    text.includes("makeRsm,") ? `import { makeRsm } from "./rsm.js";\n${text.replace("makeRsm,", "")}` : text,
  );
  writeFileSync(join(folder, "rsm.ts"), edited(skeletonOf("rsm.ts"), SOLUTIONS["rsm.ts"]));
  expect(lab("one shard group").output).toContain('import makeRsm from "kvraft/labs" in shardgrp.ts');
});

test("4B runs on the shipped solution of 4A while configsrv.ts is a skeleton", () => {
  for (const file of ["mistakes.ts", "requests.ts", "shardsrv.ts"]) {
    const text = readText(`test/tools/labs/solution-2023/${file}`);
    const imports = /"([./]+tools\/labs\/index|[./]+examples\/minimal\/raft|\.\/configsrv)\.js"/g;
    writeFileSync(join(folder, file), text.replaceAll(imports, '"kvraft/labs"'));
  }
  const { status, output } = lab("unreliable 1");
  expect(output).toContain("... Passed --");
  expect(output).toContain("used the shipped startConfigServer");
  expect(status).toBe(0);
});
