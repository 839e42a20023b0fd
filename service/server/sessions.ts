// Client sessions, which make commands exactly-once (Raft dissertation §6.3).
//
// `Sessions` wraps the service's state machine, such as kvraft/store/kv-store.ts. The apply loop (rsm.ts) passes it
// every committed entry; ../entries.ts describes their kinds. A client's command reaches the state machine only if
// `dedup` (dedup.ts) finds that it is no duplicate. The sessions are part of every snapshot, or a restored server would
// apply a retry again.
//
// Terms:
// - A *batch* holds the commands of one client request. A *bundle* is an entry with the batches of several clients.
// - The *state machine version* says how commands are applied. Options and stored fields call it `rules`.
// - The *cluster version* says which entries and snapshot fields kvraft itself may write (../versions.ts).

import {
  allowShadowing,
  charge,
  decodePooled,
  encode,
  Internal,
  InvariantError,
  mustPause,
  runToEnd,
  type Steps,
} from "../../runtime/index.js";
import { LostResults } from "../lost-results.js";
import { bytesOf, MAX_REPLY_BYTES, type Result } from "../results.js";
import { dedup, Session } from "./dedup.js";
import { LruMap } from "./lru-map.js";
import { allChunks, chunksOf } from "./session-chunks.js";
import { restoreInto, snapshotOf } from "../deprecated-machine.js";
import {
  BatchAt,
  BundleEntryAt,
  clusterTag,
  CompareEntryAt,
  EndEntryAt,
  EntryKind,
  OpenEntryAt,
  PlainEntryAt,
  splitClusterTag,
  type Batch,
  type Entry,
  type Proof,
} from "../entries.js";
import { takeSessionChunks } from "../snapshot-header.js";
import { limitsIn, NO_LIMITS, writtenLimits } from "../state-machine.js";
import type {
  ApplyContext,
  LogPosition,
  Replicated,
  StateLimits,
  StateMachine,
  WrittenLimits,
} from "../state-machine.js";
import { listedChunks, type SnapshotChunks } from "../snapshot-chunks.js";
import { CLUSTER_VERSION, FIRST_CLUSTER_VERSION, FIRST_RULES, type Versions } from "../versions.js";
import { supports } from "../features.js";

/**
 * The result of a log entry, which depends on its kind:
 * - For one client request, it lists the results of the commands.
 * - For a bundle, which is an entry with several requests, it lists one `Results` for each request.
 * - For an entry that opens a session, it is `[id]`.
 *
 * Null means that nothing was done, because the session does not exist or the session limit is reached.
 */
export type Results = readonly (Result | Results)[] | null;

/**
 * A client session as a snapshot stores it, with its last sequence number and the cached results that deduplicate
 * retries.
 */
export type SessionRow = readonly [id: number, token: string, last: number, usedAtMs: number, ...results: Result[]];

/** Converts the entries and snapshots of release 0.1, whose format depends on the kind of service. */
export interface OldFormat<C> {
  entry(entry: unknown): Entry<C>;
  snapshot(snapshot: Uint8Array): { readonly sessions: readonly SessionRow[]; readonly parts: readonly Uint8Array[] };
}

/** The 0.1 format of user-defined state machines: commands without sessions, and the machine's own snapshot bytes. */
const PLAIN: OldFormat<never> = {
  entry: (command) => [EntryKind.plain, command as never],
  snapshot: (chunk) => ({ sessions: [], parts: [chunk] }),
};

export interface SessionsOptions<C> {
  /** The newest state machine version that this server supports. */
  readonly newestRules?: number;
  /** Converts the entries and snapshots that release 0.1 wrote. */
  readonly old?: OldFormat<C>;
  /**
   * Maximum bytes of cached command results. Numeric results are not counted. Beyond it, results are evicted in LRU
   * order.
   */
  readonly maxAnswerBytes?: number;
  /** A session that has been idle for this long may be evicted for a new one. */
  readonly idleMs?: number;
}

/** The default idle timeout of a session. A client replaces an idle session well before this time. */
export const SESSION_IDLE_MS = 30_000;

