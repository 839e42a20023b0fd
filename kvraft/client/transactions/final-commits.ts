// Makes a commit that cannot run again an ordinary write.
//
// A transaction holds its keys until it ends, because it may have to run again before its Clerk's later writes
// (transaction-order.ts). One that has read nothing cannot conflict. So it yields its keys to its commit as soon as
// that is submitted, and the later writes share that commit's sync.
//
// A commit with increments does run again below cluster version 5, to put the sums instead. So it yields its keys
// only once the store has answered such a commit. In a sharded store that counts for each shard, because the groups may
// differ in their versions. If a shard then moves to a group with a lower version, the router finds that out before it
// sends the later writes, and the transaction gets its keys back (`KeyOrder.reclaim`).

import { Internal } from "../../../runtime/index.js";
import type { Claim, Span } from "../../../service/internal.js";
import type { StoreClient } from "../calls.js";

/** Decides when the transactions of one Clerk yield their keys to their commits. */
export class FinalCommits {
  readonly #client: StoreClient;
  /** The shards that have answered a commit with increments. A store without shards counts as shard `undefined`. */
  readonly #shardsWithIncrements = new Set<number | undefined>();
  /** The pending commits that wait for such an answer, each with a key that tells its shard. */
  readonly #undecided = new Map<Claim, string>();

  constructor(client: StoreClient) {
    this.#client = client;
  }

  /**
   * Takes the submitted commit of a transaction that has read nothing. `answer` resolves to null if it is cancelled.
   */
  add(claim: Claim, span: Span, answer: Promise<unknown>): void {
    if (span[Internal.commuting] === undefined) return claim.yieldKeys();
    const key = span.keys[0] as string;
    if (this.#shardsWithIncrements.has(this.#shardOf(key))) return claim.yieldKeys();
    this.#undecided.set(claim, key);
    answer.then(
      (result) => {
        this.#undecided.delete(claim);
        if (result !== null) this.#onAnswered(this.#shardOf(key));
      },
      () => this.#undecided.delete(claim),
    );
  }

  /** Notes that the shard of a key has refused increments, because its cluster version is too low. */
  onRefused(key: string): void {
    this.#shardsWithIncrements.delete(this.#shardOf(key));
  }

  /** Forgets the shards' answers, because a store that was restored from a backup may have a lower version. */
  onRestored(): void {
    this.#shardsWithIncrements.clear();
  }

  #onAnswered(shard: number | undefined): void {
    if (this.#shardsWithIncrements.has(shard)) return;
    this.#shardsWithIncrements.add(shard);
    for (const [claim, key] of this.#undecided) {
      if (this.#shardOf(key) !== shard) continue;
      this.#undecided.delete(claim);
      claim.yieldKeys();
    }
  }

  #shardOf(key: string): number | undefined {
    return this.#client[Internal.router]?.shardOf(key);
  }
}
