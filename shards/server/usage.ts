// Shares a group's size limits among the stores of its shards.
//
// A store's `bytes` includes deleted items until they are garbage-collected, which replicas do at different times. So
// the totals here are upper bounds. A write that fits under them would also fit under the exact totals. Before a write
// is refused, all garbage is collected, which makes the refusal the same on every replica. The history of past
// revisions is not part of any result, and may differ.

import { Internal, type Steps } from "../../runtime/index.js";
import { isRefusal, Refused, type KvStore, type Refusal } from "../../kvraft/internal.js";
import type { WriteContext, WriteOp, WriteResult } from "../../kvraft/internal.js";

/**
 * When the histories exceed their limit, the longest one is cut by the excess plus this fraction of the limit. So few
 * writes have to search for the longest history.
 */
const TRIM_FRACTION = 1 / 256;

/** One store's part of the totals. */
interface Share {
  readonly store: KvStore;
  bytes: number;
  heapBytes: number;
  keys: number;
  historyBytes: number;
}

export class Usage {
  bytes = 0;
  heapBytes = 0;
  keys = 0;
  historyBytes = 0;
  readonly #counted = new Map<KvStore, Share>();

  add(store: KvStore): void {
    const counts = { store, bytes: 0, heapBytes: 0, keys: 0, historyBytes: 0 };
    this.#counted.set(store, counts);
    this.#recount(store, counts);
  }

  delete(store: KvStore): void {
    const counts = this.#counted.get(store);
    if (counts === undefined) return;
    this.#recount({ bytes: 0, heapBytes: 0, size: 0, historyBytes: 0 }, counts);
    this.#counted.delete(store);
  }

  /** Brings the totals up to date with the garbage collection so far. */
  refresh(): void {
    for (const [store, counts] of this.#counted) this.#recount(store, counts);
  }

  /** Applies a write to one store, within what the other stores leave of the group's limits. */
  *apply(store: KvStore, op: WriteOp, context: WriteContext): Steps<WriteResult> {
    const counts = this.#counted.get(store) as Share;
    const share = this.#shareOf(counts, context);
    let result = store.isQuick(op) ? store.apply(op, share) : yield* store[Internal.applyInSteps](op, share);
    if (isRefusal(result, Refused.stateBytes)) {
      for (const each of this.#counted.keys()) yield* each.collectAllInSteps();
      this.refresh();
      result = yield* store[Internal.applyInSteps](op, this.#shareOf(counts, context));
    }
    this.#recount(store, counts);
    this.trimHistory(context.limits.historyBytes ?? 0);
    if (isRefusal(result, Refused.stateBytes)) {
      const others = this.bytes - counts.bytes;
      const [, , limit] = result;
      const isStateLimit = limit + others === context.limits.stateBytes;
      return withOthers(result, isStateLimit ? others : this.heapBytes - counts.heapBytes);
    }
    return isRefusal(result, Refused.keys) ? withOthers(result, this.keys - counts.keys) : result;
  }

  /**
   * Compacts the longest histories until all fit into `maxBytes`. A busy shard thus cannot push a quiet one's changes
   * out.
   */
  trimHistory(maxBytes: number): void {
    for (let left = this.#counted.size; this.historyBytes > maxBytes && left > 0; left--) {
      const counts = this.#longestHistory();
      const wanted = counts.historyBytes - (this.historyBytes - maxBytes) - maxBytes * TRIM_FRACTION;
      counts.store.history.trim(Math.max(wanted, (maxBytes * (1 - TRIM_FRACTION)) / this.#counted.size));
      this.#recount(counts.store, counts);
    }
  }

  #longestHistory(): Share {
    let longest: Share | undefined;
    for (const each of this.#counted.values()) if (each.historyBytes > (longest?.historyBytes ?? -1)) longest = each;
    return longest as Share;
  }

  /** Returns the context with the limits that the other stores leave to one. */
  #shareOf(own: Share, { rules, limits }: WriteContext): WriteContext {
    const stateBytes = limits.stateBytes - (this.bytes - own.bytes);
    const heapBytes = (limits.heapBytes ?? Infinity) - (this.heapBytes - own.heapBytes);
    const keys = limits.keys - (this.keys - own.keys);
    const { valueBytes, historyBytes = 0 } = limits;
    return { rules, limits: { valueBytes, stateBytes, keys, historyBytes, heapBytes } };
  }

  #recount(
    { bytes, heapBytes, size, historyBytes }: Pick<KvStore, "bytes" | "heapBytes" | "size" | "historyBytes">,
    counts: Share,
  ): void {
    this.bytes += bytes - counts.bytes;
    this.heapBytes += heapBytes - counts.heapBytes;
    this.keys += size - counts.keys;
    this.historyBytes += historyBytes - counts.historyBytes;
    counts.bytes = bytes;
    counts.heapBytes = heapBytes;
    counts.keys = size;
    counts.historyBytes = historyBytes;
  }
}

/** Restates a store's refusal in terms of the whole group. */
function withOthers([why, wanted, limit]: Refusal, others: number): Refusal {
  return [why, wanted + others, limit + others];
}
