// @module-tag quick

import { describe, expect, test } from "vitest";

import { NotLeaderError } from "../../raft/index.js";
import { concatBytes, decode, encode, InvalidArgumentError, SnapshotBlob } from "../../runtime/index.js";
import type { Runtime } from "../../runtime/index.js";
import type { Replicated } from "../../service/internal.js";
import { joinChunks, type Rsm, splitChunks, StateMachineError } from "../../service/internal.js";
import { FakeLog, rsmOn } from "../harness/sim/fake-log.js";
import { forSeeds } from "../harness/sim/seeds.js";
import { track } from "../harness/waiting.js";

type CounterCommand = "inc" | "null" | "dec";

/** A state machine that counts, and throws on a "dec". */
class Counter implements Replicated<CounterCommand, number> {
  value = 0;

  apply(command: CounterCommand): number {
    if (command === "dec") throw new Error("a dec was executed");
    if (command === "inc") this.value++;
    return this.value;
  }

  snapshot(): Uint8Array[] {
    return [encode(this.value)];
  }

  restore([value]: Iterable<Uint8Array>): void {
    this.value = decode(value!) as number;
  }
}

/** One RSM on a log that the test moves by hand. */
async function byHand(
  story: (context: {
    runtime: Runtime;
    log: FakeLog;
    counter: Counter;
    rsm: Rsm<CounterCommand, number>;
  }) => Promise<void>,
  maxRaftState = -1,
): Promise<void> {
  await forSeeds(1, async (runtime) => {
    const log = new FakeLog();
    const counter = new Counter();
    const rsm = rsmOn(log, counter, { maxRaftState, runtime });
    await story({ runtime, log, counter, rsm });
  });
}

test.for(["stored", "received"])("rsm: a %s snapshot that brings the cluster version releases held calls", (origin) =>
  forSeeds(1, async (runtime) => {
    const log = new FakeLog();
    const counter = new Counter();
    counter.restore = () => runtime.clock.sleep(100).then(() => (counter.value = 7));
    const data = new SnapshotBlob(joinChunks([encode(7)]));
    const snapshot = origin === "stored" ? concatBytes(joinChunks([encode(7)])) : null;
    const rsm = rsmOn(log, counter, { runtime, snapshot, isServing: () => counter.value === 7 });
    if (origin === "received") log.deliver({ type: "snapshot", index: 5, term: 1, data });
    expect(await rsm.read(() => counter.value, { timeoutMs: 1000 })).toBe(7);
  }),
);

describe.each(["an installed snapshot", "a rebuild"])("rsm: %s", (cause) => {
  /** Replaces the state by one with the value 7, which takes 100 ms. */
  function replace({ runtime, log, counter, rsm }): void {
    const data = new SnapshotBlob(joinChunks([encode(7)]));
    counter.restore = () => runtime.clock.sleep(100).then(() => (counter.value = 7));
    if (cause === "a rebuild") void rsm.rebuild.start(async () => ({ index: 5, data }));
    log.deliver({ type: "snapshot", index: 5, term: 1, data });
  }

  test("holds readers until the new state is in place", () =>
    byHand(async (scene) => {
      const seen: number[] = [];
      const read = () => scene.rsm.access.whenReadable(() => seen.push(scene.counter.value));
      read();
      replace(scene);
      await scene.runtime.clock.sleep(1);
      read();
      expect(seen).toEqual([0]);
      await scene.runtime.clock.sleep(200);
      expect(seen).toEqual([0, 7]);
    }));

  test("holds a linearizable read only for a restore, and never holds a snapshot", () =>
    byHand(async (scene) => {
      const { counter, rsm, runtime } = scene;
      replace(scene);
      await runtime.clock.sleep(1);
      const read = rsm.read(() => counter.value).catch((error) => [error.constructor, counter.value]);
      await rsm.snapshot();
      expect(counter.value).toBe(0);
      expect(await read).toEqual(cause === "a rebuild" ? [NotLeaderError, 0] : 7);
      await runtime.clock.sleep(200);
    }));

  test("ends frozen views as it begins, while an entry does not", () =>
    byHand(async (scene) => {
      const freeze = () => scene.rsm.access.freeze(() => scene.counter.value);
      const old = freeze();
      scene.log.deliver({ type: "command", index: 1, term: 1, command: "inc" });
      await scene.runtime.clock.sleep(1);
      expect(old.signal.aborted).toBe(false);
      replace(scene);
      await scene.runtime.clock.sleep(1);
      expect(old.signal.aborted).toBe(true);
      await scene.runtime.clock.sleep(200);
      const { view, signal } = freeze();
      expect([view, signal.aborted]).toEqual([7, false]);
    }));
});

