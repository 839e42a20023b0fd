// @module-tag quick

import { expect, test } from "vitest";

import { Internal } from "../../runtime/index.js";
import { inWorld, save, write } from "./world.js";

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
