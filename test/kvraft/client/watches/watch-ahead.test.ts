// @module-tag slow

import { expect, test } from "vitest";

import { makeClerk } from "../../../../kvraft/index.js";
import { NO_LIMITS } from "../../../../service/index.js";
import { clerkStory } from "../../../harness/sim/clerk-story.js";
import { track } from "../../../harness/waiting.js";

const limits = { ...NO_LIMITS, historyBytes: 10_000 };

test.each([1, 2])("a watch from a future revision reports nothing earlier (cluster version %i)", (maxClusterVersion) =>
  clerkStory(3, { limits, maxClusterVersion }, async ({ clerk, runtime }) => {
    const first = track(clerk.watch("", { from: 3, progress: true })[Symbol.asyncIterator]().next());
    await clerk.put("k", "1");
    await runtime.clock.sleep(10_000);
    await Promise.all([clerk.put("k", "2"), clerk.put("k", "3")]);
    await runtime.clock.sleep(100);
    expect(first.value?.value).toMatchObject({ revision: 3, changes: [{ entry: { value: "3" } }] });
  }),
);

test.each([1, 2])(
  "a watch warns once if it starts beyond the next revision (cluster version %i)",
  (maxClusterVersion) =>
    clerkStory(1, { maxClusterVersion }, async ({ cluster, runtime }) => {
      const warnings: string[] = [];
      const warn = (text: string): void => void warnings.push(text);
      const clerk = makeClerk(cluster.clientEnds(), { runtime: { ...runtime, warn } });
      for (let i = 0; i < 3; i++) await clerk.put("other", "");
      // The first watch of a clerk begins with a probe, and the others do not.
      for (const from of [501, 1, 3, 4, 5]) {
        track(clerk.watch("k", { from })[Symbol.asyncIterator]().next());
        await runtime.clock.sleep(100);
      }
      await runtime.clock.sleep(5000);
      cluster.isolate(await cluster.leader());
      await runtime.clock.sleep(20_000);
      expect(warnings).toEqual(
        [501, 5].map((from) =>
          expect.stringContaining(`watch("k") starts at revision ${from}, but the store is at revision 3`),
        ),
      );
    }),
);

test.each([1, 2])("a watch from a future revision leaves nothing behind (cluster version %i)", (maxClusterVersion) =>
  clerkStory(3, { limits, maxClusterVersion }, async ({ clerk, cluster, runtime }) => {
    const leader = cluster.node(await cluster.leader());
    const changes = clerk.watch("", { from: 1000 });
    track(changes[Symbol.asyncIterator]().next());
    await runtime.clock.sleep(61_000);
    expect(leader.status().watchers).toBe(1);
    await clerk.close();
    await runtime.clock.sleep(5000);
    expect(leader.status().watchers).toBe(0);
  }),
);
