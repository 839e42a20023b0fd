// @module-tag quick

import { describe, expect, test } from "vitest";

import { type Clerk, type KVServer, makeClerk, startKVServer, type Waiting } from "../../../kvraft/internal.js";
import { type ClientEnd, makeService, RemoteError, Server } from "../../../labrpc/index.js";
import {
  AbortError,
  type Clock,
  encode,
  EncodeError,
  InvalidArgumentError,
  TimeoutError,
  type TimerHandle,
} from "../../../runtime/index.js";
import { type Reply, Status } from "../../../service/internal.js";
import { simulate } from "../../../sim/index.js";
import { ServiceCluster } from "../../../tools/labs/clusters/service-cluster.js";
import { SEED } from "../../harness/runner/depth.js";
import { clerkStory } from "../../harness/sim/clerk-story.js";
import { forSeeds } from "../../harness/sim/seeds.js";
import { Tap } from "../../harness/sim/tapped-end.js";
import { eventually, track } from "../../harness/waiting.js";
import { expectWarnings } from "../../harness/warnings.js";

const others = (cluster: ServiceCluster<KVServer>, i: number): number[] =>
  cluster.nodes.map((_, j) => j).filter((j) => j !== i);

describe("clerk: operations", () => {
  test("reads through the log give the same results", () =>
    clerkStory(3, { readMode: "log" }, async ({ clerk }) => {
      expect(await clerk.get("x")).toBe("");
      await clerk.put("x", "a");
      expect(await Promise.all([clerk.get("x"), clerk.read("x")])).toEqual(["a", { value: "a", version: 1 }]);
    }));

  test("without a timeout it keeps retrying, and reports the reason after three seconds", () =>
    simulate({ seed: SEED }, async (runtime) => {
      const waiting: Waiting[] = [];
      const answers: (Reply | null)[] = [null, [Status.notLeader, 1, null]];
      const ends = answers.map((reply): ClientEnd => ({ call: () => Promise.resolve(reply as never) }));
      const clerk = makeClerk(ends, { runtime, onWaiting: (each) => void waiting.push(each) });
      const late = clerk.get("x", { timeoutMs: 20_000 });
      await runtime.clock.sleep(2999);
      expect(waiting).toEqual([]);
      await expect(late).rejects.toMatchObject({ code: "TIMEOUT", lastReplies: [{ server: "server 0" }, {}] });
      const reason = "server 0: gave no answer; server 1: knows no leader";
      expect(waiting).toMatchObject([{ waitedMs: 3000, reason }]);
    }));

  test("leaves no timer behind: the process of a closed clerk can end", () =>
    clerkStory(3, {}, async ({ cluster, runtime }) => {
      const timers = new Set<TimerHandle>();
      const { clock: inner } = runtime;
      const clock: Clock = {
        now: () => inner.now(),
        sleep: (ms, signal) => inner.sleep(ms, signal),
        setTimeout: (fn, ms) => {
          const timer = inner.setTimeout(() => {
            timers.delete(timer);
            fn();
          }, ms);
          timers.add(timer);
          return timer;
        },
        clearTimeout: (timer) => {
          timers.delete(timer);
          inner.clearTimeout(timer);
        },
      };
      const clerk = makeClerk(cluster.clientEnds(), { runtime: { ...runtime, clock }, onWaiting: () => {} });
      await Promise.all([clerk.put("x", "a"), clerk.get("x")]);
      expect(timers.size).toBeGreaterThan(0);
      await clerk.close();
      expect(timers.size).toBe(0);
    }));

  test("refuses wrong arguments and sends nothing for them", () =>
    clerkStory(1, {}, async ({ clerk, tap }) => {
      const bad = clerk as unknown as Record<string, (...args: unknown[]) => Promise<unknown>>;
      const calls = [
        () => bad["get"]!(1),
        () => bad["get"]!(undefined),
        () => bad["put"]!("x", null),
        () => bad["append"]!("x"),
        () => bad["put"]!("x", "\ud800"),
        () => bad["get"]!("\udc00x"),
        () => bad["putIf"]!("x", "a", -1),
        () => bad["putIf"]!("x", "a", 1.5),
        () => bad["putIf"]!("x", "a"),
        () => clerk.get("x", { timeoutMs: NaN }),
        () => clerk.get("x", { timeoutMs: -1 }),
      ];
      for (const call of calls) await expect(call(), String(call)).rejects.toBeInstanceOf(InvalidArgumentError);
      expect(tap.calls).toEqual([]);
      expect(await clerk.get("x")).toBe("");
    }));

  test("needs at least one server", () =>
    forSeeds(1, async (runtime) => {
      expect(() => makeClerk([], { runtime })).toThrow(InvalidArgumentError);
    }));

  test("a programming error is not retried", () =>
    forSeeds(1, async (runtime) => {
      expectWarnings('has no service "KVServer"');
      const cluster = new ServiceCluster<KVServer>(runtime, 1, (context) =>
        startKVServer({ ...context, maxRaftState: -1, runtime }),
      );
      const wrong = new Server();
      wrong.addService(makeService("Other", {}));
      cluster.network.addServer("server-0", wrong);
      const tap = new Tap(cluster.clientEnds());
      const clerk = makeClerk(tap.ends, { runtime });
      const error = await clerk.get("x").catch((reason: unknown) => reason);
      expect(error).toBeInstanceOf(RemoteError);
      expect(error).toMatchObject({ code: "UNKNOWN_SERVICE" });
      expect(tap.calls).toHaveLength(1);
      await expect(clerk.put("x", "a")).rejects.toBeInstanceOf(RemoteError);
    }));

  test("every error of a write says whether it may have happened", () =>
    forSeeds(1, async (runtime) => {
      const failing = (error: Error): Clerk => {
        const call: ClientEnd["call"] = async () => {
          throw error;
        };
        return makeClerk([{ call }], { runtime });
      };
      const failed = new RemoteError("HANDLER_FAILED", "the disk is gone");
      await expect(failing(new EncodeError("too large")).put("x", "a")).rejects.toMatchObject({ maybeApplied: false });
      const opened: ClientEnd = {
        call: async <R>(method: string) => {
          if (method.endsWith("Register")) return [0, 0, [1, 1000]] as R;
          throw failed;
        },
      };
      await expect(makeClerk([opened], { runtime }).put("x", "a")).rejects.toMatchObject({ maybeApplied: true });
      await expect(failing(failed).put("x", "a", { timeoutMs: -1 })).rejects.toMatchObject({ maybeApplied: false });
    }));
});

