// Lets a Clerk's later writes go ahead without waiting for the reply to a commit, if that commit is *final*: certain
// not to be retried.
//
// Normally, later writes to a transaction's keys wait until it has ended, because a retry must still come before them
// (transaction-order.ts). But a transaction that has read nothing cannot conflict. As soon as its commit is submitted,
// it *yields its keys*: later writes then follow the commit like any other write, and can share its disk sync.
//
// Increments are the exception. Below cluster version 5 they are refused, and the transaction commits again with puts
// of the sums. So a commit with increments counts as final only once the store has answered some commit with
// increments, which shows that it supports them.
//
// In a sharded store, each shard lives in one of several Raft groups, whose versions may differ. So the support is
// tracked for each shard. If a shard moves to a group with a lower version, the client notices that before it sends the
// later writes. It then makes them wait for the transaction again (service/client/key-order.ts).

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
   * Called when a transaction that has read nothing has submitted its commit. Yields the transaction's keys as soon as
   * the commit is known to be final. `claim` is the transaction's place in the Clerk's call order, and `span` has the
   * keys that it writes. `answer` resolves to the commit's result, or to null if the commit is cancelled.
   */
  add(claim: Claim, span: Span, answer: Promise<unknown>): void {
    // `commuting` is the set of keys that the commit only increments (`spanOfCommit` in transactor.ts).
    const hasIncrements = span[Internal.commuting] !== undefined;
    if (!hasIncrements) return claim.yieldKeys();

    // All keys of a transaction are in one shard, so any of them tells which.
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