/** The work of decoding a command and caching its result, as it is charged to the current time slice. */
const COMMAND_WORK = 2;
const MAX_RESULT_BYTES = 64 << 20;
/** An entry applies no more commands once its results have this size. All replicas must agree on it. */
const MAX_ENTRY_RESULT_BYTES = 16 << 20;

/**
 * Applies each client command exactly once, for any state machine. The sessions are replicated state: they change only
 * by applying the log.
 *
 * A session's id is the index of the log entry that opened it. Indexes are never reused, so a late duplicate of a
 * registration can create an unused session, but never revive an old one.
 */
export class Sessions<C, R> implements Replicated<Entry<C>, Results> {
  /** @internal Called while an entry is applied that asks the replicas to compare their states. */
  [Internal.onCompare]: ((index: number, isUrgent: boolean) => void) | undefined;
  /** @internal The number of client commands since the last snapshot or backup. It is not replicated. */
  [Internal.newCommands] = 0;
  /** @internal Why results could not be encoded. It is not replicated. */
  readonly [Internal.lostResults] = new LostResults();
  readonly #machine: StateMachine<C, R>;
  /** The highest state machine version that this server supports. */
  readonly #maxMachineVersion: number;
  readonly #oldFormat: OldFormat<C>;
  readonly #maxResultBytes: number;
  readonly #sessions = new LruMap<Session>();
  #resultBytes = 0;
  readonly #idleMs: number;
  #machineVersion = 0;
  #clusterVersion = FIRST_CLUSTER_VERSION;
  #timeMs = 0;
  #limits = NO_LIMITS;

  constructor(machine: StateMachine<C, R>, options: SessionsOptions<C> = {}) {
    this.#machine = machine;
    this.#maxMachineVersion = machine.followsClusterVersion ? CLUSTER_VERSION : (options.newestRules ?? FIRST_RULES);
    this.#oldFormat = options.old ?? PLAIN;
    this.#maxResultBytes = options.maxAnswerBytes ?? MAX_RESULT_BYTES;
    this.#idleMs = options.idleMs ?? SESSION_IDLE_MS;
  }

  get hasStableSnapshots(): boolean {
    return this.#machine.hasStableSnapshots ?? false;
  }

  get size(): number {
    return this.#sessions.size;
  }

  /** The state machine version that applies to the next entry. It is 0 for a log in the format of release 0.1. */
  get rules(): number {
    return this.#machineVersion;
  }

  get clusterVersion(): number {
    return this.#clusterVersion;
  }

  /** The log time: a replicated clock that each leader advances in turn while the service runs. */
  get timeMs(): number {
    return this.#timeMs;
  }

  get limits(): StateLimits {
    return this.#limits;
  }

  /**
   * Returns whether the session exists and has this token. A session never changes its owner, so the check cannot go
   * stale.
   */
  isOwner(id: number, token: string): boolean {
    return this.#sessions.get(id)?.token === token;
  }

  /** @internal */
  [Internal.sessionOf](id: number): Readonly<Session> | undefined {
    return this.#sessions.get(id);
  }

