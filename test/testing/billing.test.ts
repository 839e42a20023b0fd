// @module-tag slow

import { execFile } from "node:child_process";

import { expect, onTestFinished, test, vi } from "vitest";

import { ROOT } from "../harness/documents.js";
import { temporaryDirectory } from "./helpers.js";

function check(...flags: string[]): Promise<{ status: number | null; stdout: string; stderr: string }> {
  const args = [`${ROOT}examples/billing/check.mjs`, "--seeds", "100", ...flags];
  return new Promise((resolve) => {
    const child = execFile(process.execPath, args, { cwd: temporaryDirectory() }, (_, stdout, stderr) =>
      resolve({ status: child.exitCode, stdout, stderr }),
    );
    onTestFinished(() => void child.kill());
  });
}

test("the correct billing worker passes 100 seeds", async () => {
  expect(await check()).toMatchObject({ status: 0, stdout: "all seeds passed\n", stderr: "" });
});

test("it passes the seed in which a stale holder reads after its successor, and writes before it", async () => {
  vi.stubEnv("KVRAFT_SEED", "200");
  onTestFinished(() => void vi.unstubAllEnvs());
  expect((await check()).status).toBe(0);
});

test.each([
  ["no-fencing", /the ledger went back/],
  ["blind-retry", /was granted \d+ times/],
  ["no-transaction", /the orders add up to|the ledger went back/],
  ["watch-gap", /was never billed/],
  ["side-effect", /was sent twice/],
])("100 seeds find the mistake %s", async (mistake, symptom) => {
  const { status, stderr } = await check("--mistake", mistake);
  expect(stderr).toMatch(symptom);
  expect(stderr).toContain("KVRAFT_SEED=");
  expect(status).toBe(1);
});
