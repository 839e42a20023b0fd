// Recalls (invalidates) the watches and paged reads that a replica has served as the leader, once its state turns out
// to have diverged from the other replicas'.
//
// Their clients simply continue at the next leader, so the recall is a log entry. A replica that still leads appends it
// before it hands leadership on, and its successor applies it before it answers anything. That entry may be lost, and
// the replica may have led only earlier, so it also asks the leader until one has confirmed the recall.
//
// A watch that resumes from a recalled revision gets COMPACTED, and each page of a list names the last recall. The
// entry has the diverged replica's revisions too, because they may be ahead. In an idle store a later watch resumes
// from the same revision, so its client remembers which recall it has seen.
//
// A recall misses a client that was disconnected or paused, if the shard has moved since, or if the present leader has
// restarted or caught up from a snapshot. It also misses a program that lists just before the recall and starts its
// watch just after it, unless a write lies between the list and the recall.
//
// After a recall, `list`, `follow`, `observe` and a shard's copy start again by themselves, and lock waiters keep their
// place.

import { callPeer } from "../../labrpc/internal.js";
import { InvalidArgumentError, isCount, poll, type Clock } from "../../runtime/index.js";
import type { KvReplica, KvStore, StoreHost } from "../../kvraft/internal.js";
import { RepairKind, type RepairCommand, type Revisions } from "../protocol.js";
import type { GroupStore } from "./group-store.js";
import { REPAIR_SERVICE, type Peers } from "./peers.js";

const RETRY_MS = 100;

export interface RecallerOptions {
  readonly replica: KvReplica;
  readonly peers: Peers;
  readonly clock: Clock;
  readonly propose: (command: RepairCommand) => Promise<unknown>;
  /** The host of the unsharded store. */
  readonly plain: StoreHost;
  /** The host of each shard that the server serves. */
  readonly shards: ReadonlyMap<number, { readonly host: StoreHost }>;
  readonly group: GroupStore;
}

function isRevisions(rows: unknown): rows is Revisions {
  return Array.isArray(rows) && rows.every((row) => Array.isArray(row) && row.length === 2 && isCount(row.at(-1)));
}

export class Recaller {
  readonly #options: RecallerOptions;
  readonly #stopped = new AbortController();
  #hasLed = false;
  /**
   * The last recall that has taken effect here. A recall is named by the last entry that the wrong replica had applied.
   */
  #latest = 0;

  constructor(options: RecallerOptions) {
    const { replica } = options;
    this.#options = options;
    replica.raft.onStateChange(() => (this.#hasLed ||= replica.raft.getState().isLeader));
    replica.rsm.access.onDiverged(() => this.#onDiverged());
  }

  stop(): void {
    this.#stopped.abort();
  }

  /**
   * Marks each store with the recall at log index `index`, and makes all subscriptions poll again. Watches then find
   * the mark and fail, and lock waiters keep waiting. `revisions` are those of the diverged replica.
   */
  onEntry(index: number, revisions: Revisions): void {
    if (index <= this.#latest) return;
    this.#latest = index;

    const { plain, shards } = this.#options;
    const divergedRevisions = new Map(revisions);
    for (const [shard, store] of this.#stores()) {
      // Wrong data may have been served up to this revision, or beyond it if the diverged replica was ahead.
      const { revision } = store;
      const served = Math.max(revision, divergedRevisions.get(shard) ?? 0);
      store.hooks.recall = { index, revision, served };
    }

    plain.releaseWatches();
    for (const { host } of shards.values()) host.releaseWatches();
  }

  *#stores(): Generator<readonly [shard: number | null, store: KvStore]> {
    const { plain, group } = this.#options;
    yield [null, plain.store];
    for (const [shard, { store }] of group.slots) if (store !== undefined) yield [shard, store];
  }

  /** Answers a diverged replica. */
  async answer(args: unknown): Promise<[isLogged: boolean]> {
    const [index, revisions] = Array.isArray(args) ? (args as unknown[]) : [];
    if (!isCount(index) || !isRevisions(revisions)) {
      throw new InvalidArgumentError("malformed request: expected a log index and revisions");
    }
    return [await this.#log(index, revisions)];
  }

  #log(index: number, revisions: Revisions): Promise<boolean> {
    return this.#options.propose([RepairKind.recall, index, revisions]).then(
      () => true,
      () => false,
    );
  }

  #onDiverged(): void {
    const { clock, peers, replica } = this.#options;
    if (!this.#hasLed) return;
    this.#hasLed = false;
    const index = replica.lastApplied;
    const revisions = Array.from(this.#stores(), ([shard, store]) => [shard, store.revision] as const);
    void this.#log(index, revisions);
    const askLeader = async (): Promise<boolean> => {
      const leader = peers.endOf(replica.raft.leaderHint() ?? -1);
      const reply = await callPeer<[boolean]>(clock, leader, `${REPAIR_SERVICE}.Recall`, [index, revisions]);
      const [isLogged = false] = reply ?? [];
      return isLogged;
    };
    poll(clock, { intervalMs: RETRY_MS, signal: this.#stopped.signal }, askLeader).then(
      // This replica is rebuilt from a snapshot, and so skips the recall's entry. It applies the recall here, because
      // it may lead again.
      () => replica.rsm.access.whenReadable(() => this.onEntry(index, revisions)),
      () => {},
    );
  }
}
