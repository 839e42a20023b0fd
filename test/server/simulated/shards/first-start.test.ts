// @module-tag slow

// Calls that begin during the first start of a sharded store, before its map exists, succeed once the store is set up.

import { expect, onTestFinished, test, vi } from "vitest";

import type { Clerk } from "../../../../kvraft/index.js";
import { ShardHost } from "../../../../shards/server/host.js";
import { withNodes } from "../../../harness/sim/node-story.js";

/** Resolves once an item shows the value "late", which is written after the set-up. */
async function untilLate(items: AsyncIterable<unknown>): Promise<void> {
  for await (const item of items) if (JSON.stringify(item)?.includes('"late"')) return;
  throw new Error("the loop has ended early");
}

const CALLS: Record<string, (clerk: Clerk) => Promise<unknown>> = {
  watch: (clerk) => untilLate(clerk.watch("a/")),
  "two watches": (clerk) => Promise.all([untilLate(clerk.watch("a/")), untilLate(clerk.watch("a/k", { exact: true }))]),
  "a watch from the revision of a list": async (clerk) =>
    untilLate(clerk.watch("a/", { from: (await clerk.list("a/")).revision + 1 })),
  follow: (clerk) => untilLate(clerk.follow("a/")),
  "follow of one key": (clerk) => untilLate(clerk.follow("a/k", { exact: true })),
  observe: (clerk) => untilLate(clerk.observe("a/election")),
  lock: (clerk) => clerk.lock("a/lock"),
  lease: (clerk) => clerk.lease({ folder: "a" }),
  "a transaction that spans the set-up": (clerk) =>
    clerk.transaction(async (tx) => {
      await tx.get("a/first");
      await clerk.lease({ folder: "a" });
      tx.put("a/copy", (await tx.get("a/second")) ?? "");
    }),
  "a job": (clerk) => new Promise((resolve) => clerk.every("a/job", 1000, resolve)),
};

test.each(Object.keys(CALLS))("%s", (name) =>
  withNodes(
    async (cluster) => {
      const { clock } = cluster.runtime;
      await cluster.startAll();
      await cluster.leader();
      const early = CALLS[name]!(cluster.connect().clerk);
      const setUp = async (): Promise<void> => {
        const { shards, clerk } = cluster.connect();
        await clock.sleep(2000);
        await shards.init({ count: 4 });
        await clock.sleep(2000);
        await shards.join("self", cluster.node(1).status().address);
        await clock.sleep(5000);
        await clerk.put("a/k", "late");
        await clerk.elect("a/election", "late");
      };
      await expect(Promise.all([early, setUp()])).resolves.toHaveLength(2);
    },
    { settings: { awaitsShards: true } },
  ),
);

test("the leader stops working for a waiting watch once its client has closed", () =>
  withNodes(
    async (cluster) => {
      const { clock } = cluster.runtime;
      await cluster.startAll();
      const client = cluster.connect();
      untilLate(client.clerk.watch("a/")).catch(() => {});
      await clock.sleep(5000);
      await client.close();
      await clock.sleep(1000);
      const prepare = vi.spyOn(ShardHost.prototype, "prepare");
      onTestFinished(() => prepare.mockRestore());
      await clock.sleep(1000);
      expect(prepare).not.toHaveBeenCalled();
    },
    { settings: { awaitsShards: true } },
  ));
