// @module-tag slow

import { execFile } from "node:child_process";

import { expect, onTestFinished, test, vi } from "vitest";

import { ROOT } from "../harness/documents.js";
import { cases } from "../harness/runner/depth.js";
import { temporaryDirectory } from "./helpers.js";

/**
 * The search for a mistake ends at the first seed that shows it, so only the correct worker runs fewer seeds in a
 * shallow run.
 */
const SEEDS = 100;

function check(seeds: number, ...flags: string[]): Promise<{ status: number | null; stdout: string; stderr: string }> {
  const args = [`${ROOT}examples/billing/check.mjs`, "--seeds", String(seeds), ...flags];
  return new Promise((resolve) => {
    const child = execFile(process.execPath, args, { cwd: temporaryDirectory() }, (_, stdout, stderr) =>
      resolve({ status: child.exitCode, stdout, stderr }),
    );
    onTestFinished(() => void child.kill());
  });
}

test("the correct billing worker passes every seed", async () => {
  expect(await check(cases(SEEDS))).toMatchObject({ status: 0, stdout: "all seeds passed\n", stderr: "" });
});

test("it passes the seed in which a stale holder reads after its successor, and writes before it", async () => {
  vi.stubEnv("KVRAFT_SEED", "200");
  onTestFinished(() => void vi.unstubAllEnvs());
  expect((await check(SEEDS)).status).toBe(0);
});

test.each([
  ["no-fencing", /the ledger went back/],
  ["blind-retry", /was granted \d+ times/],
  ["no-transaction", /the orders add up to|the ledger went back/],
  ["watch-gap", /was never billed/],
  ["side-effect", /was sent twice/],
])("100 seeds find the mistake %s", async (mistake, symptom) => {
  const { status, stderr } = await check(SEEDS, "--mistake", mistake);
  expect(stderr).toMatch(symptom);
  expect(stderr).toContain("KVRAFT_SEED=");
  expect(status).toBe(1);
});
