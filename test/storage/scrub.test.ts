// @module-tag quick

import { expect, test } from "vitest";

import { SnapshotBlob, type Runtime } from "../../runtime/index.js";
import { SimDisk, simulate } from "../../sim/index.js";
import { formatInspection, inspect, NO_CHANGE, openStorage, type StorageWrite } from "../../storage/index.js";
import { SEED } from "../harness/runner/depth.js";

const noPause = async () => {};
const bytesOf = (length: number) => Uint8Array.from({ length }, (_, i) => i % 251);

/** Returns a storage with a snapshot at index 1, and entries of these sizes. */
async function filled(runtime: Runtime, snapshotBytes: number, sizes: number[], limits = {}) {
  const disk = new SimDisk(runtime);
  const storage = await openStorage({ dir: "/d", disk: disk.mount(), runtime, ...limits });
  const write = (change: Partial<StorageWrite>) =>
    new Promise((resolve) => storage.write({ ...NO_CHANGE, ...change }, resolve));
  const data = new SnapshotBlob([bytesOf(snapshotBytes)]);
  await write({ snapshot: { index: 1, metadata: [], data }, isInstalled: true });
  data.release();
  for (const [i, size] of sizes.entries()) await write({ firstIndex: 2 + i, entries: [[new Uint8Array(size)]] });
  const pathOf = (kind: string) => `/d/${disk.names("/d").find((name) => name.startsWith(kind))}`;
  return { disk, storage, data, write, pathOf };
}

test.each(["snapshot", "wal"])(
  "a scrub finds each flipped bit of a %s that would change the next start",
  { tags: "slow" },
  (kind) =>
    simulate({ seed: SEED }, async (runtime) => {
      let found = 0;
      for (let position = 0, size = 1; position < size; position++) {
        const { disk, storage, pathOf } = await filled(runtime, 20, [5, 9]);
        size = kind === "wal" ? storage.stats().logBytes : (await disk.mount().read(pathOf(kind))).length;
        disk.flipBit(pathOf(kind), position, position % 8);
        await storage.scrub(noPause);
        await storage.close();
        const again = await openStorage({ dir: "/d", disk: disk.mount(), runtime }).catch(() => null);
        const isHarmless = again?.load().entries.length === 2;
        expect(storage.stats().damagedFiles, `byte ${position}`).toBe(isHarmless ? 0 : 1);
        found += storage.stats().damagedFiles;
      }
      expect(found).toBeGreaterThan(60);
    }),
);

test("a snapshot that ends within its trailer's length field is reported as damaged", () =>
  simulate({ seed: SEED }, async (runtime) => {
    const { disk, storage, pathOf } = await filled(runtime, 20, []);
    await storage.close();
    const file = await disk.mount().open(pathOf("snapshot"), "existing");
    await file.truncate(34);
    const report = formatInspection(await inspect("/d", disk.mount()));
    expect(report).toMatch(/\.data {2}BAD: .*at byte 34: its trailer is invalid/);
  }));

test("an error from the source of a snapshot's chunks is not taken for a failed disk", () =>
  simulate({ seed: SEED }, async (runtime) => {
    const { storage } = await filled(runtime, 20, [5]);
    const failure = new Error("the state machine has failed");
    async function* chunks() {
      yield bytesOf(10);
      throw failure;
    }
    await expect(storage.take(2, chunks())).rejects.toBe(failure);
    expect(storage.health.state).toBe("ok");
  }));

test("a scrub passes records that cross its reads or exceed them, and notices a missing file", () =>
  simulate({ seed: SEED }, async (runtime) => {
    const { disk, storage, pathOf } = await filled(runtime, 1, [700_000, 700_000, 1_500_000, 3]);
    const reads: number[] = [];
    await storage.scrub(async (bytes) => void reads.push(bytes));
    expect(storage.stats().damagedFiles).toBe(0);
    expect(Math.max(...reads)).toBeLessThan(1_501_000);
    disk.lose(pathOf("snapshot"));
    await storage.scrub(noPause);
    expect(storage.stats().damagedFiles).toBe(1);
  }));

test("files that are compacted during a scrub do not count as damaged", () =>
  simulate({ seed: SEED }, async (runtime) => {
    const { storage, write } = await filled(runtime, 1, [5000, 5000, 5000, 5000], { segmentBytes: 4096 });
    let reads = 0;
    await storage.scrub(async () => {
      if (++reads !== 2) return;
      await write({ snapshot: { index: 5, metadata: [], data: new SnapshotBlob([bytesOf(1)]) } });
      await runtime.clock.sleep(10);
    });
    expect(storage.stats()).toMatchObject({ segments: 1, damagedFilesFound: 0 });
  }));

test("any range of a snapshot is read right, or refused if one of its blocks is damaged", () =>
  simulate({ seed: SEED }, async (runtime) => {
    const whole = bytesOf(200_000);
    const { disk, data, pathOf } = await filled(runtime, whole.length, []);
    disk.flipBit(pathOf("snapshot"), 100_000, 0);
    for (let i = 0; i < 100; i++) {
      const start = runtime.random.int(0, whole.length - 1);
      const length = runtime.random.int(1, 70_000);
      const read = data.read(start, length);
      if (start < 131_072 && start + length > 65_536) {
        await expect(read).rejects.toMatchObject({ code: "CORRUPT_LOG" });
      } else {
        expect(Buffer.compare(await read, whole.subarray(start, start + length))).toBe(0);
      }
    }
  }));

test("a scrub leaves no damage in a segment that was closed after the snapshot that covers it", () =>
  simulate({ seed: SEED }, async (runtime) => {
    const { disk, storage, write, pathOf } = await filled(runtime, 1, [1000], { segmentBytes: 4096 });
    await write({ snapshot: { index: 2, metadata: [], data: new SnapshotBlob([bytesOf(1)]) } });
    await runtime.clock.sleep(10);
    await write({ firstIndex: 3, entries: [["kept"]] });
    disk.flipBit(pathOf("wal"), 500, 0);
    await storage.scrub(noPause);
    await storage.close();
    expect((await openStorage({ dir: "/d", disk: disk.mount(), runtime })).load().entries).toEqual([["kept"]]);
  }));
