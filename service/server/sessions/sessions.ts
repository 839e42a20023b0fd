// `Sessions` is the replicated state of a service: a state machine, such as the key/value store, together with the
// client sessions that make its commands exactly-once. The apply loop (../rsm.ts) passes it every committed entry.
//
// This file only hands each entry to the part that it is for. A client's request goes on to batch-applier.ts.
//
//     dedup.ts              tells a retry from a new command
//     session-table.ts      holds the sessions, and evicts them
//     batch-applier.ts      applies a client's commands, within bounds on time and bytes
//     versions-in-force.ts  switches all servers to new behaviour at the same log index
//     snapshotter.ts        saves and restores all of the above
//     ../../old/            replays old logs and snapshots
//
// Two version numbers say how an entry is applied. The *cluster version* covers kvraft's own entries and snapshots.
// `rules`, the state machine's version, covers its commands.

import { Internal, InvariantError, runToEnd, type Steps } from "../../../runtime/index.js";
import { BundleEntryAt, CompareEntryAt, EndEntryAt, EntryKind, OpenEntryAt, PlainEntryAt } from "../../entries.js";
import type { Batch, Entry } from "../../entries.js";
import type { ResultEncoder } from "../../lost-results.js";
import { CompatibleSessionTable, inCurrentFormat, PLAIN_FORMAT, type OldFormat } from "../../old/format-1.js";
import { followsOldRule } from "../../old/rules.js";
import type { SnapshotChunks } from "../../snapshot-chunks.js";
import { decodeLimits, NO_LIMITS } from "../../state-machine.js";
import type { ApplyContext, LogPosition, Replicated, StateLimits, StateMachine } from "../../state-machine.js";
import { CLUSTER_VERSION, FIRST_RULES, MIN_SERVING_VERSION } from "../../versions.js";
import { BatchApplier, ResultBudget } from "./batch-applier.js";
import type { Session } from "./dedup.js";
import { Outcome, type Results } from "./entry-results.js";
import type { SessionRow } from "./session-chunks.js";
import type { SessionTable } from "./session-table.js";
import { Snapshotter, type Settings } from "./snapshotter.js";
import { UPGRADE_ADVICE, VersionsInForce } from "./versions-in-force.js";

export type { OldFormat, Results, SessionRow };

export interface SessionsOptions<C> {
  /** The newest state machine version that this server supports. */
  readonly newestRules?: number;
  /** The newest cluster version that this server supports. */
  readonly newestClusterVersion?: number;
  /** Converts the entries and snapshots of data format 1. */
  readonly old?: OldFormat<C>;
  /** Maximum bytes of cached command results, not counting numbers. Beyond it, results are evicted in LRU order. */
  readonly maxResultBytes?: number;
  /** A session that has been idle for this long may be evicted for a new one. */
  readonly idleMs?: number;
}

/** The default idle timeout of a session. A client replaces an idle session well before this time. */
export const SESSION_IDLE_MS = 30_000;
const DEFAULT_MAX_RESULT_BYTES = 64 << 20;

/**
 * Applies each client command exactly once, for any state machine. `C` is the type of its commands, and `R` of their
 * results. The sessions are replicated state: they change only by applying the log.
 */
export class Sessions<C, R> implements Replicated<Entry<C>, Results> {
  /** @internal Called for an entry that asks the servers to compare their states. The node then hashes this one. */
  onCompare: ((index: number, isUrgent: boolean) => void) | undefined;

  readonly #machine: StateMachine<C, R>;
  readonly #versions: VersionsInForce;
  readonly #settings: Settings = { timeMs: 0, limits: NO_LIMITS };
  readonly #table: SessionTable;

  readonly #batchApplier: BatchApplier<C, R>;
  readonly #snapshotter: Snapshotter<C, R>;
  readonly #oldFormat: OldFormat<C>;

  constructor(machine: StateMachine<C, R>, options: SessionsOptions<C> = {}) {
    const idleMs = options.idleMs ?? SESSION_IDLE_MS;
    const maxResultBytes = options.maxResultBytes ?? DEFAULT_MAX_RESULT_BYTES;
    const { newestClusterVersion = CLUSTER_VERSION, newestRules = FIRST_RULES } = options;
    const versions = new VersionsInForce(machine, { cluster: newestClusterVersion, rules: newestRules });
    const table = new CompatibleSessionTable({ idleMs, maxResultBytes }, versions);

    this.#machine = machine;
    this.#versions = versions;
    this.#table = table;
    this.#oldFormat = options.old ?? PLAIN_FORMAT;
    this.#batchApplier = new BatchApplier(machine, table);
    this.#snapshotter = new Snapshotter({ versions, settings: this.#settings, table, machine }, this.#oldFormat);
  }

  // ---- applying entries ---------------------------------------------------------------------------------------------

  apply(written: Entry<C>, position: LogPosition): Results {
    return runToEnd(this[Internal.applyInSteps](written, position));
  }

