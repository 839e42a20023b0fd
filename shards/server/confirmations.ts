// Checks a moving shard against the other replicas of its group before the move completes. Only the leader exports the
// shard, and the move then drops every replica's copy, so a corrupt leader would otherwise destroy the good data.
//
// The leader logs an entry. From there on each replica hashes the shard's snapshot and its later writes. The leader
// hashes the very chunks that it exports, and holds back the last part until a majority has reported the same hash
// (vote.ts). A target takes the parts of one export only, so an installed shard is a confirmed one, whatever has
// happened to the leader or the mover since.
//
// The replicas compare two digests (move-digest.ts): "base" covers the snapshot, and "final" adds all writes up to the
// shard's freeze.
//
// There is no confirmation when an operator restores a backup or gives up a lost group (abandon/), nor on servers that
// a program starts itself with `startShardServer`.

import { callPeer } from "../../labrpc/internal.js";
import { ignoreExpected, InvalidArgumentError, isCount, onAbort, poll, type Runtime } from "../../runtime/index.js";
import { randomToken } from "../../service/internal.js";
import type { KvReplica, KvStore, WriteOp } from "../../kvraft/internal.js";
import { Outcome, RepairKind, type RepairCommand } from "../protocol.js";
import type { Exports } from "./exports.js";
import { MoveDigest, type Stage } from "./move-digest.js";
import { REPAIR_SERVICE, type Peers } from "./peers.js";
import { Vote, type DigestReply } from "./vote.js";

/** A request for a digest is a long poll. */
const DIGEST_WAIT = { intervalMs: 2, timeoutMs: 250 };
/**
 * For this long, the leader tells its followers of each commit at once. They would otherwise learn of the freeze only
 * with the next heartbeat.
 */
const ANNOUNCE_COMMITS_MS = 5000;
const RETRY_MS = 50;

export interface ConfirmationOptions {
  readonly replica: KvReplica;
  readonly exports: Exports;
  readonly peers: Peers;
  readonly runtime: Runtime;
  readonly propose: (command: RepairCommand) => Promise<unknown>;
}

export class Confirmations {
  readonly #options: ConfirmationOptions;
  readonly #running = new Map<KvStore, { readonly digest: MoveDigest; readonly stop: AbortController }>();
  readonly #proposals = new Map<KvStore, Promise<unknown>>();

  constructor(options: ConfirmationOptions) {
    this.#options = options;
  }

