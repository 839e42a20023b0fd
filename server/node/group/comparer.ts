// Detects a replica whose state differs from that of the other replicas of its group. integrity.ts runs it.
//
// The leader logs an entry, periodically or for an operator. Each replica hashes a copy-on-write view of its state at
// that entry, and then asks the other voters for their digests. Each replica judges only itself, so a wrong leader has
// no more say than a follower. A replica that was copied from another counts as one with its source: see lineage.ts.
//
// The verdict on a replica is "agrees" or "differs" if a majority shares a digest. Without such a majority, it is
// "conflict" if some digests differ, and "unconfirmed" if none do.
//
// A comparison is "urgent" if an operator has asked for it. It then hashes faster, and also checks the node's files.
// Values that are overwritten during a comparison stay in memory until it ends.

import type { ReplicatedLog } from "../../../consensus/index.js";
import { callPeer, makeService, type ClientEnd, type Service } from "../../../labrpc/internal.js";
import { ignoreExpected, InvalidArgumentError, isCount, onAbort } from "../../../runtime/index.js";
import type { Clock, TimerHandle } from "../../../runtime/index.js";
import type { ServiceReplica } from "../../../service/internal.js";
import { reportTo, type Logger } from "../../../transport/index.js";
import { isConclusive, majorityDigest, REPLICA_SERVICE, verdictOn } from "../../protocol/comparison.js";
import type { ComparisonStatus, Sources } from "../../protocol/comparison.js";
import { digestOf } from "./digest.js";
import type { Lineage } from "./lineage.js";

/** The fraction of the thread's time that hashing takes in the background, and while an operator waits. */
const BACKGROUND_SHARE = 1 / 64;
const URGENT_SHARE = 1 / 4;
/** A replica keeps this many of its digests, so that a slow peer can still ask for an earlier one. */
const KEPT_DIGESTS = 16;
/**
 * The result of an urgent comparison, one that an operator has asked for, stays in the status for this long, so that
 * the operator's client sees it.
 */
const RESULT_MS = 3000;
/** The entry of a comparison may wait for two syncs of a slow disk. */
const COMMIT_MS = 8000;
const MIN_POLL_MS = 50;
const MAX_POLL_MS = 2000;

interface DigestReply {
  readonly digest: string | null;
  /** Whether the replica has no digest for the entry yet, but will have one. */
  readonly isPending: boolean;
  /** The nodes from which the hashed state was copied. It is present if there is a digest. */
  readonly sources?: Sources;
}

/** The replicas' digests at one entry. */
export interface Digests {
  /** By node id. */
  readonly digests: ReadonlyMap<number, string>;
  readonly voters: readonly number[];
  /** The voters that share one digest, if they are more than half of all voters. Otherwise it is empty. */
  readonly majority: readonly number[];
  /**
   * Whether `majority` is still a majority if a replica whose state was copied from another shares one vote with that
   * source. A copy would repeat its source's corruption.
   */
  readonly isConclusive: boolean;
  /** Whether some voter is still working on its digest. */
  readonly isPending: boolean;
  /** Whether some voter has not answered. */
  readonly isSilent: boolean;
}

export interface ComparerOptions {
  readonly group: string;
  readonly replica: ServiceReplica;
  /** Returns the endpoint of a member's replica, including this node's own. */
  readonly endOf: (id: number) => ClientEnd | undefined;
  /** The pause between two comparisons. 0 leaves only those that an operator asks for. */
  readonly intervalMs: number;
  /** Reads the node's files back at once, and resolves to the number of damaged ones. */
  readonly scrub: (onRead: (bytes: number) => void) => Promise<number>;
  readonly lineage: Lineage;
  /** Called when a conclusive majority agrees with this replica. */
  readonly onConfirmed: (index: number) => void;
  /** Called when a majority contradicts this replica. */
  readonly onDiverged: (index: number, majority: readonly number[]) => void;
  readonly clock: Clock;
  readonly logger: Logger;
}

type Comparison = { -readonly [Field in keyof ComparisonStatus]: ComparisonStatus[Field] };

export class Comparer {
  readonly service: Service;
  readonly #options: ComparerOptions;
  readonly #log: ReplicatedLog;
  #latest: Comparison | null = null;
  /** The urgent comparison that the status shows until `untilMs`, even if a background one has followed it. */
  #pinned: { readonly comparison: Comparison; readonly untilMs: number } | null = null;
  /** Cancels the work on the latest comparison. */
  #cancel = new AbortController();
  /** This replica's recent digests, by index. */
  readonly #digests = new Map<number, DigestReply>();
  #timer: TimerHandle | undefined;
  #isStopped = false;

