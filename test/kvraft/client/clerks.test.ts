// @module-tag slow

import { describe, expect, test } from "vitest";

import { type Clerk, Clerks } from "../../../kvraft/internal.js";
import { RemoteError } from "../../../labrpc/index.js";
import { SESSION_IDLE_MS } from "../../../service/server/sessions/sessions.js";
import { clerkStory, type ClerkWorld } from "../../harness/sim/clerk-story.js";
import type { TappedCall } from "../../harness/sim/tapped-end.js";

interface Shared extends ClerkWorld {
  readonly clerks: Clerks;
  readonly make: (count: number) => Clerk[];
}

/** Creates clerks that share a pool of batchers. */
const sharedStory = (seeds: number, story: (world: Shared) => Promise<void>): Promise<void> =>
  clerkStory(seeds, {}, async (world) => {
    const clerks = new Clerks(world.tap.ends, { runtime: world.runtime });
    await story({ ...world, clerks, make: (count) => Array.from({ length: count }, () => clerks.make()) });
  });

describe("clients that share their connections", () => {
  test("concurrent calls of many clerks are batched in few sessions", () =>
    sharedStory(3, async ({ cluster, make, tap }) => {
      const clerks = make(200);
      for (let round = 0; round < 5; round++) {
        tap.calls.length = 0;
        await Promise.all(clerks.map((clerk, i) => clerk.append(`k${i}`, String(round))));
        const values = await Promise.all(clerks.map((clerk, i) => clerk.get(`k${i}`)));
        expect(new Set(values)).toEqual(new Set(["01234".slice(0, round + 1)]));
      }
      // One for the writes, and one for the reads.
      expect(tap.calls).toHaveLength(2);
      expect(cluster.node(await cluster.leader()).status().sessions).toBe(1);
    }));

  test("a call does not wait for the reply to another client's request", () =>
    sharedStory(1, async ({ cluster, make, runtime, tap }) => {
      await make(1)[0]?.get("k");
      cluster.isolate(await cluster.leader());
      tap.calls.length = 0;
      const calls: Promise<unknown>[] = [];
      for (const clerk of make(8)) {
        calls.push(clerk.put("k", "v"), clerk.get("other"));
        await runtime.clock.sleep(1);
        expect(tap.calls).toHaveLength(calls.length);
      }
      cluster.heal();
      await Promise.all(calls);
    }));

  test("an abandoned write is never applied after a later one of the same client", () =>
    sharedStory(3, async ({ cluster, make, runtime, tap }) => {
      const [first, ...others] = make(9) as [Clerk, ...Clerk[]];
      await Promise.all([first, ...others].map((clerk, i) => clerk.put(`k${i}`, "a")));
      const kept: TappedCall[] = [];
      tap.onCall = (call) => {
        if (call.method !== "KVServer.Request") return undefined;
        kept.push(call);
        return new Promise(() => {});
      };
      await expect(first.append("k0", "b", { timeoutMs: 50 })).rejects.toMatchObject({ maybeApplied: true });
      // Another client keeps this one's batcher busy, while other batchers are free.
      void others.at(-1)?.append("other", "x", { timeoutMs: 20_000 });
      await runtime.clock.sleep(5);
      // That client's request stays stuck, so it cannot supersede the abandoned write on the servers.
      tap.onCall = ({ args }) => (JSON.stringify(args).includes("other") ? new Promise(() => {}) : undefined);
      const later = first.append("k0", "c");
      await runtime.clock.sleep(3000);
      const ends = cluster.clientEnds();
      for (const { end, method, args } of kept) await ends[end]?.call(method, args);
      tap.onCall = () => undefined;
      await later;
      expect(await first.get("k0")).toBeOneOf(["ac", "abc"]);
    }));

  test("a large value delays no other client", () =>
    sharedStory(1, async ({ make, tap }) => {
      const clerks = make(20);
      await Promise.all(clerks.map((clerk, i) => clerk.put(`k${i}`, "v")));
      const large = "x".repeat(100_000);
      let release = (): void => {};
      const released = new Promise<void>((resolve) => (release = resolve));
      tap.onReply = async (reply, { args }) => {
        if (JSON.stringify(args).length > large.length) await released;
        return reply;
      };
      const writes = clerks.slice(0, 12).map((clerk, i) => clerk.put(`k${i}`, large, { timeoutMs: 900 }));
      await Promise.all(clerks.slice(12).map((clerk, i) => clerk.put(`k${i + 12}`, "w", { timeoutMs: 500 })));
      release();
      await Promise.all(writes);
    }));

  test("one that is closed leaves the others alone; closing all ends their sessions", () =>
    sharedStory(3, async ({ clerks, cluster, make, runtime }) => {
      const [one, other] = make(2) as [Clerk, Clerk];
      const last = one.put("k", "v");
      await one.close();
      await last;
      await expect(one.get("k")).rejects.toMatchObject({ code: "CLOSED" });
      expect(await other.get("k")).toBe("v");
      const open = other.put("k", "w");
      await clerks.close();
      await open;
      await expect(other.get("k")).rejects.toMatchObject({ code: "CLOSED" });
      const leader = cluster.node(await cluster.leader());
      expect(leader.status()).toMatchObject({ keys: 1, sessions: 0 });
      await runtime.clock.sleep(SESSION_IDLE_MS);
    }));

  test("each clerk's calls keep their order through lost replies and a failover", () =>
    sharedStory(20, async ({ cluster, make, runtime, tap }) => {
      const clerks = make(5);
      const lose = runtime.random.int(2, 9);
      tap.onReply = (reply) => (runtime.random.int(0, lose) === 0 ? null : reply);
      const wanted = Array.from({ length: 20 }, (_, i) => `${i},`).join("");
      const write = async (clerk: Clerk, i: number): Promise<void> => {
        const writes: Promise<void>[] = [];
        for (let n = 0; n < 20; n++) {
          writes.push(clerk.append(`k${i}`, `${n},`));
          await runtime.clock.sleep(runtime.random.int(0, 3));
        }
        await Promise.all(writes);
      };
      const all = Promise.all(clerks.map(write));
      await runtime.clock.sleep(30);
      cluster.shutdown(await cluster.leader());
      await all;
      expect(await Promise.all(clerks.map((clerk, i) => clerk.get(`k${i}`)))).toEqual(clerks.map(() => wanted));
    }));
});

