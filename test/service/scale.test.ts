// @module-tag slow

import { describe, expect, test } from "vitest";

import { Persister } from "../../index.js";
import { SnapshotBlob, MICROTASK, type Clock, type Runtime } from "../../runtime/index.js";
import { MAX_BATCHERS } from "../../service/client/batcher-pool.js";
import { REDIRECT_SLICE } from "../../service/client/failover.js";
import type { Entry, Reply, StateMachine } from "../../service/internal.js";
import {
  Client,
  EntryKind,
  joinChunks,
  BatcherPool,
  Rsm,
  Sessions,
  SnapshotChunks,
  Status,
} from "../../service/internal.js";
import { LruMap, Linked } from "../../service/server/sessions/lru-map.js";
import { QueryHandler } from "../../service/server/queries.js";
import { SLICE_WORK } from "../../runtime/scheduling/work.js";
import { SessionQueue, WAKE_SLICE } from "../../service/server/sessions/session-queue.js";
import { simulate } from "../../sim/index.js";
import { SEED } from "../harness/runner/depth.js";
import { clerkStory } from "../harness/sim/clerk-story.js";
import { track } from "../harness/waiting.js";

const never = (): Promise<never> => new Promise(() => {});

/** Counts work by tick of the event loop. Each timer of its clock begins a new tick. */
class Ticks {
  readonly runtime: Runtime;
  most = 0;
  timers = 0;
  #work = 0;

  constructor({ clock, random }: Runtime) {
    const setTimeout: Clock["setTimeout"] = (fn, ms) =>
      clock.setTimeout(() => {
        this.#work = 0;
        this.timers++;
        fn();
      }, ms);
    const sleep = (ms: number): Promise<void> => new Promise((resolve) => void setTimeout(resolve, ms));
    const clearTimeout: Clock["clearTimeout"] = (timer) => clock.clearTimeout(timer);
    this.runtime = { random, clock: { now: () => clock.now(), setTimeout, clearTimeout, sleep } };
  }

