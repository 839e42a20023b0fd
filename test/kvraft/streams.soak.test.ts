// Watches and lock waiters share one stream per client. These tests count requests, bytes and subscriptions.
import { describe, expect, test } from "vitest";

import type { Changes, Clerk } from "../../kvraft/index.js";
import { encode } from "../../runtime/index.js";
import { PAXOS, RAFT } from "../../tools/labs/subjects.js";
import { clerkStory, type ClerkWorld } from "../harness/sim/clerk-story.js";
import { eventually } from "../harness/waiting.js";

const open = (clerk: Clerk, prefix: string, options = {}) => clerk.watch(prefix, options)[Symbol.asyncIterator]();
const revisionOf = async (watch: AsyncIterator<Changes>) => ((await watch.next()).value as Changes).revision;
const watchersIn = ({ cluster }: ClerkWorld) => cluster.all.reduce((n, i) => n + cluster.node(i).status().watchers, 0);

describe.each([RAFT, PAXOS])("$name", ({ make }) => {
  const engine = { engine: make };

  test("5,000 watches take a few requests, and each gets its changes once through a failover", () =>
    clerkStory(1, engine, async (world) => {
      const { clerk, cluster, runtime, tap } = world;
      const watches = Array.from({ length: 5000 }, (_, i) => open(clerk, i % 2 === 0 ? "all/" : `one/${i}/`));
      await eventually(runtime, () => watchersIn(world) === 5000);
      await clerk.put("all/x", "");
      cluster.isolate(await cluster.leader());
      await clerk.put("one/7/x", "");
      await clerk.put("all/y", "");
      for (const watch of watches.filter((_, i) => i % 2 === 0)) {
        expect([await revisionOf(watch), await revisionOf(watch)]).toEqual([1, 3]);
      }
      expect(await revisionOf(watches[7]!)).toBe(2);
      expect(tap.calls.length).toBeLessThan(100);
    }));
});

test.each([1, 5])("a waiter for one of %i permits costs the same in a queue of 20 and of 1,000", async (permits) => {
  const costs: number[] = [];
  for (const count of [20, 1000]) {
    await clerkStory(1, { size: 1 }, async ({ clerk, runtime, tap }) => {
      let bytes = 0;
      let holders = 0;
      tap.onReply = (reply, { args }) => ((bytes += encode([args, reply]).length), reply);
      const task = async () => {
        await using _lock = await clerk.semaphore("api", permits, { ttlMs: 600_000 });
        expect(++holders).toBeLessThanOrEqual(permits);
        await runtime.clock.sleep(runtime.random.int(1, 5));
        holders--;
      };
      await Promise.all(Array.from({ length: count }, task));
      costs.push(bytes / count);
    });
  }
  expect(costs[1]! / costs[0]!).toBeLessThan(1.3);
});
