// @module-tag slow

import { expect, test } from "vitest";

import { NO_LIMITS } from "../../../../service/internal.js";
import { clerkStory } from "../../../harness/sim/clerk-story.js";
import { track } from "../../../harness/waiting.js";

const limits = { ...NO_LIMITS, historyBytes: 10_000 };

test("a watch fails if it starts beyond the next revision", () =>
  clerkStory(3, {}, async ({ clerk, cluster, runtime }) => {
    for (let i = 0; i < 3; i++) await clerk.put("other", "");
    // The first watch of a clerk begins with a probe, and the others do not.
    const firstItems: Promise<unknown>[] = [];
    for (const from of [501, 1, 3, 4, 5]) {
      const first = clerk.watch("k", { from })[Symbol.asyncIterator]().next();
      firstItems.push(
        first.then(
          ({ value }) => value.revision,
          ({ code, message }) => `${code} ${message}`,
        ),
      );
      await runtime.clock.sleep(100);
    }
    await runtime.clock.sleep(5000);
    cluster.isolate(await cluster.leader());
    await runtime.clock.sleep(20_000);
    await clerk.put("k", "");
    const refusal = (from) =>
      expect.stringContaining(`COMPACTED watch: revision ${from} lies in the future (the next is 4)`);
    expect(await Promise.all(firstItems)).toEqual([refusal(501), 4, 4, 4, refusal(5)]);
  }));

test("a watch from a future revision leaves nothing behind", () =>
  clerkStory(3, { limits }, async ({ clerk, cluster, runtime }) => {
    const leader = cluster.node(await cluster.leader());
    const changes = clerk.watch("", { from: 1000 });
    track(changes[Symbol.asyncIterator]().next());
    await runtime.clock.sleep(61_000);
    expect(leader.status().watchers).toBe(0);
  }));
