// Estimates the disk space that one group's next snapshot needs and would free, and compacts the group's log on
// request. keeper.ts and snapshot-planner.ts decide when.
//
// The log is a series of segment files, and a snapshot frees only those segments that it covers completely. There are
// two ways to take one:
// - A plain snapshot just saves the state. The current segment usually has later entries, and so stays on disk.
// - A compaction first closes the current segment, and waits until it is applied. Its snapshot then frees the whole
//   log.
//
// A snapshot holds the state, and also the history (the past revisions of keys) if the disk has room for that.

import { ignoreExpected, Internal, type Clock } from "../../../runtime/index.js";
import { MAP_SHARD } from "../../../shards/internal.js";
import { DiskFullError, type DurableStorage } from "../../../storage/index.js";
import { reportTo, type Logger } from "../../../transport/index.js";
import type { Group } from "../group/group.js";
import type { ReplayCheck } from "./replay-check.js";
import { LONG_LOG_BYTES } from "./snapshot-rules.js";

/** Covers what a snapshot holds beside the keys, such as sessions, and the first block of a new segment. */
const OVERHEAD_BYTES = 16 << 10;
const POLL_MS = 10;
/** A compaction waits for each step this long, not counting the time in which the disk works. */
const STEP_TIMEOUT_MS = 1000;
const MAX_NOOPS = 1024;
/** An attempt that has failed is repeated after this long, or after this many times its duration. */
const MIN_RETRY_MS = 1000;
const RETRY_FACTOR = 4;

/**
 * The outcome of a compaction. "behind" means that the replica has not applied its log, for example because the group
 * has no leader.
 */
export type Outcome = "freed" | "no room" | "behind";

/** A record of a group's last compaction, to estimate the space that another would free. */
interface LastCompaction {
  readonly outcome: Outcome;
  /** The size of the files that it left. If it freed the log, that is only the snapshot. */
  readonly fileBytes: number;
  /** The size of the state, and the index of the last applied entry, when its snapshot began. */
  readonly stateBytes: number;
  readonly applied: number;
  /** When the backoff before another attempt is over. */
  retryAtMs: number;
}

/** A snapshot also holds the shard map and the parts of arriving shards, which the store's status leaves out. */
export function stateBytesOf({ kv }: Group): number {
  if (kv === null) return 0;
  let bytes = kv.status().bytes + (kv.group.slots.get(MAP_SHARD)?.store?.bytes ?? 0);
  for (const { arrival } of kv.group.slots.values()) bytes += arrival?.received ?? 0;
  return bytes;
}

/** Returns the size of a group's state and history. It is 0 for a custom state machine, whose size is unknown. */
export function liveBytesOf(group: Group): number {
  return stateBytesOf(group) + (group.kv?.status().historyBytes ?? 0);
}

/**
 * The files of one group, as the node's space keeper sees them: what their next snapshot needs, and what it would free.
 */
export class GroupSpace {
  readonly group: Group;
  readonly takesSnapshots: boolean;
  readonly replay: ReplayCheck;
  /**
   * True while a compaction takes its snapshot. When space is tight, the keeper replaces snapshots with compactions,
   * and it must not do so with this one.
   *
   * It deliberately stays true if that snapshot throws. The next plain snapshot then runs, meets the same error, and
   * reports it to its caller or stops the group.
   */
  isInOwnSnapshot = false;
  /** A compaction that is about to replace the log, so that a plain snapshot is needless. It never rejects. */
  plannedCompaction: Promise<void> | undefined;
  readonly #storage: DurableStorage;
  readonly #clock: Clock;
  readonly #report: (error: unknown) => void;
  #last: LastCompaction | undefined;
  /** The index of the last snapshot that `compactFully` took to drop the history. */
  #minimalSnapshotIndex = 0;
  /** The index of the snapshot after the last compaction. */
  #compactedIndex = 0;
  #compacting: Promise<void> | null = null;

  constructor(
    group: Group,
    storage: DurableStorage,
    takesSnapshots: boolean,
    clock: Clock,
    logger: Logger,
    replay: ReplayCheck,
  ) {
    this.group = group;
    this.replay = replay;
    this.#storage = storage;
    this.takesSnapshots = takesSnapshots;
    this.#clock = clock;
    this.#report = reportTo({ logger, group: group.name }, "logging a no-op entry has failed");
  }

  /** Whether the log has a write for which there is no space. */
  get isBlocked(): boolean {
    return this.#storage.health.state === "full";
  }

  /** The outcome of the last compaction. */
  get outcome(): Outcome | undefined {
    return this.#last?.outcome;
  }

  get isSaving(): boolean {
    return this.#storage.stats().isSavingSnapshot;
  }

  get isCompacting(): boolean {
    return this.#compacting !== null;
  }

