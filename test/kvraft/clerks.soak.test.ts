import { describe, expect, test } from "vitest";

import type { Clerk } from "../../kvraft/index.js";
import { sharedStory } from "./clerks.shared.js";

describe("clients that share their connections, under faults", () => {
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

describe("clients that share their connections", () => {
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
