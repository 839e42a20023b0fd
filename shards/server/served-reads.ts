// Carries out a recall on all stores of one server. A recall ends the watches and paged reads to which a diverged
// replica may have served wrong data. recaller.ts decides when one is needed.

import { type Clock } from "../../runtime/index.js";
import type { KvStore, StoreHost } from "../../kvraft/internal.js";
import type { Revisions } from "../protocol.js";
import type { GroupStore } from "./group-store.js";

/** The host of each shard that the server serves. */
type ShardHosts = ReadonlyMap<number, { readonly host: StoreHost }>;

export class ServedReads {
  /** The host of the unsharded store. */
  readonly #plain: StoreHost;
  readonly #shards: ShardHosts;
  readonly #group: GroupStore;
  readonly #clock: Clock;

  constructor(plain: StoreHost, shards: ShardHosts, group: GroupStore, clock: Clock) {
    this.#plain = plain;
    this.#shards = shards;
    this.#group = group;
    this.#clock = clock;
  }

  revisions(): Revisions {
    return Array.from(this.#stores(), ([shard, store]) => [shard, store.revision] as const);
  }

  /**
   * Marks each store with the recall at log index `index`, and makes all subscriptions poll again. Watches then find
   * the mark and fail, and lock waiters keep waiting. `revisions` are those of the diverged replica.
   */
  recall(index: number, revisions: Revisions): void {
    const atMs = this.#clock.now();
    const divergedRevisions = new Map(revisions);
    for (const [shard, store] of this.#stores()) {
      // Wrong data may have been served up to this revision, or beyond it if the diverged replica was ahead.
      const { revision } = store;
      const served = Math.max(revision, divergedRevisions.get(shard) ?? 0);
      store.hooks.recall = { index, revision, served, atMs };
    }

    this.#plain.releaseWatches();
    for (const { host } of this.#shards.values()) host.releaseWatches();
  }

  *#stores(): Generator<readonly [shard: number | null, store: KvStore]> {
    yield [null, this.#plain.store];
    for (const [shard, { store }] of this.#group.slots) if (store !== undefined) yield [shard, store];
  }
}
