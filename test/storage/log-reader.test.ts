// @module-tag quick

import { expect, test } from "vitest";

import { Internal } from "../../runtime/index.js";
import { change, inWorld, save, snapshotAt, write } from "./world.js";

const ENTRIES = 400;
const PAGING = { memoryBytes: 1000, streamsSnapshot: false, isPageable: () => true, residentFrom: () => Infinity };

test("readers that lag at different places each read their part of the log once", () =>
  inWorld(async (world) => {
    const disk = world.machine.mount();
    const open = disk.open.bind(disk);
    let loads = 0;
    disk.open = (path, mode) => (mode === "read" && loads++, open(path, mode));
    const storage = await world.open({ disk, paging: PAGING });
    for (let index = 1; index <= ENTRIES; index++) await save(storage, write(index, String(index).padEnd(4000)));
    const loadsOf = async (...starts: number[]): Promise<number> => {
      loads = 0;
      for (let offset = 0; offset < 100; offset++) {
        const indexes = starts.map((start) => start + offset);
        const read = await Promise.all(indexes.map((index) => storage[Internal.paging]!.read(index, index)));
        expect(read.map(([row]) => Number(Buffer.from(row![1] as Uint8Array)))).toEqual(indexes);
      }
      return loads;
    };
    // A hundred entries span two or three extents.
    const count = await loadsOf(1, 151, 301);
    expect(count).toBeGreaterThanOrEqual(6);
    expect(count).toBeLessThanOrEqual(9);
  }));

test("a shrink frees the entries that are kept for readers, even if it needs no new segment", () =>
  inWorld(async (world) => {
    const storage = await world.open({ paging: PAGING, segmentBytes: 4096 });
    storage[Internal.paging]!.retainAfter(0);
    await save(storage, write(1, "a".repeat(10_000)));
    await save(storage, write(2, "b"));
    await save(storage, change({ snapshot: snapshotAt(1) }));
    await world.runtime.clock.sleep(1000);
    expect(storage.stats().segments).toBe(2);
    storage.shrink!();
    await world.runtime.clock.sleep(1000);
    expect(storage.stats().segments).toBe(1);
  }));