describe("rsm: waiters", () => {
  test("a submit resolves to the result of its own entry", () =>
    byHand(async ({ log, rsm }) => {
      const first = rsm.submit("inc");
      const second = rsm.submit("inc");
      log.commit(1);
      log.commit(2);
      expect(await Promise.all([first, second])).toEqual([1, 2]);
      expect(rsm.lastApplied).toBe(2);
    }));

  test("a server that does not lead refuses, with a hint, and proposes nothing", () =>
    byHand(async ({ log, rsm }) => {
      log.hint = 2;
      log.become(false);
      await expect(rsm.submit("inc")).rejects.toMatchObject({ code: "NOT_LEADER", leader: 2 });
      expect(log.entries).toEqual([]);
    }));

  test("stepping down within the term rejects no waiter, because the entry may yet commit", () =>
    byHand(async ({ runtime, log, rsm }) => {
      const submit = track(rsm.submit("inc"));
      log.become(false);
      await runtime.clock.sleep(60_000);
      expect(submit.settled).toBe(false);
      log.commit(1);
      await runtime.clock.sleep(0);
      expect(submit.value).toBe(1);
    }));

  test("a newer term rejects only the waiters of older terms", () =>
    byHand(async ({ runtime, log, rsm }) => {
      const old = track(rsm.submit("inc"));
      log.become(true, 2);
      const young = track(rsm.submit("inc"));
      await runtime.clock.sleep(0);
      expect(old.error).toMatchObject({ code: "LEADERSHIP_LOST", maybeApplied: true });
      expect(young.settled).toBe(false);
      log.commit(2);
      await runtime.clock.sleep(0);
      expect(young.value).toBe(1);
    }));

  test("another term's entry at the same index does not resolve the waiter", () =>
    byHand(async ({ runtime, log, rsm }) => {
      const submit = track(rsm.submit("inc"));
      log.deliver({ type: "command", index: 1, term: 3, command: "inc" });
      await runtime.clock.sleep(0);
      expect(submit.error).toMatchObject({ code: "LEADERSHIP_LOST", maybeApplied: false });
    }));

  test("an index that is used again belongs to the new waiter", () =>
    byHand(async ({ runtime, log, rsm }) => {
      const old = track(rsm.submit("null"));
      // The server is deposed, truncated and re-elected before the state change is reported.
      log.entries = [];
      log.term = 5;
      const young = track(rsm.submit("inc"));
      log.commit(1);
      await runtime.clock.sleep(0);
      expect(old.error).toMatchObject({ code: "LEADERSHIP_LOST", maybeApplied: true });
      expect(young.value).toBe(1);
    }));

  test("a snapshot that covers a waiter's index rejects the waiter", () =>
    byHand(async ({ runtime, log, counter, rsm }) => {
      const passed = track(rsm.submit("inc"));
      const beyond = track(rsm.submit("inc"));
      log.deliver({ type: "snapshot", index: 1, term: 1, snapshot: encode(7) });
      await runtime.clock.sleep(0);
      expect(passed.error).toMatchObject({ code: "LEADERSHIP_LOST", maybeApplied: true });
      expect(beyond.settled).toBe(false);
      expect(counter.value).toBe(7);
      log.commit(2);
      await runtime.clock.sleep(0);
      expect(beyond.value).toBe(8);
    }));

  test("kill rejects all waiters, also when the log stops by itself", async () => {
    for (const kill of ["rsm", "log"] as const) {
      await byHand(async ({ runtime, log, rsm }) => {
        const submit = track(rsm.submit("inc"));
        (kill === "rsm" ? rsm : log).kill();
        await runtime.clock.sleep(0);
        expect(submit.error).toMatchObject({ code: "STOPPED", maybeApplied: true });
        await expect(rsm.submit("inc")).rejects.toBeInstanceOf(NotLeaderError);
      });
    }
  });
});

describe("rsm: snapshots", () => {
  test("the log is compacted at the limit, and not again until it has grown", () =>
    byHand(async ({ runtime, log, rsm }) => {
      for (let i = 1; i <= 100; i++) {
        void rsm.submit("inc");
        log.bytes += 10;
        log.commit(i);
        await runtime.clock.sleep(0);
        expect(log.bytes).toBeLessThanOrEqual(100);
      }
      expect(log.snapshots.length).toBeGreaterThanOrEqual(9);
      expect(log.snapshots.length).toBeLessThanOrEqual(15);
      const { index, snapshot } = log.snapshots.at(-1)!;
      expect(decode(splitChunks([snapshot])[0]!)).toBe(index);
    }, 100));

  test("an unapplied tail does not cause a snapshot for each entry", () =>
    byHand(async ({ runtime, log, rsm }) => {
      // A thousand entries are in the log before the first is applied: whatever is snapshotted, most of it stays.
      log.snapshot = (index, [snapshot]) => {
        log.snapshots.push({ index, snapshot: snapshot! });
        log.bytes = 10_000 - index;
      };
      for (let i = 1; i <= 1000; i++) void rsm.submit("inc");
      log.bytes = 10_000;
      for (let i = 1; i <= 1000; i++) log.commit(i);
      await runtime.clock.sleep(0);
      expect(rsm.lastApplied).toBe(1000);
      expect(log.snapshots.length).toBeLessThan(3);
    }, 100));

  test("maxRaftState -1 disables snapshots", () =>
    byHand(async ({ runtime, log, rsm }) => {
      log.bytes = 1e9;
      void rsm.submit("inc");
      log.commit(1);
      await runtime.clock.sleep(0);
      expect(log.snapshots).toEqual([]);
    }));

  test("maxRaftState must be a size or -1", async () => {
    for (const maxRaftState of [0, -2, NaN]) {
      await expect(byHand(async () => {}, maxRaftState)).rejects.toBeInstanceOf(InvalidArgumentError);
    }
  });
});