  /** At most this much of the log's data is in memory. */
  get maxResidentBytes(): number {
    return this.#storage[Internal.paging]?.memoryBytes ?? Infinity;
  }

  get logBytes(): number {
    return this.#storage.stats().logBytes;
  }

  get fileBytes(): number {
    const { logBytes, snapshotBytes } = this.#storage.stats();
    return logBytes + snapshotBytes;
  }

  /** What a compaction would free. A write in flight already takes space, but is not part of the log yet. */
  get freeableBytes(): number {
    return this.fileBytes + this.#storage.stats().busyBytes - this.neededBytes;
  }

  /** The estimated size of the next snapshot, without the history. */
  get neededBytes(): number {
    if (!this.takesSnapshots) return 0;
    const { kv, raft, service } = this.group;
    // A state is no larger than the snapshot and the log that led to it. That bound is all that is known of a custom
    // state machine (`kv` is null), and of a state that is still being restored.
    const upperBound = this.#storage.stats().snapshotBytes + raft.stateSize();
    return (
      OVERHEAD_BYTES + (kv === null || service.rsm.isRestoring ? upperBound : Math.min(upperBound, this.#stateBytes))
    );
  }

  /** Whether the snapshot on disk is larger than one without the history would be. */
  get #holdsHistory(): boolean {
    const historyBytes = this.group.kv?.status().historyBytes ?? 0;
    return historyBytes > OVERHEAD_BYTES && this.#storage.stats().snapshotBytes > this.neededBytes;
  }

  /** Whether the snapshot on disk holds a history that no compaction has tried to drop yet. */
  get #mayDropHistory(): boolean {
    return this.#holdsHistory && this.#storage.stats().snapshotIndex !== this.#minimalSnapshotIndex;
  }

