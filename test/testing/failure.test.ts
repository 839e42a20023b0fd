// @module-tag slow

import { readFile } from "node:fs/promises";
import { join } from "node:path";
import { fileURLToPath } from "node:url";

import { afterEach, expect, test, vi } from "vitest";

import { KvStore, type Clerk } from "../../kvraft/internal.js";
import { EventKind, ROLES } from "../../sim/internal.js";
import type { SimulatedCluster } from "../../testing/index.js";
import { SEED } from "../harness/runner/depth.js";
import { testVariants } from "../harness/runner/variants.js";
import { simulateStore } from "../harness/sim/simulate-store.js";
import { failureOf, recordOf, sleep } from "./helpers.js";

const thisFile = fileURLToPath(import.meta.url);

afterEach(() => {
  vi.unstubAllEnvs();
  vi.restoreAllMocks();
});

async function failsAtRestart(cluster: SimulatedCluster): Promise<void> {
  let starts = 0;
  cluster.spawn(
    async (clerk) => {
      await clerk.put("greeting", "</script>");
      if (++starts > 1) throw new Error("started twice");
    },
    { name: "greeter" },
  );
  await cluster.chaos(4000);
}

testVariants(["raft", "paxos"] as const)(
  "a failure on %s is shrunk, drawn and replayed",
  { tags: "slow" },
  async (engine) => {
    const error = await failureOf({ seeds: 20, engine }, failsAtRestart);
    expect(error).toMatchObject({ code: "SEED_FAILED", cause: { message: "started twice" } });
    expect(error.message).toMatch(/failed in greeter.*\n\n.*\(1 of \d+ random ones\):\n.*greeter crashes/);

    expect(error.message).toMatch(/Replay: .* TZ=\S+\n/);

    const { clientNames, events, texts } = recordOf(error);
    expect(clientNames).toEqual(["greeter"]);
    expect(events.kind).toEqual(expect.arrayContaining([EventKind.faultBegin, EventKind.invoke, EventKind.apply]));
    expect(events.data).toContainEqual(expect.objectContaining({ r: ROLES.indexOf("leader") }));
    expect(texts).toContain('"</script>"');

    for (const [, name, value] of error.message.matchAll(/(KVRAFT_\w+)=(\S+)/g)) vi.stubEnv(name!, value);
    expect(recordOf(await failureOf({ seed: SEED + 98, engine }, failsAtRestart)).hash).toBe(recordOf(error).hash);
  },
);

test("a long error and many faults fit on one screen", async () => {
  const { message } = await failureOf({}, (cluster) => {
    for (let i = 0; i < 100; i++) cluster.partition([0])();
    throw new Error("line\n".repeat(100));
  });
  expect(message.split("\n").length).toBeLessThanOrEqual(24);
});

test("a failure is reported even if its page cannot be written", async () => {
  const error = await failureOf({ pageDir: join(thisFile, "pages") }, () => Promise.reject(new Error("wrong")));
  expect(error.message).toMatch(/wrong[^]*Page: +none, because/);
});

test("state that outlives a run is detected, even if only a value differs", async () => {
  let runs = 0;
  const error = await failureOf({}, (cluster) => cluster.clerk().put("run", String(runs++)));
  expect(error).toMatchObject({ code: "NOT_DETERMINISTIC", seed: SEED });
});

test("real I/O is detected", async () => {
  const error = await failureOf({ limitMs: 5000 }, (cluster) => cluster.spawn(() => readFile(thisFile)).result);
  expect(error.code).toBe("NOT_DETERMINISTIC");
});

test("real work that only the first run does is named in the message", async () => {
  let loading: unknown;
  const error = await failureOf({}, (cluster) => cluster.spawn(() => void (loading ??= readFile(thisFile))).result);
  expect(error.message.split("\n")[0]).toContain("real I/O on a file");
});

test.each<[string, (clerk: Clerk, run: number) => Promise<unknown>]>([
  ["JSON", (clerk, run) => clerk.putJSON("a", { run })],
  ["bytes", (clerk, run) => clerk.put("a", Uint8Array.of(run))],
  ["an increment", (clerk, run) => clerk.increment("a", run)],
  ["a transaction", (clerk, run) => clerk.transaction((tx) => tx.put("a", String(run)))],
])("warns if two runs differ only in %s", async (_, write) => {
  const warn = vi.spyOn(process, "emitWarning").mockImplementation(() => {});
  await simulateStore({}, (cluster) => write(cluster.clerk(), 1));
  expect(warn).not.toHaveBeenCalled();
  let runs = 0;
  await simulateStore({}, (cluster) => write(cluster.clerk(), ++runs));
  expect(String(warn.mock.calls)).toContain("sent different values");
});

test("a rejected call that the program ignores fails the seed", async () => {
  const error = await failureOf({}, async (cluster) => {
    cluster.partition([cluster.spawn((clerk) => void clerk.put("a", "1", { timeoutMs: 100 }))]);
    await sleep(1000);
  });
  expect(error.cause).toMatchObject({ code: "TIMEOUT" });
});

test("a stuck seed lists the calls that wait", async () => {
  const { message } = await failureOf({ limitMs: 3000 }, async (cluster) => {
    cluster.partition([0], [1]);
    await cluster.clerk().put("stuck", "1");
  });
  expect(message).toMatch(/put.*stuck[^]*raise limitMs/);
});

test("the signal ends a run that has no limit", async () => {
  const options = { limitMs: Infinity, signal: AbortSignal.timeout(20) };
  await expect(simulateStore(options, () => new Promise(() => {}))).rejects.toMatchObject({ code: "ABORTED" });
});

test("a store that loses a write fails the check for linearizability", async () => {
  vi.spyOn(KvStore.prototype, "query").mockReturnValue(null);
  const error = await failureOf({}, async (cluster) => {
    await cluster.clerk().put("a", "1");
    await cluster.clerk().get("a");
  });
  expect(error.cause).toMatchObject({ code: "NOT_LINEARIZABLE" });
});
