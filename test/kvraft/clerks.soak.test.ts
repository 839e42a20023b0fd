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
});
