// @module-tag quick

import { describe, expect, test } from "vitest";

import { change, inWorld, save, snapshotAt, texts, write } from "./world.js";

describe("on a full disk", () => {
  test("a snapshot does not wait behind the entries that it covers", () =>
    inWorld(async (world) => {
      const storage = await world.open();
      await save(storage, write(1, "a".repeat(10_000)));
      world.machine.faults.capacityBytes = 11_000;
      const saved = [save(storage, change({ head: [7] })), save(storage, write(2, "b".repeat(20_000), "c"))];
      await world.runtime.clock.sleep(100);
      storage.shrink!();
      await Promise.all([...saved, save(storage, change({ snapshot: snapshotAt(2) }))]);
      expect(storage.stats().logBytes).toBeLessThan(1000);
      const again = await world.reopen();
      expect(again.load()).toMatchObject({ head: [7], snapshot: { index: 2 } });
      expect(texts(again)).toEqual(["c"]);
    }));

  test("a snapshot supersedes one that does not fit, wherever the power fails", async () => {
    let isDone = false;
    for (let operations = 1; operations <= 20; operations++) {
      await inWorld(async (world) => {
        const storage = await world.open();
        await save(storage, write(1, "a"));
        world.machine.faults.capacityBytes = 2000;
        void save(storage, change({ snapshot: snapshotAt(5, 10_000), isForeign: true, cutFrom: 1, head: [7] }));
        await world.runtime.clock.sleep(100);
        const died = new Promise<void>((resolve) => world.machine.endLifeAfter(operations, "losePower", resolve));
        void save(storage, write(6, "f", "g"));
        const saved = save(storage, change({ snapshot: snapshotAt(6) }));
        isDone = await Promise.race([saved.then(() => true), died.then(() => false)]);
        const again = await world.reopen();
        const { head, snapshot } = again.load();
        const isNew = isDone || snapshot !== null;
        expect([head, snapshot?.index, texts(again)]).toEqual(isNew ? [[7], 6, ["g"]] : [null, undefined, ["a"]]);
      });
    }
    expect(isDone).toBe(true);
  });
});
