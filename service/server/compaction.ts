// Log compaction: decides when a server takes a snapshot, and streams it to the log.
//
// A snapshot is normally *throttled*: it sleeps between its writes, so that clients keep most of the CPU. A snapshot of
// a large state therefore takes long, and the log grows meanwhile. That growth is the log's *gain*. To bound the log,
// the gain is tied to the bytes that the snapshot has written so far:
//
//   gain above                      effect
//   written / 4                     the snapshot runs without its throttle
//   (maxRaftState + written) / 2    new entries wait, if the option `growsWithState` is set
//
// `maxRaftState` is the configured size of the log. For example, if it is 64 MiB and 40 MiB are written, the two
// thresholds are 10 and 52 MiB. New entries wait only for the next chunks, not for the end of the snapshot, so writers
// slow down but do not stall.
//
// The option `growsWithState` is for a large state. It lets the log grow by the size of the last snapshot before the
// next is taken, even beyond `maxRaftState`. It also turns on the limits at which new entries wait (`isFull`).
//
// A server that starts with a long log takes no snapshot until it has replayed that log. A snapshot from the middle of
// the replay would leave the rest in the log, for the next start to replay again. The delayed snapshot is not
// throttled.

import type { ReplicatedLog } from "../../consensus/index.js";
import { Internal, type Runtime } from "../../runtime/index.js";
import { StoppedError } from "../errors.js";
import { joinChunks, streamChunks } from "../snapshot-chunks.js";
import type { Replicated } from "../state-machine.js";
import type { Rebuild } from "./rebuild.js";
import type { ReadableState } from "./state-access.js";

/**
 * A snapshot starts at this fraction of the target log size, leaving room for unapplied entries, which cannot be
 * compacted.
 */
const SNAPSHOT_AT = 0.75;
/** Between two snapshots the log grows by at least this fraction of `maxRaftState`. */
const SNAPSHOT_STEP = SNAPSHOT_AT / 2;
/** A snapshot drops its throttle if the log's gain exceeds this fraction of the bytes that the snapshot has written. */
const UNTHROTTLE_AT = 1 / 4;
/** New entries wait if the log gains more than this fraction of the sum of `maxRaftState` and the bytes written. */
const HOLD_ENTRIES_AT = 1 / 2;
/** A smaller log is replayed within milliseconds, so no snapshot waits for that. */
const NOTICEABLE_LOG_BYTES = 64 << 10;

/** The settings are those of `ServerOptions`. */
interface CompactionOptions {
  readonly maxRaftState: number;
  readonly growsWithState?: boolean;
  readonly maxLogEntries?: number;
  readonly runtime: Runtime;
  /**
   * A node adds this hook. If the node compacts the log in its own way instead of a plain snapshot, for example on a
   * nearly full disk, the hook returns a promise for that.
   */
  readonly [Internal.compactInstead]?: () => Promise<void> | undefined;
}

/** The server whose log is compacted. */
interface CompactingServer {
  readonly log: ReplicatedLog;
  readonly access: ReadableState;
  readonly lastApplied: number;
  /** Whether the state is being replaced, either from a snapshot or by a rebuild. */
  readonly isRestoring: boolean;
  readonly rebuild: Rebuild;
}

export class Compaction {
  /** Whether snapshots have no throttle, for example because the server is about to stop. */
  isInHurry = false;
  readonly #server: CompactingServer;
  readonly #machine: Replicated<never, unknown>;
  readonly #options: CompactionOptions;
  readonly #onSnapshotDue: () => void;
  /** The smallest size of the log since the last snapshot, and the size of that snapshot. */
  #minLogBytes = 0;
  #snapshotBytes = 0;
  /** Entries applied since the last snapshot began. */
  #newEntries = 0;
  /** If the log was still large after the last snapshot, the index at which to take another one. Otherwise Infinity. */
  #backlogEnd = Infinity;
  /** While the server replays the long log that it started with, the last index of that log. Otherwise 0. */
  #replayEnd = 0;
  /** Whether the next snapshot has waited for the end of the replay. */
  #followsReplay = false;
  #saving: Promise<void> | null = null;
  /** The size of the log from which its gain during the snapshot in progress is counted. */
  #gainFrom = 0;
  #writtenBytes = 0;