  constructor(options: ComparerOptions) {
    this.#options = options;
    this.#log = options.replica.raft;
    options.replica.state.onCompare = (index, isUrgent) => this.#onEntry(index, isUrgent);
    this.service = makeService(REPLICA_SERVICE, {
      Compare: async (args) => {
        const [isUrgent = true] = Array.isArray(args) ? (args as unknown[]) : [];
        return [await this.#propose(isUrgent !== false)];
      },
      Sources: () => [options.lineage.sources],
      Digest: (args) => {
        const [index] = Array.isArray(args) ? (args as unknown[]) : [];
        if (!isCount(index)) throw new InvalidArgumentError("malformed request: expected a log index");
        return this.#digestAt(index);
      },
    });
  }

  status(): ComparisonStatus | null {
    const shown = this.#stillPinned() ?? this.#latest;
    return shown && { ...shown };
  }

  #stillPinned(): Comparison | null {
    if (this.#pinned === null) return null;
    const { comparison, untilMs } = this.#pinned;
    return comparison.failure === null && this.#options.clock.now() < untilMs ? comparison : null;
  }

  stop(): void {
    this.#isStopped = true;
    this.#cancel.abort();
    this.#clearTimer();
  }

  /** Asks the leader for a comparison. Resolves to the index of its entry, or to null if no leader has taken it. */
  async request(isUrgent = true): Promise<number | null> {
    const leader = this.#log.leaderHint();
    const reply = leader === null ? null : await this.#call<[number | null]>(leader, "Compare", [isUrgent], COMMIT_MS);
    const [index = null] = reply ?? [];
    return index;
  }

  /** Asks a node for the sources of its state. Resolves to undefined if it does not answer. */
  async sourcesOf(node: number): Promise<Sources | undefined> {
    const [sources] = (await this.#call<[Sources]>(node, "Sources", [])) ?? [];
    return sources;
  }

  /**
   * Asks the voters for their digests of the entry `index` until `isEnough` returns true. @throws the signal's reason
   */
  async collect(index: number, signal: AbortSignal, isEnough: (found: Digests) => boolean): Promise<Digests> {
    const digests = new Map<number, string>();
    const sources = new Map<number, Sources>();
    for (let pauseMs = MIN_POLL_MS; ; pauseMs = Math.min(2 * pauseMs, MAX_POLL_MS)) {
      const voters = this.#log.members().committed.members.flatMap(({ id, isVoter }) => (isVoter ? id : []));
      const ask = async (id: number): Promise<DigestReply | null> => {
        const reply = await this.#call<DigestReply>(id, "Digest", [index]);
        if (typeof reply?.digest === "string") digests.set(id, reply.digest);
        if (reply?.sources !== undefined) sources.set(id, reply.sources);
        return reply;
      };
      const replies = await Promise.all(voters.filter((id) => !digests.has(id)).map(ask));
      signal.throwIfAborted();

      const common = majorityDigest(digests, voters);
      const majority = voters.filter((id) => common !== undefined && digests.get(id) === common);
      const isPending = replies.some((reply) => reply?.isPending === true);
      const found = {
        digests,
        voters,
        majority,
        isConclusive: isConclusive(majority, voters.length, sources),
        isPending,
        isSilent: replies.includes(null),
      };
      if (isEnough(found)) return found;
      await this.#options.clock.sleep(pauseMs, signal);
    }
  }

  #call<T>(id: number, method: string, args: unknown, timeoutMs?: number): Promise<T | null> {
    const { clock, endOf } = this.#options;
    return callPeer(clock, endOf(id), `${REPLICA_SERVICE}.${method}`, args, timeoutMs);
  }

  #digestAt(index: number): DigestReply {
    const { replica } = this.#options;
    const isHashing = this.#latest?.index === index && !this.#latest.isDone;
    const isBehind = replica.lastApplied < index && !replica.rsm.rebuild.isActive;
    return this.#digests.get(index) ?? { digest: null, isPending: isHashing || isBehind };
  }

