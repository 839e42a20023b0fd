// @module-tag slow
// A store that starts with a long log replays it once, and says so to the calls that time out meanwhile.
import { mkdtempSync, readdirSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";

import { describe, expect, onTestFinished, test, vi } from "vitest";

import { Internal, realRuntime, TimeoutError } from "../../../runtime/index.js";
import { openStore } from "../../../server/index.js";
import { SharedDirectory } from "../../../server/shared/directory.js";
import { readLoading, reportLoading } from "../../../server/shared/loading-file.js";
import { SimDisk, simulate } from "../../../sim/internal.js";
import { SEED } from "../../harness/runner/depth.js";

const KEYS = 100;
const VALUE = "v".repeat(50_000);

/** Leaves a log of 5 MB without a snapshot, whose replay takes over ten virtual seconds. */
const story = (tell: (world) => Promise<unknown>) =>
  simulate({ seed: SEED }, async (runtime) => {
    const disk = new SimDisk(runtime, { latencyMs: [1, 5] });
    const store = () => ({ dataDir: "/data", disk: disk.mount() });
    const filled = await openStore({ ...store(), runtime, maxRaftState: -1 });
    for (let i = 0; i < KEYS; i++) await filled.put(`k${i}`, VALUE);
    await filled.close();
    const slow = { ...runtime, [Internal.applySlice]: { work: 1, pauseMs: 100 } };
    const open = (options = {}) => openStore({ ...store(), runtime: slow, ...options });
    const snapshots = async () =>
      (await disk.mount().list("/data/node-1/kv")).filter((name) => name.startsWith("snap"));
    const expectNoReplay = async () => {
      await using kv = await open();
      expect(await kv.get(`k${KEYS - 1}`, { timeoutMs: 2000 })).toBe(VALUE);
    };
    return tell({ clock: runtime.clock, disk, open, snapshots, expectNoReplay });
  });

describe.each([{}, { maxRaftState: 1 << 20 }, { maxRaftState: 1 << 30 }])("with the options %o", (options) => {
  test("the only snapshot follows the replay, without a close", () =>
    story(async ({ clock, disk, open, snapshots, expectNoReplay }) => {
      const kv = await open(options);
      await clock.sleep(5000);
      expect(await snapshots()).toEqual([]);
      await kv.get("k0");
      await clock.sleep(3000);
      disk.losePower();
      await expectNoReplay();
    }));

  test("a program that closes at once leaves the snapshot", () =>
    story(async ({ open, expectNoReplay }) => {
      await (await open(options)).close();
      await expectNoReplay();
    }));
});

test.each(["timeoutMs", "signal"])("close waits only within its %s", (limit) =>
  story(async ({ clock, open, snapshots }) => {
    const kv = await open();
    const stop = new AbortController();
    const beganAt = clock.now();
    clock.setTimeout(() => stop.abort(), 4000);
    await kv.close(limit === "signal" ? { signal: stop.signal } : { timeoutMs: 4000 });
    expect(Math.round((clock.now() - beganAt) / 1000)).toBe(4);
    expect(await snapshots()).toEqual([]);
  }),
);

test("close does not wait for a replay that no snapshot follows", () =>
  story(async ({ clock, open }) => {
    const kv = await open({ maxRaftState: -1 });
    const beganAt = clock.now();
    await kv.close();
    expect(clock.now() - beganAt).toBeLessThan(3000);
  }));

test("the start after a power failure during the snapshot writes it again", () =>
  story(async ({ clock, disk, open, snapshots, expectNoReplay }) => {
    await (await open()).get("k0");
    while ((await snapshots()).length === 0) await clock.sleep(1);
    disk.losePower();
    await (await open()).close();
    await expectNoReplay();
  }));

test("a call that times out says how far the store has loaded, and how to wait", () =>
  story(async ({ open }) => {
    await using kv = await open({ timeoutMs: 5000 });
    const error = await kv.get("k0").catch((caught) => caught);
    expect(error).toBeInstanceOf(TimeoutError);
    expect(error.message).toMatch(/still loading the store \([1-9]\d? % of its log is replayed\).*timeoutMs: Infinity/);
    expect(await kv.get("k0", { timeoutMs: Infinity })).toBe(VALUE);
  }));

test("a guest's call says how far the owner has loaded", async () => {
  const dataDir = mkdtempSync(join(tmpdir(), "kvraft-loading-"));
  onTestFinished(() => rmSync(dataDir, { recursive: true }));
  const directory = await SharedDirectory.open(dataDir, false);
  const lock = await directory.lock();
  const endReport = reportLoading({ directory, runtime: realRuntime() } as never, () => ({
    step: "log",
    fraction: 0.42,
  }));
  await using kv = await openStore({ dataDir, shared: true });
  await vi.waitUntil(() => readLoading(dataDir), { timeout: 60_000 });
  await expect(kv.get("k", { timeoutMs: 50 })).rejects.toMatchObject({
    code: "TIMEOUT",
    message: expect.stringContaining("42 % of its log is replayed"),
  });
  await endReport();
  expect(readdirSync(directory.path).filter((name) => name.endsWith(".loading"))).toEqual([]);
  await lock.release();
  expect((await kv.list("")).entries).toEqual([]);
});