  /** `onSnapshotDue` must call `snapshot`. That goes through the server, because the server handles its errors. */
  constructor(
    server: CompactingServer,
    machine: Replicated<never, unknown>,
    options: CompactionOptions,
    onSnapshotDue: () => void,
  ) {
    this.#server = server;
    this.#machine = machine;
    this.#options = options;
    this.#onSnapshotDue = onSnapshotDue;
  }

  get isSaving(): boolean {
    return this.#saving !== null;
  }

  get writtenBytes(): number {
    return this.#writtenBytes;
  }

  get #log(): ReplicatedLog {
    return this.#server.log;
  }

  /** The log's *target size*: `maxRaftState`, or the size of the last snapshot if that is larger. */
  get #targetBytes(): number {
    return Math.max(this.#options.maxRaftState, this.#snapshotBytes);
  }

  /** Whether the log has reached its bound, so that new entries must wait. Only a log that `growsWithState` has one. */
  readonly isFull = (): boolean => {
    const { maxRaftState, growsWithState } = this.#options;
    if (!growsWithState || maxRaftState <= 0) return false;
    if (this.#saving !== null && this.#gain() > HOLD_ENTRIES_AT * (maxRaftState + this.#writtenBytes)) return true;

    // Normally the log reaches its target size, and gains less than that again during a snapshot. `maxNormalBytes` adds
    // a margin to that. A log that is even larger also holds back new entries until the committed ones are applied,
    // because no snapshot can compact them before. A rebuild is exempt: it applies nothing until the group has
    // committed more.
    const maxNormalBytes = 2 * this.#targetBytes + maxRaftState;
    if (this.#log.stateSize() <= maxNormalBytes || this.#server.rebuild.isActive) return false;
    const { appliedIndex, commitIndex } = this.#log.status();
    return appliedIndex < commitIndex;
  };

  #gain(): number {
    return this.#log.stateSize() - this.#gainFrom;
  }

  /** Resolves once a snapshot covers all entries that are applied now, or at once if the state is being replaced. */
  async snapshot(): Promise<void> {
    const index = this.#server.lastApplied;
    const compacting = this.#options[Internal.compactInstead]?.();
    if (compacting !== undefined) {
      await compacting;
      if (this.#log.status().killed) throw new StoppedError("this server was stopped");
    }

    // A snapshot in progress may have begun before `index` was applied, so wait for it and check again.
    if (this.#saving !== null) await this.#saving;

    // Save as soon as the state is readable. But if it is being replaced, `refuse` ends the wait without saving: a
    // restore has its snapshot already, and a rebuild is followed by a new one.
    const refuse = (): Promise<void> | null => (this.#server.isRestoring ? Promise.resolve() : null);
    await this.#server.access.whenReadable<void>(() => this.#saveUnlessCovered(index), { refuse });
  }

  async #saveUnlessCovered(index: number): Promise<void> {
    if (index <= this.#log.status().lastIncludedIndex) return;
    this.#saving ??= this.#save().finally(() => (this.#saving = null));
    await this.#saving;
    this.snapshotIfCaughtUp();
  }

  async #save(): Promise<void> {
    this.#backlogEnd = Infinity;
    this.#newEntries = 0;
    const index = this.#server.lastApplied;
    const machine = this.#machine;
    const { view: chunks, signal } = this.#server.access.freeze(() => machine.snapshot());

    // A snapshot may begin before the log has its target size. Growth up to that size does not count as gain.
    this.#gainFrom = Math.max(this.#log.stateSize(), this.#targetBytes);
    this.#writtenBytes = 0;
    const followsReplay = this.#followsReplay;
    this.#followsReplay = false;
    const isUnthrottled = (): boolean =>
      followsReplay || this.isInHurry || this.#gain() > UNTHROTTLE_AT * this.#writtenBytes;

    // If the state machine's chunks are a point-in-time view ("stable"), they are written gradually, `chunkBytes` at a
    // time, while entries are applied. Otherwise they must all be copied now.
    const stream = machine.hasStableSnapshots
      ? streamChunks(chunks, this.#options.runtime, machine.chunkBytes, isUnthrottled)
      : joinChunks(chunks);
    try {
      // The log may keep some of the compacted entries for lagging followers (consensus/core/log-retention.ts).
      await this.#log.saveSnapshot(index, this.#countWritten(stream, signal));
    } catch (error) {
      // The signal aborts if a restore or a rebuild replaces the state, which makes this snapshot pointless.
      if (signal.aborted && error === signal.reason) return;
      throw error;
    }

    this.#snapshotBytes = this.#writtenBytes;
    this.#minLogBytes = this.#log.stateSize();
    if (this.#isWorthSnapshot(this.#minLogBytes, /* fromBytes */ 0)) this.#backlogEnd = this.#log.status().lastIndex;
  }

  async *#countWritten(
    buffers: Iterable<Uint8Array> | AsyncIterable<Uint8Array>,
    signal: AbortSignal,
  ): AsyncGenerator<Uint8Array> {
    for await (const buffer of buffers) {
      signal.throwIfAborted();
      this.#writtenBytes += buffer.length;
      yield buffer;
    }
  }

  /** Call this once the log exists, before any entry is applied. */
  onStart(): void {
    if (this.#options.maxRaftState > 0 && this.#log.stateSize() >= NOTICEABLE_LOG_BYTES) {
      this.#replayEnd = this.#log.status().lastIndex;
    }
  }

  /** Notes that the state is being restored from a snapshot of this size. */
  onRestore(index: number, bytes: number): void {
    this.#snapshotBytes = bytes;
    if (this.#backlogEnd <= index) this.#backlogEnd = Infinity;
  }

  /**
   * Notes that a snapshot has failed. It is retried only when the log has grown again. With `growsWithState`, the
   * log must grow by as much as the failed attempt wrote, just as it must after a successful one.
   */
  onFailed(): void {
    this.#minLogBytes = this.#log.stateSize();
    this.#snapshotBytes = this.#writtenBytes;
  }

  /** Call this after each applied entry. It counts the entry, and begins a snapshot if one is due. */
  onApplied(): void {
    if (this.#options.maxRaftState <= 0) return;
    this.#newEntries++;
    if (this.#server.lastApplied >= this.#replayEnd) this.#snapshotIfDue();
  }

  #snapshotIfDue(): void {
    const bytes = this.#log.stateSize();
    if (bytes < this.#minLogBytes) this.#minLogBytes = bytes;
    const isLarge = this.#isWorthSnapshot(bytes, this.#minLogBytes);
    const hasManyEntries = this.#newEntries >= (this.#options.maxLogEntries ?? Infinity);

    // The first call after a start marks the end of the replay. A snapshot that is due now has been waiting for that.
    if (this.#replayEnd > 0) this.#followsReplay = isLarge || hasManyEntries;
    this.#replayEnd = 0;

    // Either reason is enough. If both hold, the second call does nothing, unless the first could not begin to save.
    if (isLarge) this.#beginUnlessBusy();
    if (hasManyEntries) this.#beginUnlessBusy();
  }

  /**
   * Takes a snapshot that has been waiting for the server to catch up. There are two such cases:
   * - The server has replayed the long log that it started with.
   * - A lagging server has applied its backlog. Its previous snapshot could compact only the entries applied by then,
   *   and left the log large.
   */
  snapshotIfCaughtUp(): void {
    if (this.#replayEnd > 0) this.#snapshotIfReplayed();
    if (this.#backlogEnd === Infinity) return;
    const { appliedIndex, killed } = this.#log.status();
    if (appliedIndex >= this.#backlogEnd && !killed && !this.#server.isRestoring) this.#beginUnlessBusy();
  }

  /** The service may never see the entry at `#replayEnd`: it may be a no-op, or a leader may have truncated it. */
  #snapshotIfReplayed(): void {
    const { appliedIndex, killed, lastIndex } = this.#log.status();
    const isReplayed = appliedIndex >= Math.min(this.#replayEnd, lastIndex);
    if (isReplayed && !killed && !this.#server.isRestoring) this.#snapshotIfDue();
  }

  /** Returns whether a log that has grown from `fromBytes` to `bytes` is worth a snapshot. */
  #isWorthSnapshot(bytes: number, fromBytes: number): boolean {
    const { maxRaftState: limit, growsWithState } = this.#options;
    const step = Math.max(limit * SNAPSHOT_STEP, growsWithState ? this.#snapshotBytes : 0);
    return limit > 0 && bytes >= Math.max(limit * SNAPSHOT_AT, fromBytes + step);
  }

  #beginUnlessBusy(): void {
    if (this.#saving !== null) return;

    // If the hook starts a compaction of its own, no snapshot is needed. `snapshot` asks the hook too, because it is
    // also called on demand.
    const ownCompaction = this.#options[Internal.compactInstead]?.();
    if (ownCompaction === undefined) this.#onSnapshotDue();
  }
}