describe("clients that share their connections, under faults", () => {
  test("closing ends all sessions, even if a watch was open or one client's close timed out", () =>
    sharedStory(3, async ({ clerks, cluster, make, runtime, tap }) => {
      const [one, other] = make(2) as [Clerk, Clerk];
      await Promise.all([one.put("a", "1"), other.put("b", "1")]);
      const changes = other.watch("")[Symbol.asyncIterator]();
      const next = changes.next().catch((error: { code: string }) => error.code);
      tap.onReply = async (reply) => {
        await runtime.clock.sleep(100);
        return reply;
      };
      const write = one.put("a", "2").catch((error: unknown) => error);
      await expect(one.close({ timeoutMs: 10 })).rejects.toMatchObject({ code: "TIMEOUT" });
      await clerks.close();
      expect(await write).toMatchObject({ code: "STOPPED", maybeApplied: true });
      await next;
      expect(cluster.node(await cluster.leader()).status()).toMatchObject({ keys: 2, sessions: 0 });
      expect(() => clerks.make()).toThrow("closed");
    }));

  test("a client that abandoned a write stops waiting for other clients once a later write has succeeded", () =>
    sharedStory(1, async ({ make, runtime, tap }) => {
      const [first, ...others] = make(9) as [Clerk, ...Clerk[]];
      await Promise.all([first, ...others].map((clerk, i) => clerk.put(`k${i}`, "a")));
      tap.onReply = (reply, { method }) => (method === "KVServer.Request" ? new Promise(() => {}) : reply);
      await expect(first.put("k0", "b", { timeoutMs: 50 })).rejects.toMatchObject({ maybeApplied: true });
      tap.onReply = (reply) => reply;
      await first.put("k0", "c");
      tap.onReply = async (reply, { args }) => {
        if (JSON.stringify(args).includes("slow")) await runtime.clock.sleep(700);
        return reply;
      };
      // The ninth shares a session with the first.
      const slow = others.at(-1)?.put("k8", "slow");
      await runtime.clock.sleep(1);
      const begun = runtime.clock.now();
      await first.put("k0", "d");
      expect(runtime.clock.now() - begun).toBeLessThan(100);
      await slow;
    }));

  test("small values are batched again after a burst of larger ones", () =>
    sharedStory(1, async ({ make, tap }) => {
      const clerks = make(100);
      await Promise.all(clerks.map((clerk, i) => clerk.put(`k${i}`, "x".repeat(9000))));
      for (let round = 0; round < 2; round++) {
        tap.calls.length = 0;
        await Promise.all(clerks.map((clerk, i) => clerk.put(`k${i}`, "v")));
      }
      expect(tap.requests.length).toBeLessThanOrEqual(8);
    }));

  test("an oversized result or an invalid query fails only its own call", () =>
    sharedStory(1, async ({ make, tap }) => {
      const clerks = make(40);
      await clerks[0]?.put("k", "old");
      tap.onCall = ({ method, args }) => {
        if (method !== "KVServer.Ask" || !JSON.stringify(args).includes("odd")) return undefined;
        return Promise.reject(new RemoteError("HANDLER_FAILED", "never heard of it"));
      };
      const answers = await Promise.allSettled(clerks.map((clerk, i) => clerk.get(i === 20 ? "odd" : "k")));
      const refused = answers.flatMap(({ status }, i) => (status === "rejected" ? [i] : []));
      expect(refused).toEqual([20]);
    }));

  test("without a leader, many clients send hardly more requests than a few", () =>
    sharedStory(3, async ({ make, runtime, tap }) => {
      const clerks = make(300);
      await Promise.all(clerks.map((clerk, i) => clerk.put(`k${i}`, "v")));
      tap.onCall = async ({ end }) => {
        await runtime.clock.sleep(1);
        return [1, end, null];
      };
      const size = 4000;
      const writes = clerks.map((clerk, i) => clerk.put(`k${i}`, "x".repeat(size)));
      await runtime.clock.sleep(100);
      tap.calls.length = 0;
      await runtime.clock.sleep(1000);
      // Each of a hundred batchers tries three servers, and backs off for about 75 ms.
      expect(tap.calls.length).toBeLessThan(7500);
      tap.onCall = () => undefined;
      await Promise.all(writes);
    }));
});