describe("clerk: timeouts and cancellation", () => {
  test("an aborted signal or a zero timeout sends nothing", () =>
    clerkStory(1, {}, async ({ runtime, clerk, tap }) => {
      const abort = await clerk.put("x", "a", { signal: AbortSignal.abort("gone") }).catch((error: unknown) => error);
      expect(abort).toBeInstanceOf(AbortError);
      expect(abort).toMatchObject({ code: "ABORTED", maybeApplied: false, cause: "gone" });
      const timeout = await clerk.put("x", "a", { timeoutMs: 0 }).catch((error: unknown) => error);
      expect(timeout).toBeInstanceOf(TimeoutError);
      expect(timeout).toMatchObject({ code: "TIMEOUT", maybeApplied: false });
      await runtime.clock.sleep(1000);
      expect(tap.calls).toEqual([]);
    }));

  test("no server is up: the deadline holds, and then nothing more is sent", () =>
    clerkStory(5, {}, async ({ runtime, cluster, clerk, tap }) => {
      await clerk.put("x", "a");
      cluster.shutdownAll();
      const before = runtime.clock.now();
      await expect(clerk.put("x", "b", { timeoutMs: 1500 })).rejects.toMatchObject({
        code: "TIMEOUT",
        maybeApplied: true,
      });
      expect(runtime.clock.now() - before).toBeCloseTo(1500);
      const sent = tap.calls.length;
      await runtime.clock.sleep(60_000);
      expect(tap.calls.length).toBe(sent);
    }));

  test("a read has no effect that could be in doubt", () =>
    clerkStory(3, {}, async ({ cluster, clerk }) => {
      cluster.shutdownAll();
      await expect(clerk.get("x", { timeoutMs: 1500 })).rejects.toMatchObject({ code: "TIMEOUT", maybeApplied: false });
    }));

  test("a write that every server refused may still be applied, because a duplicate can reach a later leader", () =>
    clerkStory(5, {}, async ({ runtime, cluster, clerk, tap }) => {
      await clerk.put("x", "a");
      cluster.partition([0], [1], [2]);
      await runtime.clock.sleep(5000);
      await expect(clerk.put("x", "b", { timeoutMs: 2000 })).rejects.toMatchObject({ maybeApplied: true });
      const copy = tap.calls.findLast(({ args }) => JSON.stringify(args).includes('"b"'))!;
      cluster.heal();
      const leader = await cluster.leader();
      await cluster.clientEnds()[leader]!.call(copy.method, copy.args);
      expect(await clerk.get("x")).toBe("b");
    }));

  test("a write that waits behind another one was not sent", () =>
    clerkStory(5, {}, async ({ runtime, cluster, clerk, tap }) => {
      await clerk.put("x", "a");
      // A majority could elect a leader and finish the first write in time.
      cluster.partition([0], [1], [2]);
      const first = track(clerk.put("x", "b", { timeoutMs: 600 }));
      await runtime.clock.sleep(10);
      await expect(clerk.put("x", "c", { timeoutMs: 300 })).rejects.toMatchObject({
        code: "TIMEOUT",
        maybeApplied: false,
      });
      await eventually(runtime, () => first.settled);
      expect(first.error).toMatchObject({ code: "TIMEOUT", maybeApplied: true });
      expect(tap.requests.flat()).not.toContainEqual([1, "x", "c"]);
    }));

  test("an abort ends the call at once, with the signal's reason", () =>
    clerkStory(5, {}, async ({ runtime, cluster, clerk, tap }) => {
      cluster.shutdownAll();
      const controller = new AbortController();
      const reason = new Error("the user went home");
      const put = track(clerk.put("x", "a", { signal: controller.signal }));
      await runtime.clock.sleep(2345);
      expect(put.settled).toBe(false);
      controller.abort(reason);
      await runtime.clock.sleep(0);
      expect(put.error).toBeInstanceOf(AbortError);
      expect((put.error as AbortError).cause).toBe(reason);
      const sent = tap.calls.length;
      await runtime.clock.sleep(10_000);
      expect(tap.calls.length).toBe(sent);
    }));

  test("a cancelled call is left out of later attempts, and the other calls are not", () =>
    clerkStory(5, {}, async ({ runtime, clerk, tap }) => {
      await clerk.put("x", "0");
      const controller = new AbortController();
      tap.onCall = () => Promise.resolve(null);
      const first = clerk.append("x", "1");
      const doomed = track(clerk.append("x", "2", { signal: controller.signal }));
      const read = clerk.get("y", { signal: controller.signal });
      const last = clerk.append("x", "3");
      await runtime.clock.sleep(50);
      controller.abort();
      await expect(read).rejects.toMatchObject({ maybeApplied: false });
      tap.calls.length = 0;
      tap.onCall = () => undefined;
      await Promise.all([first, last]);
      expect(doomed.error).toMatchObject({ code: "ABORTED", maybeApplied: true });
      for (const slots of tap.requests) expect(slots).toEqual([[2, "x", "1"], null, [2, "x", "3"]]);
      expect(await clerk.get("x")).toBe("013");
    }));

  test("a timeout that does not fire changes nothing and leaks nothing", () =>
    clerkStory(1, {}, async ({ clerk }) => {
      const { signal } = new AbortController();
      let listeners = 0;
      const add = signal.addEventListener.bind(signal);
      const remove = signal.removeEventListener.bind(signal);
      signal.addEventListener = (...args: Parameters<typeof add>) => (listeners++, add(...args));
      signal.removeEventListener = (...args: Parameters<typeof remove>) => (listeners--, remove(...args));
      await clerk.put("x", "a", { signal, timeoutMs: 10_000 });
      expect(await clerk.get("x", { signal, timeoutMs: Infinity })).toBe("a");
      expect(listeners).toBe(0);
    }));
});

