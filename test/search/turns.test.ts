// @module-tag slow
// Each test runs a turn in a small project with a planted bug, and then follows the replay line.

import { spawnSync } from "node:child_process";
import { cpSync, mkdirSync, readFileSync, symlinkSync, writeFileSync } from "node:fs";
import { dirname } from "node:path";

import { beforeEach, expect, onTestFinished, test } from "vitest";

import { ROOT } from "../harness/documents.js";
import { needs } from "../harness/platform.js";
import { scratch } from "../harness/process/nodes.js";
import { storedSeed } from "../harness/runner/depth.js";
import { KINDS } from "./turns.js";

beforeEach(() => {
  needs("shell");
  process.chdir(scratch());
  onTestFinished(() => process.chdir(ROOT));
  symlinkSync(`${ROOT}node_modules`, "node_modules");
  write(
    "package.json",
    JSON.stringify({ version: "1.0.0", type: "module", scripts: { sweep: "node dist/tools/cli/main.js sweep" } }),
  );
  mkdirSync("kept");
});

function write(file: string, text: string): void {
  mkdirSync(dirname(file), { recursive: true });
  writeFileSync(file, text);
}

function take(kind: string, budgetMs = Infinity) {
  const { signal } = new AbortController();
  const turn = { index: 0, searchSeed: 0, seed: storedSeed(7), budgetMs, folder: "kept", signal };
  return KINDS.find(({ name }) => name === kind).take(turn);
}

const follow = (command: string) => spawnSync(command, { shell: true, encoding: "utf8" });

test("a failing seed of the sweep leaves a plan that fails again", async () => {
  cpSync(`${ROOT}dist`, "dist", { recursive: true, filter: (path) => !path.endsWith(".map") });
  const quorum = "dist/consensus/core/quorum.js";
  write(quorum, readFileSync(quorum, "utf8").replace("(unique.size >>> 1) + 1", "1"));
  const [find] = (await take("sweep")).finds;
  expect(find.replay).toMatch(/--replay kept\/seed-\d+\.json$/);
  expect(follow(`${find.replay} --quiet`)).toMatchObject({ status: 1, stdout: expect.stringContaining(find.problem) });
});

test("a sweep whose time is up still judges the seeds that it has started", async () => {
  symlinkSync(`${ROOT}dist`, "dist");
  const { runs, finds } = await take("sweep", 1);
  expect(runs).toBeGreaterThan(1);
  expect(finds).toEqual([]);
});

test("a test that fails with the turn's seed gets a command that runs it alone", async () => {
  write("test/harness/runner/depth.ts", "export const SEED = Number(process.env.TEST_SEED);");
  write("test/story.ts", 'export { SEED } from "./harness/runner/depth.js";');
  write("test/unseeded.test.ts", 'throw new Error("this file has no seed");');
  write(
    "test/seeded.test.ts",
    `import { expect, test } from "vitest";
    import { SEED } from "./story.js";
    test("sound", () => expect(SEED).toBeGreaterThan(0));
    test("lucky ($0)", () => expect(SEED).not.toBe(7));`,
  );
  const { runs, finds } = await take("tests");
  expect([runs, finds.length]).toEqual([2, 1]);
  expect(follow(finds[0].replay).stdout).toMatch(/1 failed.*1 skipped/);
});

test.each(["sweep", "mutants"])("a crash of the %s counts as a failure, and its log is kept", async (kind) => {
  expect((await take(kind)).finds[0].problem).toBe("ended with exit code 1; see kept/output.log");
  expect(readFileSync("kept/output.log", "utf8")).toContain("Cannot find module");
});