  count(work = 1): void {
    this.most = Math.max(this.most, (this.#work += work));
  }
}

const story = (tell: (ticks: Ticks) => Promise<void>) =>
  simulate({ seed: SEED }, (runtime) => tell(new Ticks(runtime)));

function machineOf<Q, A>(query: (query: Q) => A | Promise<A>): StateMachine<never, unknown, Q, A> {
  return { apply: () => null, query, snapshot: () => [], restore: () => {} };
}

type Leader<A> = ConstructorParameters<typeof QueryHandler<string, A>>[0];

describe("a leader's queries", () => {
  const VALUES = 1000;
  const page = new Array<number>(VALUES).fill(0);
  const leaderOf = <A>(runtime: Runtime, query: () => A | Promise<A>): Leader<A> => ({
    host: { answer: query, isHistorical: () => false, isUrgent: (asked: string) => asked === "urgent" },
    id: 0,
    runtime,
    isReady: () => true,
    isReadable: () => true,
    whenReadable: (reply) => reply(),
    authorize: (): Reply | null => null,
  });
  const barrier = { pass: () => MICROTASK.then(() => null) };
  const batch = (count: number): string[] => new Array<string>(count).fill("list");

  test.each([
    [1, 1000],
    [1000, 1],
  ])("are answered in slices: %i requests of %i", (requests, size) =>
    story(async (ticks) => {
      const handler = new QueryHandler(
        leaderOf(ticks.runtime, () => (ticks.count(VALUES), page)),
        barrier,
      );
      const askAll = async (): Promise<void> => {
        for (let left = size; left > 0;) {
          left -= (
            (
              await handler.handle({
                kind: "read",
                calls: batch(left),
                isLongPoll: false,
                caller: undefined,
              })
            )[2] as []
          ).length;
        }
      };
      await Promise.all(Array.from({ length: requests }, askAll));
      expect(ticks.most).toBeLessThan(2 * SLICE_WORK + VALUES);
    }),
  );

  test("let an urgent one overtake, and check the permissions of those that have waited", () =>
    story(async ({ runtime }) => {
      const leader = leaderOf(runtime, () => page);
      const handler = new QueryHandler(leader, barrier);
      const replies = Array.from({ length: 20 }, () =>
        handler.handle({ kind: "read", calls: batch(100), isLongPoll: false, caller: undefined }),
      );
      const states = replies.map(track);
      await handler.handle({ kind: "read", calls: ["urgent"], isLongPoll: false, caller: undefined });
      expect(states.filter(({ settled }) => settled).length).toBeLessThan(4);
      leader.authorize = () => [Status.denied, 0, []];
      expect((await Promise.all(replies)).at(-1)?.[0]).toBe(Status.denied);
    }));

  test("that one write wakes are answered in slices", () =>
    story(async (ticks) => {
      let wake: (answer: number[]) => void = () => {};
      const woken = new Promise<number[]>((resolve) => (wake = resolve));
      const handler = new QueryHandler(
        leaderOf(ticks.runtime, () => woken),
        barrier,
      );
      const poll = () =>
        handler
          .handle({ kind: "read", calls: ["wait"], isLongPoll: true, caller: undefined })
          .then(() => ticks.count(VALUES));
      const polls = Array.from({ length: 500 }, poll);
      await ticks.runtime.clock.sleep(10);
      wake(page);
      await Promise.all(polls);
      expect(ticks.most).toBeLessThan(SLICE_WORK + VALUES);
    }));

  test("are refused beyond the caller's long poll budget", () =>
    story(async ({ runtime }) => {
      const handler = new QueryHandler(leaderOf(runtime, never), barrier);
      const reply = track(
        handler.handle({
          kind: "read",
          calls: ["wait"],
          isLongPoll: true,
          caller: { role: "client", name: "", canLongPoll: () => false },
        }),
      );
      await runtime.clock.sleep(1);
      expect(reply.value).toEqual([Status.retry, 0]);
    }));
});

describe("sessions", () => {
  test("waiting clients share one timer, and are woken in order and in slices", () =>
    story(async (ticks) => {
      const queue = new SessionQueue(ticks.runtime.clock);
      const order: number[] = [];
      const wait = (_: unknown, i: number) => queue.wait(false).then(() => (ticks.count(), order.push(i)));
      const waits = Array.from({ length: 5000 }, wait);
      await ticks.runtime.clock.sleep(1010);
      expect(ticks.timers).toBe(5);
      queue.wakeAll();
      await Promise.all(waits);
      expect(ticks.most).toBe(WAKE_SLICE);
      expect(order).toEqual([...waits.keys()]);
    }));

  test("that become idle together go to the waiting clients one after the other, without a pause", () =>
    clerkStory(1, { size: 1, maxSessions: 40, sessionIdleMs: 3000 }, async ({ cluster, runtime }) => {
      const { handlers } = cluster.node(await cluster.leader()).service;
      const register = async (i: number): Promise<unknown> => handlers.get("Register")!([`${i}`.padEnd(22)]);
      for (let i = 0; i < 40; i++) await register(i);
      const all = track(Promise.all(Array.from({ length: 40 }, (_, i) => register(40 + i))));
      await runtime.clock.sleep(4000);
      expect(all.settled).toBe(true);
    }));

  test("a sweep visits each value once for each use, oldest first, and spares the newest", () => {
    const list = new LruMap<Linked & { id: number }>();
    for (const id of [0, 1, 2, 3, 4]) list.add(id, Object.assign(new Linked(), { id }));
    const sweep = (count: number) => Array.from({ length: count }, () => list.sweep()?.id);
    expect(sweep(3)).toEqual([0, 1, 2]);
    list.touch(list.get(2)!);
    list.delete(1);
    expect(sweep(3)).toEqual([3, 4, undefined]);
    list.touch(list.get(0)!);
    expect(sweep(2)).toEqual([2, undefined]);
  });

  test("a snapshot has small chunks however many results are cached, and restores them all", () => {
    const machine: StateMachine<number, number> = { ...machineOf(() => null), apply: () => 1 };
    const sessions = new Sessions(machine);
    let index = 0;
    const apply = (entry: Entry<number>) => sessions.apply(entry, { index: ++index, term: 1 });
    apply([EntryKind.rules, 1]);
    for (let i = 0; i < 200; i++) {
      const [id] = apply([EntryKind.open, "token", 1000]) as [number];
      apply([EntryKind.batch, id, null, 1, new Array<number>(1000).fill(0)]);
    }
    const parts = [...sessions.snapshot()];
    expect(Math.max(...parts.map(({ length }) => length))).toBeLessThan(50_000);
    const restored = new Sessions(machine);
    void restored.restore(new SnapshotChunks(new SnapshotBlob(joinChunks(parts))));
    expect(joinChunks(restored.snapshot()).map(String)).toEqual(joinChunks(parts).map(String));
  });
});

test("a deposed leader rejects its waiting entries in slices", () =>
  story(async (ticks) => {
    let term = 1;
    let index = 0;
    let onStateChange = (): void => {};
    const log = {
      applyCh: { [Symbol.asyncIterator]: () => ({ next: never }) },
      onStateChange: (listener: () => void) => (onStateChange = listener),
      getState: () => ({ term, isLeader: term === 1 }),
      start: () => ({ index: ++index, term, isLeader: true }),
      stateSize: () => 0,
    };
    const options = { servers: [], me: 0, persister: new Persister(), maxRaftState: -1, runtime: ticks.runtime };
    const rsm = new Rsm(new Sessions(machineOf(never)), { ...options, engine: () => log as never });
    const entries = Array.from({ length: 3000 }, () => rsm.submit([EntryKind.pass]).catch(() => ticks.count()));
    term++;
    onStateChange();
    await Promise.all(entries);
    expect(ticks.most).toBe(512);
  }));

describe("a client", () => {
  test("with 100,000 queued reads has few requests in flight, and sends an urgent query at once", () =>
    story(async ({ runtime }) => {
      let requests = 0;
      const call = <R>(_: string, args: unknown): Promise<R> => {
        requests++;
        return (args as string[][])[0]?.[0] === "urgent" ? Promise.resolve([Status.ok, 0, [1]] as R) : never();
      };
      const options = { name: "Busy", servers: [{ call }], runtime, sizeOf: () => 32 };
      const client = new Client<never, never, string>(options, { pool: new BatcherPool(options, 8) });
      for (let i = 0; i < 100_000; i++) void client.query("read");
      await runtime.clock.sleep(1);
      expect(requests).toBe(MAX_BATCHERS);
      expect(await client.query("urgent", { isUrgent: true, timeoutMs: 1 })).toBe(1);
    }));

  test("moves its long polls to a new leader in slices", () =>
    story(async (ticks) => {
      const { runtime } = ticks;
      const call = async <R>(method: string): Promise<R> => {
        if (method.endsWith("EndSession")) return [Status.expired, 1] as R;
        ticks.count();
        return [Status.ok, 1, [1]] as R;
      };
      const client = new Client<never, never, string>({ name: "Moved", servers: [{ call: never }, { call }], runtime });
      await Promise.all(Array.from({ length: 1000 }, () => client.query("wait", { longPoll: true, timeoutMs: 1500 })));
      expect(ticks.most).toBeLessThanOrEqual(REDIRECT_SLICE);
    }));

  test("retries few of its long polls while there is no leader, and all of them soon after there is one", () =>
    story(async ({ runtime }) => {
      let calls = 0;
      let hasLeader = false;
      const servers = [0, 1, 2].map((id) => ({
        async call<R>(method: string): Promise<R> {
          calls++;
          await runtime.clock.sleep(1);
          if (!hasLeader || id !== 2) return [Status.notLeader, id, hasLeader ? 2 : null] as R;
          return (method.endsWith("EndSession") ? [Status.expired, id] : [Status.ok, id, [1]]) as R;
        },
      }));
      const client = new Client<never, never, string>({ name: "Electing", servers, runtime });
      const all = track(Promise.all(Array.from({ length: 1000 }, () => client.query("wait", { longPoll: true }))));
      await runtime.clock.sleep(1000);
      expect(calls).toBeLessThan(1500);
      hasLeader = true;
      await runtime.clock.sleep(350);
      expect(all.settled).toBe(true);
    }));
});