describe("clerk: many calls at once", () => {
  test("are batched up to 1024 calls and 64 Ki of text; a larger call is sent alone", { tags: "slow" }, () =>
    clerkStory(1, {}, async ({ clerk, tap }) => {
      await Promise.all(Array.from({ length: 2100 }, (_, i) => clerk.put(`k${i}`, "v")));
      expect(tap.requests.map((slots) => slots.length)).toEqual([1024, 1024, 52]);
      tap.calls.length = 0;
      const sizes = [10, 40_000, 20_000, 10_000, 200_000, 10, 10];
      await Promise.all(sizes.map((size, i) => clerk.put(`k${i}`, "v".repeat(size))));
      expect(tap.requests.map((slots) => slots.length)).toEqual([3, 1, 1, 2]);
    }),
  );

  test("calls made while a request is in flight go into the next batch", () =>
    clerkStory(1, {}, async ({ clerk, tap }) => {
      await clerk.put("x", "a");
      tap.calls.length = 0;
      const rest: Promise<unknown>[] = [];
      tap.onCall = () => {
        tap.onCall = () => undefined;
        rest.push(clerk.append("x", "c"), clerk.append("x", "d"), clerk.get("x"));
        return undefined;
      };
      await clerk.append("x", "b");
      expect((await Promise.all(rest))[2]).toBe("abcd");
      expect(tap.requests.map((slots) => slots.length)).toEqual([1, 2]);
    }));

  test("a read waits for the client's earlier writes of that key, and for no others", () =>
    clerkStory(3, {}, async ({ runtime, clerk, tap }) => {
      await clerk.put("x", "a");
      tap.onCall = ({ method }) => (method === "KVServer.Request" ? new Promise(() => {}) : undefined);
      const append = track(clerk.append("x", "b"));
      const same = track(clerk.get("x"));
      const other = track(clerk.get("y"));
      const later = track(clerk.put("y", "c"));
      await runtime.clock.sleep(500);
      expect([append, same, other, later].map(({ settled }) => settled)).toEqual([false, false, true, false]);
      tap.onCall = () => undefined;
      await eventually(runtime, () => same.settled && later.settled);
      expect(same.value).toBe("ab");
    }));

  test("take effect in the order in which they were made, in few requests", { tags: "slow" }, () =>
    clerkStory(5, {}, async ({ clerk, tap }) => {
      const calls: Promise<unknown>[] = [];
      for (let i = 0; i < 500; i++) calls.push(i % 5 === 4 ? clerk.get("x") : clerk.append("x", `${i},`));
      const results = await Promise.all(calls);
      const wanted = Array.from({ length: 500 }, (_, i) => i);
      for (let i = 4; i < 500; i += 5) {
        const before = wanted.slice(0, i).filter((n) => n % 5 !== 4);
        expect(results[i]).toBe(before.map((n) => `${n},`).join(""));
      }
      // A write after a read of the same key waits for it.
      expect(tap.requests.length).toBeLessThan(110);
    }),
  );

  test("keep their order over a lossy network", { tags: "slow" }, () =>
    clerkStory(10, { maxRaftState: 1000 }, async ({ clerk, cluster, runtime }) => {
      cluster.network.reliable(false);
      const writer = makeClerk(cluster.clientEnds(), { runtime });
      const reads: Promise<string>[] = [];
      let expected = "";
      const values: string[] = [];
      for (let i = 0; i < 100; i++) {
        void writer.append("x", `${i},`);
        void clerk.append("y", "noise");
        expected += `${i},`;
        if (i % 7 === 0) {
          reads.push(writer.get("x"));
          values.push(expected);
        }
      }
      expect(await Promise.all(reads)).toEqual(values);
      expect(await writer.get("x")).toBe(expected);
    }),
  );
});

