// @module-tag slow

import { describe, expect, test } from "vitest";

import { segmentName } from "../../storage/file-names.js";
import { formatInspection, inspect } from "../../storage/index.js";
import { change, inWorld, save, snapshotAt, texts, write, type World } from "./world.js";

const TERM_AND_VOTE = [7, 2];
const pathOf = (sequence: number): string => `/data/${segmentName(sequence)}`;
const namesIn = async ({ machine }: World): Promise<string[]> => (await machine.mount().list("/data")).toSorted();

/** Leaves a compacted log, beside an early copy of its first segment. Returns that copy, and the log's own files. */
async function copyTwice(world: World, snapshotIndex: number, hardState: number[] | null = TERM_AND_VOTE) {
  const disk = world.machine.mount();
  const storage = await world.open({ segmentBytes: 4096 });
  await save(storage, { ...write(1, "first"), hardState });
  const early = Buffer.from(await disk.read(pathOf(1)));
  for (let index = 2; index <= snapshotIndex + 3; index++) await save(storage, write(index, `${index}`.padEnd(5000)));
  await save(storage, change({ snapshot: snapshotAt(snapshotIndex) }));
  await world.runtime.clock.sleep(1000);
  await storage.close();
  const needed = await namesIn(world);
  expect(needed).not.toContain(segmentName(1));
  const file = await disk.open(pathOf(1), "create");
  await file.write(early, 0);
  await file.sync();
  await disk.syncDirectory("/data");
  return { early, needed };
}

async function expectRefusal(world: World, options = {}): Promise<void> {
  const before = await namesIn(world);
  await expect(world.open(options)).rejects.toMatchObject({ code: "CORRUPT_LOG" });
  expect(await namesIn(world)).toEqual(before);
}

describe.each([
  ["right before the log", 2],
  ["before a gap", 5],
])("a leftover segment %s", (_, index) => {
  test("is set aside, also if the power fails meanwhile", async () => {
    for (let atMs = 0; atMs < 30; atMs++) {
      await inWorld(async (world) => {
        const { early } = await copyTwice(world, index);
        expect(formatInspection(await inspect("/data", world.machine.mount()))).toContain("will be set aside");
        world.open().catch(() => {});
        await world.runtime.clock.sleep(atMs);
        const { hardState, entries } = (await world.reopen()).load();
        expect([hardState, entries.length]).toEqual([TERM_AND_VOTE, 3]);
        const kept = await world.machine.mount().read(`/data/damaged-leftover-${segmentName(1)}`);
        expect(Buffer.from(kept)).toEqual(early);
      });
    }
  });

  test("may itself be damaged, and is reported once", () =>
    inWorld(async (world) => {
      await copyTwice(world, index);
      world.machine.flipBit(pathOf(1), 0, 0);
      const storage = await world.open();
      expect(storage.recovery.setAside).toEqual([segmentName(1)]);
      expect(texts(storage).map(Number)).toEqual([index + 1, index + 2, index + 3]);
      expect((await world.reopen()).recovery.setAside).toBeUndefined();
    }));

  test.each([0, 1, 2])("does not excuse the loss or damage of needed file %i", (position) =>
    inWorld(async (world) => {
      const path = `/data/${(await copyTwice(world, index)).needed[position]}`;
      world.machine.flipBit(path, 40, 0);
      await expectRefusal(world);
      await world.machine.mount().remove(path);
      await expectRefusal(world);
    }),
  );

  test("is refused if the later log lacks the term and the vote", () =>
    inWorld(async (world) => {
      await copyTwice(world, index, null);
      await expectRefusal(world);
    }));

  test("is refused if it is recorded as the newest", () =>
    inWorld(async (world) => {
      await copyTwice(world, index);
      await expectRefusal(world, { witness: { newest: 1, note: () => Promise.resolve() } });
    }));
});
