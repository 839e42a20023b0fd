// Estimates the disk space that one group's next snapshot needs and would free, and compacts the group's log on
// request. A compaction closes the current log segment, waits until it is applied, and takes the snapshot that lets the
// segment be deleted. keeper.ts and snapshot-planner.ts decide when.
//
// On a nearly full disk, a due snapshot waits until it can free 64 KiB, or about 3 % of the state if that is more.
//
// If a log is larger than the room on its disk, `kvraft snapshot` first begins a new segment, which can take a few
// seconds.

import { ignoreExpected, Internal, type Clock } from "../../runtime/index.js";
import { MAP_SHARD } from "../../shards/internal.js";
import { DiskFullError, type DurableStorage } from "../../storage/index.js";
import { reportTo, type Logger } from "../../transport/index.js";
import type { Group } from "../group/group.js";
import { ReplayCheck } from "./replay-check.js";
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

/** "behind" means that the replica has not applied its log, for example because the group has no leader. */
export type Outcome = "freed" | "no room" | "behind";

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
   * True while a compaction takes its own snapshot, so that keeper.ts does not turn that "plain" snapshot into another
   * compaction. It stays true if that throws, so that the next plain snapshot reports the error to its caller, or stops
   * the group.
   */
  allowsPlainSnapshot = false;
  /** A compaction that is about to replace the log, so that a plain snapshot is needless. It never rejects. */
  plannedCompaction: Promise<void> | undefined;
  readonly #storage: DurableStorage;
  readonly #clock: Clock;
  readonly #report: (error: unknown) => void;
  /** The figures after the last compaction. */
  #last: { outcome: Outcome; fileBytes: number; stateBytes: number; applied: number; retryAtMs: number } | undefined;
  /** The index of a snapshot that is known to be "lean", which means as small as it can be. */
  #leanIndex = 0;
  /** The index of the snapshot after the last compaction. */
  #compactedIndex = 0;
  #compacting: Promise<void> | null = null;

  constructor(
    group: Group,
    storage: DurableStorage,
    takesSnapshots: boolean,
    clock: Clock,
    logger: Logger,
    warn: (message: string) => void,
  ) {
    this.group = group;
    this.replay = new ReplayCheck(group, warn);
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

  /**
   * The estimated size of the next snapshot, without the history (the past revisions of keys). A state is no larger
   * than the snapshot and log that led to it.
   */
  get neededBytes(): number {
    if (!this.takesSnapshots) return 0;
    const { kv, raft, service } = this.group;
    const stored = this.#storage.stats().snapshotBytes + raft.stateSize();
    return OVERHEAD_BYTES + (kv === null || service.isRestoring ? stored : Math.min(stored, this.#stateBytes));
  }

  /** Whether the snapshot on disk is larger than one without the history would be. */
  get #holdsHistory(): boolean {
    const historyBytes = this.group.kv?.status().historyBytes ?? 0;
    return historyBytes > OVERHEAD_BYTES && this.#storage.stats().snapshotBytes > this.neededBytes;
  }

  /** The index of the newest snapshot, which may not be saved yet. */
  get #snapshotIndex(): number {
    return this.group.raft.status().lastIncludedIndex;
  }

  get #stateBytes(): number {
    return stateBytesOf(this.group);
  }

  /**
   * Whether a snapshot may free `bytes`. After keys were deleted, it frees more than the log, because it is smaller
   * than the old snapshot. With `isSure`, the growth of the state is subtracted, because the snapshot must hold it.
   */
  mayFree(bytes: number, isSure: boolean): boolean {
    const last = this.#last;
    const { failure, kv, service } = this.group;
    if (!this.takesSnapshots || failure !== null || this.#storage.health.state === "failed") return false;
    // After a snapshot that this class has not taken, the figures are stale.
    if (last === undefined || this.#snapshotIndex !== this.#compactedIndex) return true;
    const isLean = !this.#holdsHistory || this.#storage.stats().snapshotIndex === this.#leanIndex;
    if ((last.outcome !== "freed" || !isLean) && this.#clock.now() >= last.retryAtMs) return true;
    // A follower applies entries that wait for space, and a snapshot then replaces them.
    if (this.isBlocked && last.outcome === "freed" && service.lastApplied > last.applied) return true;
    // Any command of a custom state machine may have made it smaller.
    if (kv === null) return service.lastApplied > last.applied;
    const shrinkage = last.stateBytes - this.#stateBytes;
    return this.fileBytes - last.fileBytes + (isSure ? shrinkage : Math.max(0, shrinkage)) >= bytes;
  }

  limitSegments(bytes: number): void {
    this.#storage.limitSegments?.(bytes);
  }

  /** Lets a compaction that has found no room be repeated at once. */
  endBackoff(): void {
    if (this.#last !== undefined) this.#last.retryAtMs = 0;
  }

  /**
   * Replaces the log with a snapshot, or waits for the compaction in progress. @throws the signal's reason, or what the
   * snapshot throws
   */
  compactEarly(signal: AbortSignal): Promise<void> {
    return (this.#compacting ??= this.#compact(signal).finally(() => (this.#compacting = null)));
  }

  /** `compactEarly` for a full disk. It also replaces a snapshot that began while there was room for the history. */
  async compact(signal: AbortSignal): Promise<void> {
    await this.compactEarly(signal);
    if (!this.#holdsHistory) return;
    const { service } = this.group;
    const { snapshotIndex } = this.#storage.stats();
    // Only a later index can replace a snapshot.
    if (service.lastApplied <= snapshotIndex) this.#logNoops(1);
    await this.#until(() => service.lastApplied > snapshotIndex, signal);
    await this.compactEarly(signal);
    if (this.#storage.stats().snapshotIndex > snapshotIndex) this.#leanIndex = this.#storage.stats().snapshotIndex;
  }

  /** A removed snapshot takes space for as long as it is open. */
  async closeSuperseded(): Promise<void> {
    await this.#storage.closeSuperseded?.();
  }

  async #until(isDone: () => boolean, signal: AbortSignal): Promise<boolean> {
    for (let idleMs = 0; !isDone() && idleMs < STEP_TIMEOUT_MS; idleMs += this.#storage.isBusy ? 0 : POLL_MS) {
      await this.#clock.sleep(POLL_MS, signal);
    }
    return isDone();
  }

  async #compact(signal: AbortSignal): Promise<void> {
    const begunMs = this.#clock.now();
    const { service } = this.group;
    const until = (isDone: () => boolean): Promise<boolean> => this.#until(isDone, signal);
    const storage = this.#storage;
    // Close the current segment. `closedIndex` is then the index that a snapshot must reach to free it.
    storage.shrink?.();
    await until(() => storage.closedIndex !== null);
    const index = storage.closedIndex ?? 0;
    const hasApplied = (): boolean => service.lastApplied >= index && !service.isRestoring;
    // A blocked log commits nothing on a single node, so the snapshot must not wait for it.
    if (!(await until(hasApplied)) && !this.isBlocked) {
      // The segment may end with a change of members, which the state machine never sees.
      this.#logNoops(index - service.lastApplied);
      await until(hasApplied);
    }
    const isComplete = hasApplied();
    const stateBytes = this.#stateBytes;
    const applied = service.lastApplied;
    // A larger snapshot that leaves the segment in place could take the room of the one that would free it.
    const grows = this.neededBytes > storage.stats().snapshotBytes + OVERHEAD_BYTES;
    // A snapshot in the middle of a long replay would leave the rest to be replayed at the next start.
    const isReplaying = this.replay.loading !== null && this.group.raft.stateSize() >= LONG_LOG_BYTES;
    const mustWait = service.isRestoring || (!isComplete && !this.isBlocked && (grows || isReplaying));
    // The first call may only have waited for a snapshot that had begun earlier.
    const hasRoom = mustWait || (await this.#snapshot()) || (await this.#snapshot());
    await until(() => !this.isSaving);
    const outcome = !hasRoom || storage.closedIndex === null ? "no room" : isComplete ? "freed" : "behind";
    const nowMs = this.#clock.now();
    const retryAtMs = nowMs + (hasRoom ? 0 : Math.max(MIN_RETRY_MS, RETRY_FACTOR * (nowMs - begunMs)));
    // Entries that were written meanwhile count towards the next compaction.
    const fileBytes = outcome === "freed" ? storage.stats().snapshotBytes : this.fileBytes;
    this.#last = { outcome, fileBytes, stateBytes, applied, retryAtMs };
    this.#compactedIndex = this.#snapshotIndex;
  }

  /**
   * Logs no-op entries, because a segment can be deleted only once the log has passed its highest index, truncated
   * entries included.
   */
  #logNoops(count: number): void {
    const logNoop = (): Promise<unknown> => this.group.integrity.logNoop().catch(ignoreExpected);
    Promise.all(Array.from({ length: Math.min(count, MAX_NOOPS) }, logNoop)).catch(this.#report);
  }

  async #snapshot(): Promise<boolean> {
    this.allowsPlainSnapshot = true;
    let hasRoom = true;
    try {
      await this.group.snapshot();
    } catch (error) {
      if (!(error instanceof DiskFullError)) throw error;
      hasRoom = false;
    }
    this.allowsPlainSnapshot = false;
    return hasRoom;
  }
}