describe("rsm: reads", () => {
  test("a read waits for the barrier and leaves no entry", () =>
    byHand(async ({ log, counter, rsm }) => {
      expect(await rsm.read(() => counter.value)).toBe(0);
      expect(log.entries).toEqual([]);
      log.become(false);
      await expect(rsm.read(() => counter.value)).rejects.toBeInstanceOf(NotLeaderError);
    }));
});

describe("rsm: backpressure", () => {
  test("beyond maxPendingBytes submit refuses and proposes nothing, until entries are applied", () =>
    forSeeds(1, async (runtime) => {
      const log = new FakeLog();
      log.bytesOfEntry = 10;
      const rsm = rsmOn(log, new Counter(), { runtime, maxPendingBytes: 25 });
      for (let i = 0; i < 3; i++) void rsm.submit("inc");
      await expect(rsm.submit("inc")).rejects.toMatchObject({ code: "OVERLOADED", maybeApplied: false });
      expect(log.entries).toHaveLength(3);
      log.commit(1);
      await runtime.clock.sleep(0);
      const next = rsm.submit("inc");
      log.become(false);
      await expect(rsm.submit("inc")).rejects.toBeInstanceOf(NotLeaderError);
      for (const index of [2, 3, 4]) log.commit(index);
      expect(await next).toBe(4);
    }));

  test("drained wakes only as many waiters as fit, and all of them after a loss of leadership", () =>
    forSeeds(1, async (runtime) => {
      const log = new FakeLog();
      log.bytesOfEntry = 10;
      const rsm = rsmOn(log, new Counter(), { runtime, maxPendingBytes: 25 });
      for (let i = 0; i < 3; i++) void rsm.submit("inc");
      let told = 0;
      const waiting = Array.from({ length: 100 }, async () => {
        await rsm.drained();
        told++;
        return rsm.submit("inc");
      });
      const outcomes = Promise.allSettled(waiting);
      log.commit(1);
      await runtime.clock.sleep(0);
      expect(told).toBe(1);
      for (const index of [2, 3, 4]) log.commit(index);
      await runtime.clock.sleep(0);
      expect(told).toBe(4);
      expect(log.entries).toHaveLength(7);
      log.become(false);
      await runtime.clock.sleep(0);
      expect(told).toBe(100);
      rsm.kill();
      expect((await outcomes).filter(({ status }) => status === "rejected")).toHaveLength(99);
    }));
});

describe("rsm: a state machine that fails stops its server", () => {
  test("a failed apply is not retried, stops later entries and rejects every waiter", async () => {
    await forSeeds(1, async (runtime) => {
      const log = new FakeLog();
      const counter = new Counter();
      const failures: Error[] = [];
      const onFailure = (error: Error): void => void failures.push(error);
      const rsm = rsmOn(log, counter, { runtime, onFailure });
      const submits = (["inc", "dec", "inc"] as const).map((command) => track(rsm.submit(command)));
      for (let i = 1; i <= 3; i++) log.commit(i);
      await runtime.clock.sleep(0);
      expect(counter.value).toBe(1);
      expect(rsm.lastApplied).toBe(1);
      expect(log.killed).toBe(true);
      expect(submits[0]?.value).toBe(1);
      for (const submit of submits.slice(1)) expect(submit.error).toBeInstanceOf(StateMachineError);
      expect(failures).toHaveLength(1);
      expect(failures[0]).toMatchObject({ code: "STATE_MACHINE", cause: { message: "a dec was executed" } });
      await expect(rsm.submit("inc")).rejects.toBe(failures[0]);
      await expect(rsm.read(() => 1)).rejects.toBe(failures[0]);
    });
  });

  test("a failed restore, of an installed or a stored snapshot", async () => {
    await forSeeds(1, async (runtime) => {
      const log = new FakeLog();
      const failures: Error[] = [];
      const onFailure = (error: Error): void => void failures.push(error);
      const options = { runtime, onFailure };
      const rsm = rsmOn(log, new Counter(), options);
      log.deliver({ type: "snapshot", index: 5, term: 1, snapshot: new Uint8Array([0xc1]) });
      await runtime.clock.sleep(0);
      expect(failures).toHaveLength(1);
      expect(failures[0]).toBeInstanceOf(StateMachineError);
      expect(rsm.lastApplied).toBe(0);
      expect(log.killed).toBe(true);

      const second = new FakeLog();
      const start = (): unknown => rsmOn(second, new Counter(), { ...options, snapshot: new Uint8Array([0xc1]) });
      expect(start).toThrow(StateMachineError);
    });
  });
});
