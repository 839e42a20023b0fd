import { spawnSync, type SpawnSyncReturns } from "node:child_process";

import { expect, onTestFinished, test, vi } from "vitest";

import { ROOT } from "../harness/documents.js";
import { temporaryDirectory } from "./helpers.js";

function check(...flags: string[]): SpawnSyncReturns<string> {
  const args = [`${ROOT}examples/billing/check.mjs`, "--seeds", "100", ...flags];
  return spawnSync(process.execPath, args, { cwd: temporaryDirectory(), encoding: "utf8", timeout: 600_000 });
}

test("the correct billing worker passes 100 seeds", { timeout: 600_000 }, () => {
  expect(check()).toMatchObject({ status: 0, stdout: "all seeds passed\n", stderr: "" });
});

test("it passes the seed in which a stale holder reads after its successor, and writes before it", () => {
  vi.stubEnv("KVRAFT_SEED", "200");
  onTestFinished(() => void vi.unstubAllEnvs());
  expect(check().status).toBe(0);
});

test.each([
  ["no-fencing", /the ledger went back/],
  ["blind-retry", /was granted \d+ times/],
  ["no-transaction", /the orders add up to|the ledger went back/],
  ["watch-gap", /was never billed/],
  ["side-effect", /was sent twice/],
])("100 seeds find the mistake %s", (mistake, symptom) => {
  const { status, stderr } = check("--mistake", mistake);
  expect(stderr).toMatch(symptom);
  expect(stderr).toContain("KVRAFT_SEED=");
  expect(status).toBe(1);
});