  /** The index of the newest snapshot, which may not be saved yet. */
  get #snapshotIndex(): number {
    return this.group.raft.status().lastIncludedIndex;
  }

  get #stateBytes(): number {
    return stateBytesOf(this.group);
  }

  /**
   * Whether a compaction is worth trying, because it may free at least `bytes`. A "strict" estimate counts only the
   * space that it is sure to free.
   */
  mayFree(bytes: number, estimate: "strict" | "lenient"): boolean {
    const last = this.#last;
    const { failure, kv, service } = this.group;
    if (!this.takesSnapshots || failure !== null || this.#storage.health.state === "failed") return false;

    // After a snapshot that this class has not taken, the figures are stale.
    if (last === undefined || this.#snapshotIndex !== this.#compactedIndex) return true;

    const leftWorkUndone = this.#mayDropHistory || last.outcome !== "freed";
    if (leftWorkUndone && this.#clock.now() >= last.retryAtMs) return true;

    const hasAppliedMore = service.lastApplied > last.applied;
    // A follower applies entries even while its log has no space to store them. Once a snapshot covers those entries,
    // the log need not store them, and is unblocked.
    if (this.isBlocked && last.outcome === "freed" && hasAppliedMore) return true;
    // Any command of a custom state machine may have made it smaller.
    if (kv === null) return hasAppliedMore;

    // A compaction frees what the files have grown by, except what the new snapshot needs for a larger state. A lenient
    // estimate ignores that exception.
    const fileGrowth = this.fileBytes - last.fileBytes;
    const stateGrowth = this.#stateBytes - last.stateBytes;
    if (estimate === "lenient" && stateGrowth > 0) return fileGrowth >= bytes;
    return fileGrowth - stateGrowth >= bytes;
  }

  limitSegments(bytes: number): void {
    this.#storage.limitSegments?.(bytes);
  }

  /** Lets a compaction that has found no room be repeated at once. */
  endBackoff(): void {
    if (this.#last !== undefined) this.#last.retryAtMs = 0;
  }

  /** Runs one compaction, or waits for the one in progress. @throws the signal's reason, or what the snapshot throws */
  compact(signal: AbortSignal): Promise<void> {
    this.#compacting ??= this.#runCompaction(signal).finally(() => (this.#compacting = null));
    return this.#compacting;
  }

  /**
   * Frees as much as possible, for a full disk. It runs one compaction, and a second one if the snapshot still holds
   * the history, as it does if it began while there was room.
   */
  async compactFully(signal: AbortSignal): Promise<void> {
    await this.compact(signal);
    if (!this.#holdsHistory) return;

    const { service } = this.group;
    const { snapshotIndex } = this.#storage.stats();
    // Only a later index can replace a snapshot.
    if (service.lastApplied <= snapshotIndex) this.#logNoops(1);
    await this.#until(() => service.lastApplied > snapshotIndex, signal);
    await this.compact(signal);
    if (this.#storage.stats().snapshotIndex > snapshotIndex) {
      this.#minimalSnapshotIndex = this.#storage.stats().snapshotIndex;
    }
  }

  /** A removed snapshot takes space for as long as it is open. */
  async closeSuperseded(): Promise<void> {
    await this.#storage.closeSuperseded?.();
  }

  /**
   * Polls until `isDone`, and resolves to false after `STEP_TIMEOUT_MS`. A poll after which the disk is busy does not
   * count towards that timeout.
   */
  async #until(isDone: () => boolean, signal: AbortSignal): Promise<boolean> {
    let idleMs = 0;
    while (!isDone() && idleMs < STEP_TIMEOUT_MS) {
      await this.#clock.sleep(POLL_MS, signal);
      if (!this.#storage.isBusy) idleMs += POLL_MS;
    }
    return isDone();
  }

  async #runCompaction(signal: AbortSignal): Promise<void> {
    const begunMs = this.#clock.now();
    const { service } = this.group;
    const until = (isDone: () => boolean): Promise<boolean> => this.#until(isDone, signal);
    const storage = this.#storage;

    // 1. Close the current segment, which is what `shrink` does. `closedIndex` is null until the storage has begun a
    // new segment, which takes space. It is then the index that a snapshot must reach to free the old ones.
    storage.shrink?.();
    await until(() => storage.closedIndex !== null);
    const index = storage.closedIndex ?? 0;

    // 2. Wait until the closed segments are applied.
    const hasApplied = (): boolean => service.lastApplied >= index && !service.rsm.isRestoring;
    const isAppliedInTime = await until(hasApplied);
    // The segment may end with a change of members, which the state machine never sees, so give it later entries to
    // apply. Do not try that with a blocked log: on a single node, those entries could not commit.
    if (!isAppliedInTime && !this.isBlocked) {
      this.#logNoops(index - service.lastApplied);
      await until(hasApplied);
    }
    const isComplete = hasApplied();
    const stateBytes = this.#stateBytes;
    const applied = service.lastApplied;

    // 3. Take the snapshot.
    let snapshot: "skipped" | "saved" | "no room" = "skipped";
    if (this.#shouldSnapshot(isComplete)) {
      snapshot = await this.#trySnapshot();
      // The first call may only have waited for an earlier snapshot that then found no room.
      if (snapshot === "no room") snapshot = await this.#trySnapshot();
    }
    await until(() => !this.isSaving);

    // 4. Record the outcome.
    const hasNewSegment = storage.closedIndex !== null;
    let outcome: Outcome = isComplete ? "freed" : "behind";
    if (snapshot === "no room" || !hasNewSegment) outcome = "no room";

    const nowMs = this.#clock.now();
    const backoffMs = snapshot === "no room" ? Math.max(MIN_RETRY_MS, RETRY_FACTOR * (nowMs - begunMs)) : 0;
    // Entries that were written meanwhile count towards the next compaction.
    const fileBytes = outcome === "freed" ? storage.stats().snapshotBytes : this.fileBytes;
    this.#last = { outcome, fileBytes, stateBytes, applied, retryAtMs: nowMs + backoffMs };
    this.#compactedIndex = this.#snapshotIndex;
  }

  /** Whether a compaction takes its snapshot. `isComplete` says whether the closed segments are applied. */
  #shouldSnapshot(isComplete: boolean): boolean {
    const { raft, service } = this.group;
    if (service.rsm.isRestoring || this.replay.awaitsCopy) return false;
    if (isComplete || this.isBlocked) return true;

    // This snapshot cannot free the segments. If it is larger than the last, it could take the room of the one that
    // can.
    const grows = this.neededBytes > this.#storage.stats().snapshotBytes + OVERHEAD_BYTES;
    // A snapshot in the middle of a long replay would leave the rest to be replayed at the next start.
    const isReplaying = this.replay.loading !== null && raft.stateSize() >= LONG_LOG_BYTES;
    return !grows && !isReplaying;
  }

  /**
   * Logs no-op entries, so that the next snapshot gets a higher index. A segment can be deleted only once a snapshot
   * reaches the highest index that was ever written to it, even if that entry has been truncated since.
   */
  #logNoops(count: number): void {
    const logNoop = (): Promise<unknown> => this.group.integrity.logNoop().catch(ignoreExpected);
    Promise.all(Array.from({ length: Math.min(count, MAX_NOOPS) }, logNoop)).catch(this.#report);
  }

  async #trySnapshot(): Promise<"saved" | "no room"> {
    this.isInOwnSnapshot = true;
    let hasRoom = true;
    try {
      await this.group.snapshot();
    } catch (error) {
      if (!(error instanceof DiskFullError)) throw error;
      hasRoom = false;
    }
    this.isInOwnSnapshot = false;
    return hasRoom ? "saved" : "no room";
  }
}
