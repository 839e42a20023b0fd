// @module-tag slow
// A store that starts with a long log replays it once, and says so to the calls that time out meanwhile.
import { mkdtempSync, readdirSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";

import { describe, expect, onTestFinished, test, vi } from "vitest";

import { Internal, realRuntime, TimeoutError } from "../../../runtime/index.js";
import { openStore, restore } from "../../../server/index.js";
import { storeNodeOptions } from "../../../server/embedded/store-node.js";
import { SharedDirectory } from "../../../server/embedded/shared/directory.js";
import { openShared } from "../../../server/embedded/shared/handle.js";
import { readLoading, reportLoading } from "../../../server/embedded/shared/loading-file.js";
import { SimDisk, simulate } from "../../../sim/internal.js";
import { scratch } from "../../harness/process/nodes.js";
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
    return tell({ clock: runtime.clock, disk, open, slow, snapshots, expectNoReplay });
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

test("close warns if the store's default timeout ends its wait", () =>
  story(async ({ open, slow }) => {
    const warn = vi.fn<(message: string) => void>();
    await (await open({ timeoutMs: 2000, runtime: { ...slow, warn } })).close();
    expect(warn.mock.calls).toEqual([[expect.stringContaining("close({ timeoutMs: Infinity })")]]);
  }));

describe("on the real disk", () => {
  const snapshotsIn = (dataDir) => readdirSync(join(dataDir, "node-1/kv")).filter((name) => name.startsWith("snap"));

  async function read(dataDir: string, key: string): Promise<string> {
    await using kv = await openStore({ dataDir });
    return await kv.get(key);
  }

  test("the first start after a restore replaces its snapshot, and the second does not", async () => {
    await using kv = await openStore();
    for (let batch = 0; batch < 100; batch++) {
      await Promise.all(Array.from({ length: 1000 }, (_, i) => kv.put(`${batch}/${i}`, "v")));
    }
    const dataDir = scratch();
    await restore(kv.backup(), { dataDir });
    const restored = snapshotsIn(dataDir);
    expect(await read(dataDir, "7/7")).toBe("v");
    const replaced = snapshotsIn(dataDir);
    expect(replaced).not.toEqual(restored);
    expect(await read(dataDir, "7/7")).toBe("v");
    expect(snapshotsIn(dataDir)).toEqual(replaced);
  });

  test("a small log of many commands gets its snapshot without a close", async () => {
    const dataDir = scratch();
    const filled = await openStore({ dataDir, maxRaftState: -1 });
    for (let batch = 0; batch < 110; batch++) {
      await Promise.all(Array.from({ length: 1000 }, (_, i) => filled.increment(`${i}`)));
    }
    await filled.close();
    await using kv = await openStore({ dataDir, maxRaftState: 1 << 30 });
    expect(await kv.get("7")).toBe("110");
    await expect.poll(() => snapshotsIn(dataDir), { timeout: 30_000 }).toEqual([expect.stringMatching(/data$/)]);
  });
});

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
    expect(error.message).toMatch(
      /the store is still loading \([1-9]\d? % of its log is replayed\).*timeoutMs: Infinity/,
    );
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

test("a command that replays a long log hands the directory over only after its snapshot", async () => {
  const dataDir = mkdtempSync(join(tmpdir(), "kvraft-hand-over-"));
  onTestFinished(() => rmSync(dataDir, { recursive: true }));
  const withoutSnapshots = { dataDir, maxRaftState: -1 };
  const filled = await openStore(withoutSnapshots);
  for (let i = 0; i < KEYS; i++) await filled.put(`k${i}`, VALUE);
  await filled.close();
  const slow = { ...realRuntime(), [Internal.applySlice]: { work: 1, pauseMs: 20 } };
  const node = storeNodeOptions({ dataDir }, slow);
  await using _command = (await openShared({ dataDir, node, limits: {}, isCommand: true })).clerk;
  await using _application = await openStore({ ...withoutSnapshots, shared: true });
  const directory = await SharedDirectory.open(dataDir, false);
  await expect.poll(async () => (await directory.announcement())?.isCommand).toBe(false);
  expect(readdirSync(join(dataDir, "node-1", "kv")).filter((name) => /^snapshot-.*data$/.test(name))).toHaveLength(1);
});