  /**
   * Logs the entry with which a confirmed export begins. It resolves even if that fails, and the mover's request is
   * then handled again. The pause keeps those retries from spinning.
   */
  begin(store: KvStore, shard: number, epoch: number): Promise<unknown> {
    const { propose, runtime } = this.#options;
    this.announceCommits();

    // Requests that arrive meanwhile wait for the same entry, because a second one would restart the hashing.
    const pending = this.#proposals.get(store);
    if (pending !== undefined) return pending;

    const proposal = propose([RepairKind.digest, shard, epoch, randomToken(runtime)])
      .catch(() => runtime.clock.sleep(RETRY_MS))
      .finally(() => this.#proposals.delete(store));
    this.#proposals.set(store, proposal);
    return proposal;
  }

  announceCommits(): void {
    this.#options.replica.raft.announceCommits?.(ANNOUNCE_COMMITS_MS);
  }

  /** Returns why no further part of a store may be exported, if there is a reason. */
  refusalOf(store: KvStore): Outcome | undefined {
    const { exports, peers } = this.#options;
    const vote = exports.voteOn(store);
    // This server has no confirmed export of the store, as after a change of leader. The mover must start over.
    if (vote === undefined) return Outcome.superseded;
    if (!peers.hasConflict()) return vote.refusal;

    // The last comparison of the replicas' whole states found no majority. Start another, for the mover's next try.
    this.#compareReplicas();
    return Outcome.disputed;
  }

  /**
   * Begins to hash a shard, at the entry that `begin` has logged. It runs inside `apply`, where all replicas have the
   * same state. `isFrozen` says that the shard has already stopped taking writes.
   */
  onEntry(store: KvStore, token: string, isFrozen: boolean): void {
    const { exports, replica } = this.#options;
    this.delete(store);
    const digest = new MoveDigest(token);
    digest.isFrozen = isFrozen;
    const stop = new AbortController();
    this.#running.set(store, { digest, stop });

    // The leader exports the shard with all its history. A follower only hashes, and needs none.
    const { isLeader } = replica.raft.getState();
    const historyBytes = isLeader ? Infinity : 0;
    const hashedChunks = (): Generator<Uint8Array> => digest.hashing(store.snapshotWith(historyBytes));
    // Capture a view that later entries do not change. This freezes the view, and not the shard.
    const captured = replica.rsm.access.freeze(hashedChunks);

    // If the view becomes invalid, stop the hashing. If the hashing stops first, remove that listener.
    const stopListening = onAbort(captured.signal, () => this.delete(store));
    onAbort(stop.signal, stopListening);

    if (isLeader) {
      exports.start(store, captured, this.#newVote(digest, stop.signal));
    } else {
      this.#hashAllChunks(captured.view, stop.signal).catch(() => stop.abort());
    }
  }

  onWrite(store: KvStore, op: WriteOp): void {
    this.#running.get(store)?.digest.addWrite(op);
  }

  /**
   * Starts the final round of the vote as soon as the shard is frozen, while the reply to the freeze is still on its
   * way to the mover.
   */
  onFrozen(store: KvStore): void {
    const running = this.#running.get(store);
    if (running !== undefined) running.digest.isFrozen = true;
    void this.#options.exports.voteOn(store)?.advance();
  }

  delete(store: KvStore): void {
    this.#running.get(store)?.stop.abort();
    this.#running.delete(store);
  }

  stop(): void {
    for (const store of this.#running.keys()) this.delete(store);
  }

  /**
   * Answers the leader's request for this replica's digest. The request's token identifies the log entry that began the
   * hashing, which is at `index` or before it. The reply is `[digest, isPending]`:
   *
   *     [digest, false]   the digest is ready
   *     [null, true]      it is not ready yet, so the leader should ask again
   *     [null, false]     this replica is not hashing the shard, and will not be
   */
  async answer(args: unknown): Promise<DigestReply> {
    const { replica, runtime } = this.#options;
    const [token, stage, index] = Array.isArray(args) ? (args as unknown[]) : [];
    if ((stage !== "base" && stage !== "final") || !isCount(index)) {
      throw new InvalidArgumentError("malformed request: expected a token, a stage and a log index");
    }

    // The poll repeats while the callback returns undefined, and yields undefined itself if it times out.
    const reply = await poll(runtime.clock, DIGEST_WAIT, (): DigestReply | undefined => {
      const running = [...this.#running.values()].find(({ digest }) => digest.token === token);
      if (running === undefined) {
        // The entry may still come, unless this replica is replacing its state with another's.
        const mayStillBegin = replica.lastApplied < index && !replica.rsm.rebuild.isActive;
        return mayStillBegin ? undefined : [null, false];
      }
      const digest = running.digest.at(stage);
      return digest === undefined ? undefined : [digest, false];
    });
    return reply ?? [null, true];
  }

  /** Reads and discards the chunks, because reading is what hashes them. Other work may run between two chunks. */
  async #hashAllChunks(chunks: Iterator<Uint8Array>, signal: AbortSignal): Promise<void> {
    do await this.#options.runtime.clock.sleep(0, signal);
    while (chunks.next().done !== true);
  }

  #newVote(digest: MoveDigest, signal: AbortSignal): Vote {
    const { peers, replica, runtime } = this.#options;
    const { clock } = runtime;
    const ask = (id: number, stage: Stage): Promise<DigestReply | null> =>
      callPeer(clock, peers.endOf(id), `${REPAIR_SERVICE}.Digest`, [digest.token, stage, replica.lastApplied]);
    const voters = (): number[] =>
      replica.raft.members().committed.members.flatMap(({ id, isVoter }) => (isVoter ? id : []));
    return new Vote({ digest, clock, signal, voters, ask, onDissent: () => this.#compareReplicas() });
  }

  /** Makes the replicas compare their whole states, which finds the wrong replica and has it rebuilt. */
  #compareReplicas(): void {
    this.#options.replica.compare(/* isUrgent */ false).catch(ignoreExpected);
  }
}
