// @module-tag quick

import { describe, expect, test } from "vitest";

import { StateMachineError } from "../../service/internal.js";
import type { Replicated } from "../../service/internal.js";
import { FakeLog, rsmOn } from "../harness/sim/fake-log.js";
import { forSeeds } from "../harness/sim/seeds.js";
import { track } from "../harness/waiting.js";

/** A state machine that sums numbers. `give` implements its snapshot. */
class Sum implements Replicated<number, number> {
  value = 0;
  readonly #give: () => unknown;

  constructor(give: () => unknown) {
    this.#give = give;
  }

  apply(command: number): number {
    this.value += command;
    return this.value;
  }

  snapshot(): Uint8Array[] {
    return this.#give() as Uint8Array[];
  }

  restore(): void {
    throw new Error("there is no snapshot to restore");
  }
}

const WRONG: readonly (readonly [what: string, give: () => unknown, message: RegExp])[] = [
  [
    "throws",
    () => {
      throw new Error("no paper");
    },
    /no paper/,
  ],
  ["returns nothing", () => undefined, /must return a list of Uint8Arrays, not undefined/],
  ["returns a string", () => "state", /must return a list of Uint8Arrays, not string/],
  ["returns a promise", () => Promise.reject(new Error("later")), /must return a list of Uint8Arrays, not a promise/],
];

describe.each(WRONG)("rsm: a state machine whose snapshot %s", (_, give, message) => {
  test("stops its server on an automatic snapshot, and pending calls fail with maybeApplied", async () => {
    await forSeeds(1, async (runtime) => {
      const log = new FakeLog();
      log.bytesOfEntry = 10;
      const sum = new Sum(give);
      const failures: Error[] = [];
      const onFailure = (error: Error): void => void failures.push(error);
      const rsm = rsmOn(log, sum, { maxRaftState: 10, runtime, onFailure });
      const submits = [1, 2, 3].map((command) => track(rsm.submit(command)));
      log.commit(1);
      await runtime.clock.sleep(0);
      expect(submits[0]?.value).toBe(1);
      for (const { error } of submits.slice(1)) {
        expect(error).toBeInstanceOf(StateMachineError);
        expect(error).toMatchObject({ code: "STATE_MACHINE", maybeApplied: true });
      }
      expect(failures).toHaveLength(1);
      expect(failures[0]?.message).toMatch(/failed to take a snapshot up to entry 1: /);
      expect(failures[0]?.message).toMatch(message);
      expect(log.killed).toBe(true);
      await expect(rsm.submit(4)).rejects.toBe(failures[0]);
    });
  });

  test("fails only the caller of a manual snapshot, and keeps its state", async () => {
    await forSeeds(1, async (runtime) => {
      const log = new FakeLog();
      const rsm = rsmOn(log, new Sum(give), { runtime });
      void rsm.submit(1);
      log.commit(1);
      await runtime.clock.sleep(0);
      await expect(rsm.snapshot()).rejects.toThrow(message);
      const submitted = rsm.submit(5);
      log.commit(2);
      expect(await submitted).toBe(6);
      expect(log.killed).toBe(false);
    });
  });
});

test("the log grows by the size of an installed snapshot before the next one is taken", async () => {
  await forSeeds(1, async (runtime) => {
    const log = new FakeLog();
    log.bytesOfEntry = 10;
    const sum = new Sum(() => []);
    sum.restore = () => {};
    const rsm = rsmOn(log, sum, { maxRaftState: 10, growsWithState: true, runtime });
    log.deliver({ type: "snapshot", index: 1, term: 1, snapshot: new Uint8Array(50) });
    const grow = async (to: number): Promise<void> => {
      while (log.entries.length < to) track(rsm.submit(1));
      log.commit(to);
      await runtime.clock.sleep(0);
    };
    await grow(4);
    expect(log.snapshots).toEqual([]);
    await grow(5);
    expect(log.snapshots).toMatchObject([{ index: 5 }]);
  });
});

test("many small entries lead to a snapshot although the log is small", () =>
  forSeeds(1, async (runtime) => {
    const log = new FakeLog();
    const rsm = rsmOn(log, new Sum(() => []), { maxRaftState: 1e9, maxLogEntries: 4, runtime });
    for (let index = 1; index <= 9; index++) {
      track(rsm.submit(1));
      log.commit(index);
      await runtime.clock.sleep(0);
    }
    expect(log.snapshots).toMatchObject([{ index: 4 }, { index: 8 }]);
  }));

test.each([0, 5])("a backlog that is applied in steps of %i ms does not stay in the log", (stepMs) =>
  forSeeds(1, async (runtime) => {
    const log = new FakeLog();
    const covered = (): number => log.snapshots.at(-1)?.index ?? 0;
    const rsm = rsmOn(log, new Sum(() => []), { maxRaftState: 100, runtime });
    const save = log.saveSnapshot.bind(log);
    log.saveSnapshot = (index, pieces) => runtime.clock.sleep(10).then(() => save(index, pieces));
    log.stateSize = () => 10 * (log.entries.length - covered());
    log.status = () => ({ lastIncludedIndex: covered(), lastIndex: 50, appliedIndex: rsm.lastApplied }) as never;
    for (let i = 0; i < 50; i++) log.start(1);
    for (let index = 1; index <= 50; index++) {
      log.commit(index);
      await runtime.clock.sleep(stepMs);
    }
    await runtime.clock.sleep(100);
    expect(log.snapshots.map(({ index }) => index)).toEqual([1, 50]);
  }),
);

test("a snapshot requested during another one includes everything applied so far", async () => {
  await forSeeds(1, async (runtime) => {
    const log = new FakeLog();
    const save = log.saveSnapshot.bind(log);
    log.saveSnapshot = async (index, pieces) => {
      await runtime.clock.sleep(10);
      await save(index, pieces);
    };
    const rsm = rsmOn(log, new Sum(() => []), { runtime });
    const snapshots: Promise<void>[] = [];
    for (const index of [1, 2]) {
      track(rsm.submit(1));
      log.commit(index);
      await runtime.clock.sleep(1);
      snapshots.push(rsm.snapshot());
    }
    await Promise.all(snapshots);
    expect(log.snapshots.map(({ index }) => index)).toEqual([1, 2]);
  });
});

test.each([
  ["a command", 50],
  ["an entry that a leader truncates", 60],
])("the first snapshot follows the replay of a long log that ends with %s", (_, endAtStart) =>
  forSeeds(1, async (runtime) => {
    const log = new FakeLog();
    const covered = (): number => log.snapshots.at(-1)?.index ?? 0;
    let lastIndex = endAtStart;
    let appliedIndex = 0;
    log.stateSize = () => 10_000 * (lastIndex - covered());
    log.status = () => ({ lastIncludedIndex: covered(), lastIndex, appliedIndex }) as never;
    rsmOn(log, new Sum(() => []), { maxRaftState: 100_000, runtime });
    lastIndex = 50;
    for (let i = 0; i < 50; i++) log.start(1);
    while (appliedIndex < 50) {
      log.commit(++appliedIndex);
      await runtime.clock.sleep(5);
    }
    expect(log.snapshots.map(({ index }) => index)).toEqual([50]);
  }),
);
