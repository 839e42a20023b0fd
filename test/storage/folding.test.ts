// @module-tag slow

import { describe, expect, test } from "vitest";

import type { DurableStorage } from "../../storage/index.js";
import { change, inWorld, save, snapshotAt, texts, write } from "./world.js";

describe("on a full disk", () => {
  test("a snapshot does not wait behind the entries that it covers", () =>
    inWorld(async (world) => {
      const storage = await world.open();
      await save(storage, write(1, "a".repeat(10_000)));
      world.machine.faults.capacityBytes = 11_000;
      const saved = [save(storage, change({ hardState: [7] })), save(storage, write(2, "b".repeat(20_000), "c"))];
      await world.runtime.clock.sleep(100);
      storage.shrink!();
      await Promise.all([...saved, save(storage, change({ snapshot: snapshotAt(2) }))]);
      expect(storage.stats().logBytes).toBeLessThan(1000);
      const again = await world.reopen();
      expect(again.load()).toMatchObject({ hardState: [7], snapshot: { index: 2 } });
      expect(texts(again)).toEqual(["c"]);
    }));

  test("a snapshot does not wait behind later entries, wherever the power fails", async () => {
    const states = [
      [null, undefined, ["a"]],
      [[7], 2, []],
      [[7], 2, ["c"]],
      [[8], 2, ["c"]],
      [[8], 2, ["c", "d"]],
    ];
    let isDone = false;
    for (let operations = 1; operations <= 30; operations++) {
      await inWorld(async (world) => {
        const storage = await world.open();
        await save(storage, write(1, "a".repeat(20_000)));
        // The later entries fit only once the snapshot has freed the first segment.
        world.machine.faults.capacityBytes = 22_000;
        const writes = [
          { ...write(2, "b", "c".repeat(5000)), hardState: [7] },
          { ...write(4, "d".repeat(5000)), hardState: [8] },
        ];
        const saved = writes.map((each) => save(storage, each));
        await world.runtime.clock.sleep(100);
        const died = new Promise<void>((resolve) => world.machine.haltAfter(operations, "losePower", resolve));
        storage.shrink!();
        saved.push(save(storage, change({ snapshot: snapshotAt(2) })));
        isDone = await Promise.race([Promise.all(saved).then(() => true), died.then(() => false)]);
        world.machine.faults.capacityBytes = Infinity;
        const again = await world.reopen();
        const { hardState, snapshot } = again.load();
        const initials = texts(again).map((text) => text[0]);
        expect(isDone ? states.slice(-1) : states).toContainEqual([hardState, snapshot?.index, initials]);
      });
    }
    expect(isDone).toBe(true);
  });

  test("a snapshot supersedes one that does not fit, wherever the power fails", async () => {
    let isDone = false;
    for (let operations = 1; operations <= 20; operations++) {
      await inWorld(async (world) => {
        const storage = await world.open();
        await save(storage, write(1, "a"));
        world.machine.faults.capacityBytes = 2000;
        void save(
          storage,
          change({ snapshot: snapshotAt(5, 10_000), isInstalled: true, truncateFrom: 1, hardState: [7] }),
        );
        await world.runtime.clock.sleep(100);
        const died = new Promise<void>((resolve) => world.machine.haltAfter(operations, "losePower", resolve));
        void save(storage, write(6, "f", "g"));
        const saved = save(storage, change({ snapshot: snapshotAt(6) }));
        isDone = await Promise.race([saved.then(() => true), died.then(() => false)]);
        const again = await world.reopen();
        const { hardState, snapshot } = again.load();
        // The entry that the snapshot does not cover is stored after it.
        const states = [
          [null, undefined, ["a"]],
          [[7], 6, []],
          [[7], 6, ["g"]],
        ];
        expect(isDone ? states.slice(-1) : states).toContainEqual([hardState, snapshot?.index, texts(again)]);
      });
    }
    expect(isDone).toBe(true);
  });
});

describe("on a slow disk", () => {
  const install = (index: number) => change({ snapshot: snapshotAt(index), isInstalled: true, truncateFrom: 1 });

  /** Queues snapshots from another server, each followed by a vote and an entry. */
  function queueInstallations(storage: DurableStorage, count: number): Promise<void>[] {
    const indexes = Array.from({ length: count }, (_, i) => 10 * (i + 1));
    const writes = indexes.flatMap((at) => [install(at), change({ hardState: [at] }), write(at + 1, `after ${at}`)]);
    return writes.map((each) => save(storage, each));
  }

  test("only the newest of the waiting snapshots is saved", async () => {
    const syncs: number[] = [];
    for (const count of [2, 20]) {
      await inWorld(async (world) => {
        const storage = await world.open();
        const order: number[] = [];
        await Promise.all(queueInstallations(storage, count).map((saved, i) => saved.then(() => order.push(i))));
        expect(order).toEqual(order.toSorted((a, b) => a - b));
        syncs.push(storage.stats().syncs);
        const again = await world.reopen();
        expect(again.load()).toMatchObject({ hardState: [10 * count], snapshot: { index: 10 * count } });
        expect(texts(again)).toEqual([`after ${10 * count}`]);
      });
    }
    expect(syncs[1]).toBe(syncs[0]);
  });

  test("skipping a snapshot keeps each acknowledged write, wherever the power fails", async () => {
    const states = [
      [null, undefined, ["a"]],
      [[20], 30, []],
      [[30], 30, []],
      [[30], 30, ["after 30"]],
    ];
    let acknowledged = 0;
    for (let operations = 1; operations <= 20; operations++) {
      await inWorld(async (world) => {
        const storage = await world.open();
        await save(storage, write(1, "a"));
        const died = new Promise<void>((resolve) => world.machine.haltAfter(operations, "losePower", resolve));
        acknowledged = 0;
        const saved = queueInstallations(storage, 3).map((each) => each.then(() => acknowledged++));
        await Promise.race([Promise.all(saved), died]);
        // The last two writes follow the newest snapshot.
        const possible = states.slice(acknowledged === 0 ? 0 : Math.max(1, acknowledged - 6));
        const again = await world.reopen();
        const { hardState, snapshot } = again.load();
        expect(possible).toContainEqual([hardState, snapshot?.index, texts(again)]);
      });
    }
    expect(acknowledged).toBe(9);
  });
});