  /** @internal Like `apply`, but as a generator, which yields wherever the caller may pause for the event loop. */
  *[Internal.applyInSteps](written: Entry<C>, { index, term }: LogPosition): Steps<Results> {
    const entry = inCurrentFormat(written, this.#versions.rules, this.#oldFormat);
    const context = { index, term, rules: this.#versions.rules, limits: this.#settings.limits };

    // An entry is an array that begins with its kind (../../entries.ts).
    switch (entry[0]) {
      // One request of a client, or several that share an entry.
      case EntryKind.batch: {
        const resultsByBatch = yield* this.#applyBatches([entry], context);
        return resultsByBatch[0] as Results;
      }
      case EntryKind.bundle:
        return yield* this.#applyBatches(entry[BundleEntryAt.batches], context);

      // A client opens or closes its session. The session's id is the index of the entry that opens it.
      case EntryKind.open: {
        const token = entry[OpenEntryAt.token];
        const maxSessions = entry[OpenEntryAt.maxSessions];
        const isOpened = this.#table.open(index, token, maxSessions, this.#settings.timeMs);
        return isOpened ? Outcome.sessionOpened(index) : Outcome.tooManySessions;
      }
      case EntryKind.end: {
        const session = this.#table.use(entry[EndEntryAt.session], entry[EndEntryAt.token], this.#settings.timeMs);
        if (session === undefined) return Outcome.notAdmitted;
        this.#table.close(session);
        return Outcome.done();
      }

      // The other entries have no session, and nothing deduplicates them.
      case EntryKind.plain:
        yield* this.#applyPlainCommand(entry[PlainEntryAt.command], context);
        return Outcome.done();
      case EntryKind.settings: {
        const [, timeMs, ...limits] = entry;
        // A new leader continues from the last time that it has applied, which may not be the last in the log.
        this.#settings.timeMs = Math.max(this.#settings.timeMs, timeMs);
        this.#settings.limits = decodeLimits(limits);
        return Outcome.done();
      }
      case EntryKind.rules:
        yield* this.#versions.raise(entry, index);
        return Outcome.done();
      case EntryKind.compare:
        this.onCompare?.(index, entry[CompareEntryAt.isUrgent]);
        return Outcome.comparingAt(index);
      case EntryKind.pass:
        // A no-op. With `readMode: "log"`, a leader commits one before it answers a query, to prove that it still
        // leads.
        return Outcome.done();

      default:
        // Skipping an unknown entry would make this server diverge from those that understand it.
        throw new InvariantError(`entry ${index} has a kind that this release does not support; ${UPGRADE_ADVICE}`);
    }
  }

  #applyBatches(batches: readonly Batch<C>[], context: ApplyContext): Steps<Results[]> {
    const budget = new ResultBudget(followsOldRule(this.#versions.clusterVersion, "unboundedResults"));
    return this.#batchApplier.apply(batches, context, this.#settings.timeMs, budget);
  }

  /** Applies a command of the leader's own, such as a lease's expiry. Its result is dropped. */
  *#applyPlainCommand(command: C, context: ApplyContext): Steps {
    // `stepsOf` returns a generator if the command is long, so that it can pause.
    const steps = this.#machine[Internal.stepsOf]?.(command, context);
    if (steps === undefined) {
      this.#machine.apply(command, context);
    } else {
      yield* steps;
    }
  }

  // ---- snapshots ----------------------------------------------------------------------------------------------------

  /** Captures the state at the time of the call, so it is no generator. It restarts the count of new commands. */
  snapshot(): Iterable<Uint8Array> {
    this.#batchApplier.commandsSinceSnapshot = 0;
    return this.#snapshotter.take();
  }

  /** @internal Like `snapshot`, but with the same bytes on all servers. */
  canonicalSnapshot(): Iterable<Uint8Array> {
    return this.#snapshotter.takeCanonical();
  }

  /** Restores a snapshot. Its first chunks have a header and the sessions, and the rest are the state machine's. */
  restore(chunks: SnapshotChunks): void | Promise<void> {
    return this.#snapshotter.restore(chunks);
  }

  /** @internal `restore` also takes a snapshot that is still on disk. */
  readonly [Internal.streamsRestore] = true;

  /** Whether a snapshot may be read while later commands are applied. */
  get hasStableSnapshots(): boolean {
    return this.#machine.hasStableSnapshots ?? false;
  }

  /** @internal Whether the state machine has a `canonicalSnapshot`. */
  get isComparable(): boolean {
    return this.#machine.canonicalSnapshot !== undefined;
  }

  // ---- what the rest of the server reads ----------------------------------------------------------------------------

  get size(): number {
    return this.#table.size;
  }

  /** Whether the session exists and has this token. A session never changes its owner, so the check cannot go stale. */
  isOwner(id: number, token: string): boolean {
    return this.#table.peek(id)?.token === token;
  }

  /** Whether a session could be opened at log time `timeMs`: fewer than `maxSessions` exist, or one can be evicted. */
  hasRoom(maxSessions: number, timeMs = this.#settings.timeMs): boolean {
    return this.#table.hasRoom(maxSessions, timeMs);
  }

  /** The state machine version that applies to the next entry. It is 0 for a log without a version entry. */
  get rules(): number {
    return this.#versions.rules;
  }

  get clusterVersion(): number {
    return this.#versions.clusterVersion;
  }

  /** Whether the log has reached the cluster version from which a server serves. */
  get isServing(): boolean {
    return this.#versions.clusterVersion >= MIN_SERVING_VERSION;
  }

  /** The log time: a replicated clock that each leader advances in turn while the service runs. */
  get timeMs(): number {
    return this.#settings.timeMs;
  }

  get limits(): StateLimits {
    return this.#settings.limits;
  }

  /** @internal */
  sessionOf(id: number): Pick<Session, "lastSeq" | "results"> | undefined {
    return this.#table.peek(id);
  }

  /** @internal The number of client commands since the last snapshot or backup. It is not replicated. */
  get newCommands(): number {
    return this.#batchApplier.commandsSinceSnapshot;
  }

  /** @internal It knows why results could not be encoded, which is not replicated. */
  get resultEncoder(): Pick<ResultEncoder, "explain"> {
    return this.#batchApplier.encoder;
  }
}