  /**
   * Returns whether a session could be opened at log time `timeMs`: fewer than `maxSessions` exist, or one can be
   * evicted.
   */
  hasRoom(maxSessions: number, timeMs = this.#timeMs): boolean {
    if (this.#sessions.size < maxSessions) return true;
    const { oldest } = this.#sessions;
    return oldest !== undefined && oldest.usedAtMs + this.#idleMs <= timeMs;
  }

  apply(written: Entry<C>, position: LogPosition): Results {
    return runToEnd(this[Internal.applyInSteps](written, position));
  }

  /** @internal Like `apply`, but as a generator, which yields wherever the caller may pause for the event loop. */
  *[Internal.applyInSteps](stored: Entry<C>, { index, term }: LogPosition): Steps<Results> {
    // Until its first version entry, a log is in the format of release 0.1.
    const isOld = this.#machineVersion === 0 && !isVersionEntry(stored);
    const entry = isOld ? this.#oldFormat.entry(stored) : stored;
    const context = { index, term, rules: this.#machineVersion, limits: this.#limits };

    switch (entry[0]) {
      case EntryKind.batch:
        return (yield* this.#applyBatches([entry], context))[0] as Results;
      case EntryKind.bundle:
        return yield* this.#applyBatches(entry[BundleEntryAt.batches], context);
      case EntryKind.open:
        return this.#open(index, entry[OpenEntryAt.token], entry[OpenEntryAt.maxSessions], isOld);
      case EntryKind.end:
        return this.#touch(entry[EndEntryAt.session], entry[EndEntryAt.token]) !== undefined &&
          this.#drop(entry[EndEntryAt.session])
          ? []
          : null;
      case EntryKind.pass:
        // A no-op, which serves as the read barrier in the read mode "log".
        return [];
      case EntryKind.compare:
        this[Internal.onCompare]?.(index, entry[CompareEntryAt.isUrgent]);
        return [index];
      case EntryKind.plain: {
        // A command without a session, such as one that the server itself has proposed.
        const steps = this.#machine[Internal.stepsOf]?.(entry[PlainEntryAt.command], context);
        if (steps === undefined) {
          this.#machine.apply(entry[PlainEntryAt.command], context);
        } else {
          yield* steps;
        }
        return [];
      }
      case EntryKind.settings: {
        const [, timeMs, ...limits] = entry;
        this.#timeMs = Math.max(this.#timeMs, timeMs);
        this.#limits = limitsIn(limits);
        return [];
      }
      case EntryKind.rules: {
        const [cluster, [rules]] = splitClusterTag(entry.slice(1)) as [number, [number]];
        this.#checkVersions({ cluster, rules }, `entry ${index}`);
        const next = { cluster: Math.max(this.#clusterVersion, cluster), rules: Math.max(this.#machineVersion, rules) };
        yield* this.#machine[Internal.prepareRules]?.(this.#machineVersionOf(next)) ?? [];
        this.#setVersions(next);
        return [];
      }
      default:
        // Skipping an unknown entry would make this replica diverge from those that understand it.
        throw new InvariantError(`entry ${index} has a kind that this release does not support; ${UPGRADE_ADVICE}`);
    }
  }

  /**
   * Opens a session. It evicts only idle sessions, because an active client that lost its session would open a new one,
   * and so evict the next client. Entries of release 0.1 (`isOld`) evict active sessions too, as that release did.
   */
  #open(index: number, token: string, maxSessions: number, isOld: boolean): Results {
    if (!isOld) {
      while (this.#sessions.size >= maxSessions && this.hasRoom(maxSessions)) this.#dropOldest();
      if (this.#sessions.size >= maxSessions) return null;
    }
    this.#sessions.add(index, new Session(index, token, 0, this.#timeMs));
    if (isOld) this.#evictSessions(maxSessions);
    return [index];
  }

  /**
   * Applies the commands of each batch, except for duplicates, and returns one `Results` for each batch. A slot of a
   * batch holds a command, or null if the client has cancelled the command. If a retry cancels other commands than the
   * original did, the copy that comes first in the log decides.
   *
   * A small command can have a large result. So from cluster version 3 on, a batch ends early once its results fill a
   * reply, and the client sends the remaining commands again. The whole entry has a limit too, so a batch of a bundle
   * may get no results at all. The leader then proposes that batch again.
   */
  *#applyBatches(batches: readonly Batch<C>[], context: ApplyContext): Steps<Results[]> {
    const machine = this.#machine;
    const resultsByBatch: Results[] = [];
    const isBounded = supports(this.#clusterVersion, "boundedResults");
    let bytes = 0;
    for (let at = 0; at < batches.length; at++) {
      const batch = batches[at] as Batch<C>;
      const firstSeq = batch[BatchAt.firstSeq];
      const slots = batch[BatchAt.slots];
      const session = this.#touch(batch[BatchAt.session], batch[BatchAt.token]);
      if (session === undefined) {
        resultsByBatch.push(null);
        continue;
      }
      const results = new Array<Result>(slots.length);
      const maxBytes = isBounded ? Math.min(bytes + MAX_REPLY_BYTES, MAX_ENTRY_RESULT_BYTES) : Infinity;
      for (let i = 0; i < slots.length; i++) {
        if (bytes >= maxBytes) {
          results.length = i;
          break;
        }
        const command = slots[i] as C | null;
        const cached = dedup(session, firstSeq + i);
        if (cached !== undefined) {
          results[i] = cached;
        } else if (command === null) {
          results[i] = null;
        } else {
          if (mustPause() && machine[Internal.stepsOf] !== undefined) yield;
          this[Internal.newCommands]++;
          charge(COMMAND_WORK);
          const steps = machine[Internal.stepsOf]?.(command, context);
          const returned = steps === undefined ? machine.apply(command, context) : yield* steps;
          results[i] = this[Internal.lostResults].toCached(session.id, firstSeq + i, returned);
        }
        const result = results[i];
        if (typeof result === "object" && result !== null) bytes += result.length;
      }
      if (results.length > 0) this.#cache(session, firstSeq + results.length - 1, results, context);
      resultsByBatch.push(results);
    }
    return resultsByBatch;
  }

  /**
   * Caches the results of a request that ends with the sequence number `last`, unless the session has already reached
   * that number, in which case the request is a duplicate.
   */
  #cache(session: Session, last: number, results: readonly Result[], { rules }: ApplyContext): void {
    if (last <= session.last) return;
    this.#resultBytes += bytesOf(results) - bytesOf(session.results);
    session.last = last;
    session.results = results;
    if (this.#resultBytes <= this.#maxResultBytes) return;
    // Version 0 is a log of release 0.1, which evicted whole sessions instead of their results.
    if (rules === 0) {
      this.#evictSessions(Infinity);
    } else {
      this.#evictResults();
    }
  }

  /** Evicts cached results in LRU order. A client that retries such a command learns only that it was applied. */
  #evictResults(): void {
    while (this.#resultBytes > this.#maxResultBytes) {
      const session = this.#sessions.sweep();
      if (session === undefined) return;
      this.#resultBytes -= bytesOf(session.results);
      session.results = [];
    }
  }

  /**
   * Returns the session and marks it as most recently used. Returns undefined if it does not exist or the token is
   * wrong.
   */
  #touch(id: number, token: Proof): Session | undefined {
    const session = this.#sessions.get(id);
    // A null token means that the leader has already verified the client's token.
    if (session === undefined || (token !== null && session.token !== token)) return undefined;
    session.usedAtMs = this.#timeMs;
    this.#sessions.touch(session);
    return session;
  }

  #drop(id: number): boolean {
    this.#resultBytes -= bytesOf(this.#sessions.get(id)?.results ?? []);
    return this.#sessions.delete(id);
  }

  /** Evicts the least recently used sessions, idle or not, as release 0.1 did. */
  #evictSessions(maxSessions: number): void {
    // Keep the newest session, which has just been opened or used.
    while (this.#sessions.size > 1) {
      if (this.#sessions.size <= maxSessions && this.#resultBytes <= this.#maxResultBytes) break;
      this.#dropOldest();
    }
  }

  #dropOldest(): void {
    const { oldest } = this.#sessions;
    if (oldest !== undefined) this.#drop(oldest.id);
  }

  /**
   * Captures the state at the time of the call. It must not be a generator, which would read the state only when
   * iterated.
   */
  snapshot(): Iterable<Uint8Array> {
    this[Internal.newCommands] = 0;
    return this.#withSessions(listedChunks("snapshot", snapshotOf(this.#machine)));
  }

  /** @internal Whether the state machine has a `canonicalSnapshot`. */
  get isComparable(): boolean {
    return this.#machine.canonicalSnapshot !== undefined;
  }

  /** @internal Like `snapshot`, but with the same bytes on all replicas. */
  canonicalSnapshot(): Iterable<Uint8Array> {
    return this.#withSessions(listedChunks("canonicalSnapshot", this.#machine.canonicalSnapshot?.() ?? []));
  }

  /** Puts the header and the sessions before the state machine's chunks. */
  #withSessions(state: Iterable<Uint8Array>): Iterable<Uint8Array> {
    const chunks = chunksOf(this.#sessions);
    const header: Header = [this.#machineVersion, chunks.length, this.#timeMs, ...writtenLimits(this.#limits)];
    return allChunks(encode([...clusterTag(this.#clusterVersion), ...header]), chunks, state);
  }

  /** @internal */
  readonly [Internal.streamsRestore] = true;

  restore(chunks: SnapshotChunks): void | Promise<void> {
    return chunks[Internal.isBuffered] ? this.#restore(chunks, () => chunks.take()) : this.#restoreFromDisk(chunks);
  }

  async #restoreFromDisk(chunks: SnapshotChunks): Promise<void> {
    const ownChunks = await takeSessionChunks(chunks);
    // A state machine that cannot stream its chunks from disk needs all of them in memory first.
    if (this.#machine[Internal.streamsRestore] !== true) await chunks[Internal.prefetch](/* isAll */ true);
    return this.#restore(chunks, () => ownChunks.shift() as Uint8Array);
  }

  /** `take` returns the next of the chunks that precede the state machine's. */
  #restore(chunks: SnapshotChunks, take: () => Uint8Array): void | Promise<void> {
    const first = take();
    const old = chunks.isOld ? this.#oldFormat.snapshot(first) : undefined;
    const [cluster, header] = splitClusterTag(old === undefined ? (decodePooled(first) as unknown[]) : OLD_HEADER);
    const [rules, sessionChunks, timeMs, ...limits] = header as Header;
    this.#checkVersions({ cluster, rules }, "the snapshot");
    const rows = [...(old?.sessions ?? [])];
    for (let i = 0; i < sessionChunks; i++) rows.push(...(decodePooled(take()) as SessionRow[]));
    const adopt = (): void => {
      this.#setVersions({ cluster, rules });
      this.#timeMs = timeMs;
      this.#limits = limitsIn(limits);
      this.#sessions.clear();
      this.#resultBytes = 0;
      for (const [id, token, last, usedAtMs, ...results] of rows) {
        const session = new Session(id, token, last, usedAtMs);
        session.results = results;
        this.#sessions.add(id, session);
        this.#resultBytes += bytesOf(results);
      }
    };
    const restoring = restoreInto(this.#machine, old?.parts ?? chunks);
    if (restoring instanceof Promise) return restoring.then(adopt);
    adopt();
  }

  /**
   * A state machine that `followsClusterVersion` uses the cluster version as its own, except in a log of release 0.1.
   */
  #machineVersionOf({ cluster, rules }: Versions): number {
    return rules > 0 && this.#machine.followsClusterVersion ? cluster : rules;
  }

  #setVersions(versions: Versions): void {
    this.#clusterVersion = versions.cluster;
    this.#machineVersion = this.#machineVersionOf(versions);
    this.#machine[Internal.onClusterVersion]?.(versions.cluster);
    this.#machine.onRules?.(this.#machineVersion);
  }

  /** Throws an InvariantError if this server does not support the versions. `what` names the entry or snapshot. */
  #checkVersions({ cluster, rules }: Versions, what: string): void {
    if (cluster > CLUSTER_VERSION) {
      const known = `this server supports up to ${CLUSTER_VERSION}`;
      throw new InvariantError(`${what} needs cluster version ${cluster}, and ${known}; ${UPGRADE_ADVICE}`);
    }

    if (rules <= this.#maxMachineVersion) return;
    const known = `this server supports up to ${this.#maxMachineVersion}`;
    throw new InvariantError(`${what} needs state machine version ${rules}, and ${known}; ${UPGRADE_ADVICE}`);
  }
}

export const UPGRADE_ADVICE = "run the release that the others run";

/** The header in the first chunk of a snapshot: the fields that follow the cluster version tag. */
type Header = [rules: number, sessionChunks: number, timeMs: number, ...limits: WrittenLimits];
const OLD_HEADER: Header = [0, 0, 0, 0, 0, 0];

function isVersionEntry(entry: unknown): boolean {
  return Array.isArray(entry) && entry[0] === EntryKind.rules;
}

// A user's subclass may have a property of its own with the name of this internal getter.
allowShadowing(Sessions.prototype, ["isComparable"]);