describe("clients that share their connections, with a backlog", () => {
  const VALUE = "v".repeat(256);
  /** The clients call in round-robin order, so each has joined a batcher before any backlog builds up. */
  const burst = (clerks: readonly Clerk[], each: number): Promise<unknown> =>
    Promise.all(Array.from({ length: each }, (_, n) => clerks.map((clerk, i) => clerk.put(`k${i}`, VALUE + n))).flat());

  test("a client stays in the session in which it gave up a write", () =>
    sharedStory(1, async ({ make, runtime, tap }) => {
      const [other, doubter] = make(2) as [Clerk, Clerk];
      await doubter.put("k", "a");
      tap.onCall = () => new Promise(() => {});
      await expect(doubter.append("k", "b", { timeoutMs: 50 })).rejects.toMatchObject({ maybeApplied: true });
      tap.onCall = () => undefined;
      await runtime.clock.sleep(1);
      tap.calls.length = 0;
      await burst([other, doubter], 50);
      expect(tap.calls.filter(({ method }) => method.endsWith("Register"))).toEqual([]);
    }));

  test.each([
    [1, 3],
    [4, 10],
    [100, 64],
  ])("%i writes of each take one round trip, in at most %i sessions", (each, sessions) =>
    sharedStory(1, async ({ cluster, make, runtime: { clock }, tap }) => {
      const clerks = make(64);
      await burst(clerks, each);
      tap.onReply = (reply) => clock.sleep(100).then(() => reply);
      const begun = clock.now();
      await burst(clerks, each);
      expect(clock.now() - begun).toBeLessThan(200);
      expect(cluster.node(await cluster.leader()).status().sessions).toBeLessThanOrEqual(sessions);
    }),
  );

  test("each clerk's writes keep their order, beside reads and through lost replies", () =>
    sharedStory(10, async ({ make, runtime: { clock, random }, tap }) => {
      tap.onReply = (reply) => (random.int(0, 4) === 0 ? null : clock.sleep(random.int(0, 20)).then(() => reply));
      const clerks = make(6);
      const calls: Promise<unknown>[] = [];
      let wanted = "";
      for (let n = 0; n < 40; n++) {
        const before = wanted;
        wanted += `${n},`;
        for (const [i, clerk] of clerks.entries()) {
          if (random.int(0, 9) === 0) calls.push(clerk.get(`k${i}`).then((value) => expect(value).toBe(before)));
          calls.push(clerk.append(`k${i}`, `${n},`), clerk.put(`weight${i}`, VALUE.repeat(4)));
        }
        if (n % 4 === 3) await clock.sleep(random.int(1, 20));
      }
      await Promise.all(calls);
      expect(await Promise.all(clerks.map((clerk, i) => clerk.get(`k${i}`)))).toEqual(clerks.map(() => wanted));
    }));
});