  /** Restarts the timer after which this node begins a comparison if it leads. */
  schedule(minPauseMs = 0): void {
    const { clock, intervalMs, replica } = this.#options;
    this.#clearTimer();
    if (intervalMs === 0 || this.#isStopped || !replica.state.isComparable) return;
    this.#timer = clock.setTimeout(
      () => {
        this.schedule();
        const hasOthers = this.#log.members().committed.members.length > 1;
        if (!hasOthers || this.#latest?.isDone === false) return;
        this.#propose(false).catch(reportTo(this.#options, "beginning a comparison has failed"));
      },
      Math.max(intervalMs, minPauseMs),
    );
  }

  #clearTimer(): void {
    if (this.#timer !== undefined) this.#options.clock.clearTimeout(this.#timer);
  }

  /** Resolves to null if this node does not lead, or does not serve yet. */
  async #propose(isUrgent: boolean): Promise<number | null> {
    const { replica } = this.#options;
    if (!this.#log.getState().isLeader || !replica.state.isServing) return null;
    return (await replica.compare(isUrgent).catch(ignoreExpected)) ?? null;
  }

  /** Runs inside `apply`, where the state is exactly that of the entry. */
  #onEntry(index: number, isUrgent: boolean): void {
    const { group, logger } = this.#options;
    if (this.#isStopped || (!isUrgent && this.#skipsInBackground(index))) return;

    // This comparison replaces the previous one.
    this.#cancel.abort();
    this.#cancel = new AbortController();
    const { signal } = this.#cancel;
    const comparison: Comparison = {
      index,
      digest: null,
      bytes: 0,
      isDone: false,
      damagedFiles: 0,
      failure: null,
      verdict: null,
      isCopy: this.#options.lineage.isCopy,
    };
    this.#latest = comparison;
    if (isUrgent) this.#pinned = null;

    this.#compare(comparison, isUrgent, signal).catch((err: unknown) => {
      comparison.isDone = true;
      comparison.failure = signal.aborted ? "its state was replaced meanwhile" : `it has failed: ${String(err)}`;
      if (!signal.aborted) logger.error({ group, index, err }, "this replica could not hash its state");
    });
  }

  /** Whether this replica skips a comparison at entry `index` that is not urgent. */
  #skipsInBackground(index: number): boolean {
    // While it replays its log, a replica skips the old entries. A quiet log may hold thousands of them.
    if (!this.#options.replica.isCaughtUp) return index < this.#log.status().commitIndex;
    // Otherwise it lets the previous comparison finish, or it might never finish any.
    return this.#latest?.isDone === false;
  }

  /**
   * Hashes the state, and then does two things in parallel. `finish` completes this replica's own work, and `#judge`
   * compares the digest with those of the other voters. So a comparison may be `isDone` before it has a verdict. A
   * state that cannot be compared is neither hashed nor judged.
   */
  async #compare(comparison: Comparison, isUrgent: boolean, signal: AbortSignal): Promise<void> {
    const { clock, replica, scrub } = this.#options;
    const hashing = replica.state.isComparable ? this.#hash(comparison, isUrgent, signal) : null;
    const finish = async (): Promise<void> => {
      await hashing;
      signal.throwIfAborted();
      if (isUrgent) comparison.damagedFiles = await scrub((bytes) => (comparison.bytes += bytes));
      comparison.isDone = true;
      if (isUrgent && !signal.aborted) this.#pinned = { comparison, untilMs: clock.now() + RESULT_MS };
      this.schedule(isUrgent ? RESULT_MS : 0);
    };
    const finishing = finish();
    const judging = hashing?.then((digest) => this.#judge(comparison, digest, signal));
    await Promise.all([finishing, judging]);
  }

  async #hash(comparison: Comparison, isUrgent: boolean, signal: AbortSignal): Promise<string> {
    const { clock, lineage, replica } = this.#options;
    const { sources } = lineage;
    const onProgress = (bytes: number): number => (comparison.bytes = bytes);
    const paced = isUrgent ? URGENT_SHARE : BACKGROUND_SHARE;
    // A view that later entries could change is hashed without pauses.
    const share = replica.state.hasStableSnapshots ? paced : 1;

    const frozen = replica.rsm.access.freeze(() => replica.state.canonicalSnapshot());
    // `frozen.signal` aborts if the replica's state is replaced, for example by a snapshot. That cancels the
    // comparison.
    const stopListening = onAbort(frozen.signal, () => this.#cancel.abort());
    const digest = await digestOf(frozen.view, { clock, signal, share, onProgress }).finally(stopListening);

    comparison.digest = digest;
    this.#digests.set(comparison.index, { digest, isPending: false, sources });
    if (this.#digests.size > KEPT_DIGESTS) this.#digests.delete(Math.min(...this.#digests.keys()));
    return digest;
  }

  /**
   * Polls the voters until a majority agrees, or no further digest can come. The polls of a silent voter continue,
   * because it may restart and replay the entry.
   */
  async #judge(comparison: Comparison, digest: string, signal: AbortSignal): Promise<void> {
    const { onConfirmed, onDiverged } = this.#options;
    const { index } = comparison;

    // Records the verdict after a round of polls, and returns whether to stop.
    const onRound = (found: Digests): boolean => {
      const { digests, voters, majority, isPending, isSilent } = found;
      const trustedDigest = found.isConclusive ? majorityDigest(digests, voters) : undefined;
      const verdict = verdictOn(digest, digests, trustedDigest);
      const isFinal = verdict === "agrees" || verdict === "differs";
      if (!isFinal && isPending) return false;

      const isNewConflict = verdict === "conflict" && comparison.verdict !== verdict;
      if (isNewConflict) this.#logConflict(index, majority);
      comparison.verdict = verdict;
      return isFinal || !isSilent;
    };
    const result = await this.collect(index, signal, onRound);

    if (comparison.verdict === "differs") onDiverged(index, result.majority);
    if (comparison.verdict === "agrees") onConfirmed(index);
  }

  #logConflict(index: number, majority: readonly number[]): void {
    const { group, logger } = this.#options;
    const what = `the replicas differ at entry ${index}, and no majority agrees, so none is rebuilt`;
    const copies =
      majority.length > 0 ? ` (nodes ${majority.join(", ")} agree, but a copy and its source count once)` : "";
    logger.error({ group, index }, `${what}${copies}; start all voters, and run "kvraft verify"`);
  }
}
