// A client of a simulated sharded store that scans all keys while shards move, and compares each scan with the shards'
// reference models.

import { CompactedError, type Entry } from "../../../kvraft/internal.js";
import { shardOf } from "../../../shards/internal.js";
import { ClientProcess } from "../workload/client-process.js";
import { describe } from "../workload/watching.js";
import type { ShardedStore } from "./store.js";

/**
 * Runs the planned scans of the whole store. Each must be in key order, and show every shard at a revision that it had
 * during the scan. `hurried` resolves when the faults end, and cuts the pauses short.
 */
export async function runScans(store: ShardedStore, client: number, hurried: Promise<void>): Promise<void> {
  const { home, oracle, plan } = store;
  const { clerk, clock } = new ClientProcess(home, client, 1);
  const begunMs = clock.now();
  for (const atMs of plan.scans) {
    await Promise.race([hurried, clock.sleep(Math.max(0, begunMs + atMs - clock.now()))]);
    const before = oracle.models.map((model) => ({ model, epoch: model.epoch, revision: model.store.revision }));
    const entries: Entry[] = [];
    try {
      for await (const entry of clerk.scan("")) entries.push(entry);
    } catch (error) {
      // A later page reads at the revision of the first, which a short history may have lost.
      if (!(error instanceof CompactedError)) home.failBy("a scan", error);
      continue;
    }
    const early = entries.find(({ key }, i) => i > 0 && key <= (entries[i - 1] as Entry).key);
    if (early !== undefined) home.fail("lists", `a scan has ${early.key} out of order`);
    const show = (list: readonly Omit<Entry, "lease">[]): string =>
      list.map((entry) => describe(entry.key, entry)).join(", ");
    for (const [shard, { model, epoch, revision }] of before.entries()) {
      if (epoch > 0 && model.epoch > epoch) store.mark("scanMoved");
      const found = show(entries.filter(({ key }) => shardOf(key, plan.count) === shard));
      let at = revision;
      while (at <= model.store.revision && show(model.store.at(at, "")) !== found) at++;
      if (at > model.store.revision) {
        home.fail(
          "lists",
          `a scan shows shard ${shard} as [${found}], which it was at no revision from ${revision} on`,
        );
      }
    }
  }
  await clerk.close();
}