describe("clerk: finding the leader", () => {
  test("learns which end leads where, and follows hints through shuffled ends", { tags: "slow" }, () =>
    clerkStory(10, { size: 5, order: [3, 0, 4, 2, 1] }, async ({ cluster, clerk, tap }) => {
      const leader = await cluster.leader();
      await clerk.put("x", "a");
      // This takes at most one round: the clerk cannot follow a hint to a server that it has not identified yet.
      expect(tap.calls.length).toBeLessThanOrEqual(7);
      for (let i = 1; i <= 3; i++) {
        const next = (leader + i) % 5;
        await cluster.node((leader + i - 1) % 5).raft.transferLeadership(next);
        await clerk.put("x", String(i));
        tap.calls.length = 0;
        await clerk.get("x");
        expect(tap.calls).toHaveLength(1);
        expect([3, 0, 4, 2, 1][tap.calls[0]!.end]).toBe(next);
      }
    }),
  );

  test("hints that lead in a circle neither hold it up nor hide the leader", () =>
    forSeeds(3, async (runtime) => {
      // Ends 0 and 1 name each other; end 2 leads.
      const asked: number[] = [];
      const ends = [0, 1, 2].map((me) => ({
        call: <Reply>(): Promise<Reply | null> => {
          asked.push(me);
          return Promise.resolve((me === 2 ? [0, 2, [encode(["a", 1])]] : [1, me, 1 - me]) as Reply);
        },
      }));
      const clerk = makeClerk(ends, { runtime });
      expect(await clerk.get("x")).toBe("a");
      expect(asked).toEqual([0, 1, 2]);
    }));

  test("without a leader it backs off between rounds, up to 100 ms", () =>
    forSeeds(3, async (runtime) => {
      let asked = 0;
      const ends = [0, 1, 2].map((me) => ({
        call: <Reply>(): Promise<Reply | null> => {
          asked++;
          return Promise.resolve([1, me, null] as Reply);
        },
      }));
      const clerk = makeClerk(ends, { runtime });
      await expect(clerk.get("x", { timeoutMs: 10_000 })).rejects.toBeInstanceOf(TimeoutError);
      expect(asked).toBeGreaterThan(3 * 100);
      expect(asked).toBeLessThan(3 * 230);
    }));

  test("it leaves an unresponsive server after a second, and does not need the late reply", () =>
    forSeeds(3, async (runtime) => {
      const ends = [0, 1].map((me) => ({
        call: <Reply>(): Promise<Reply | null> =>
          me === 0 ? new Promise<never>(() => {}) : Promise.resolve([0, 1, [encode(["a", 1])]] as Reply),
      }));
      const clerk = makeClerk(ends, { runtime });
      expect(await clerk.get("x")).toBe("a");
      expect(runtime.clock.now()).toBe(1000);
    }));

  test("calls succeed on a network that is slower than the attempt timeout", () =>
    forSeeds(3, async (runtime) => {
      const end = {
        call: async <Reply>(): Promise<Reply | null> => {
          await runtime.clock.sleep(3000);
          return [0, 0, [encode(["a", 1])]] as Reply;
        },
      };
      const clerk = makeClerk([end], { runtime });
      expect(await clerk.get("x")).toBe("a");
      expect(runtime.clock.now()).toBeLessThan(10_000);
    }));
});

describe("clerk: partitions", () => {
  test("a Clerk that reaches both sides finds the majority by itself", () =>
    clerkStory(10, { size: 5 }, async ({ runtime, cluster, clerk }) => {
      await clerk.put("x", "a");
      const leader = await cluster.leader();
      const [a, b, c, d] = others(cluster, leader) as [number, number, number, number];
      cluster.partition([a, b, c], [d, leader]);
      const before = runtime.clock.now();
      await clerk.append("x", "b");
      expect(runtime.clock.now() - before).toBeLessThan(5000);
      expect(await clerk.get("x")).toBe("ab");
    }));
});
