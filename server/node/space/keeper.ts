// Keeps a node out of the dead end of a full disk, where the log can be freed only by a snapshot for which there is no
// space.
//
// The node holds a reserve: a preallocated file (storage/directory/reserve.ts) that gives up its space to writes that
// find the disk full. It is sized for the next snapshot of each group ("needed"), plus two margins for the log. For a
// state of 80 MB:
//
//   | needed: 80 MB | margin: 10 MB | margin: 10 MB |
//
// When the disk fills up, the log draws on the margins. Once it has used up one, the node writes a snapshot into the
// reserve's space, deletes the old snapshot and the log, and fills the reserve again. The other margin takes the log's
// writes meanwhile.
//
// While space is ample, the reserve follows the state in the background. While it is tight, a write is admitted only
// once the reserve covers it (gate.ts). If the reserve cannot be filled, the node is "freeing": it deletes the files
// that repairs have kept (kept-files.ts), and compacts its logs (group-space.ts). If that is not enough, it is "full".
//
// A log is "blocked" while it has a write for which there is no space. A group's "history" is its past revisions of
// keys.

import { ignoreExpected, type Clock, type TimerHandle } from "../../../runtime/index.js";
import { LARGE_WRITE_BYTES, type Reserve } from "../../../storage/index.js";
import { reportTo, type Logger } from "../../../transport/index.js";
import type { DiskSpace } from "../../protocol/status.js";
import type { GroupSpace } from "./group-space.js";
import type { KeptFiles } from "./kept-files.js";
import { MIN_FREED_BYTES } from "./snapshot-rules.js";
import { MOVE_COPIES } from "../../health/shared-blocks.js";

export const TICK_MS = 500;
/**
 * The margin is this fraction of the snapshots, so that a disk that is nearly full is not rewritten after every few
 * writes.
 */
const MARGIN_FRACTION = 1 / 8;
const MIN_MARGIN_BYTES = 256 << 10;
/**
 * Space is ample if this much is free beside two more sets of snapshots. It exceeds what can be written between two
 * checks.
 */
const AMPLE_BYTES = 256 << 20;
/** While space is ample, the keeper checks it at every tick, and whenever the logs have written this much. */
const AMPLE_CHECK_BYTES = 32 << 20;
/** While space is ample, the reserve grows by at most this much per check, which leaves the disk to the log. */
const AMPLE_GROWTH_BYTES = 8 << 20;
/**
 * A quota does not show in the free space. So after a write has found no space, the reported free space is not believed
 * for this long.
 */
const DISTRUST_MS = 60_000;
/**
 * If something else has filled the disk before there was a reserve, writes wait this long for the shortage to pass
 * before they fail.
 */
const GRACE_MS = 3000;
/**
 * A large log is compacted early unless the free space is this multiple of its size. A follower cannot hold back a
 * burst, such as an arriving shard, and then needs the space for the burst's entries and for two snapshots.
 */
const HEADROOM_FACTOR = 8;
/** A write takes space in the log, and again in the reserve. */
const WRITE_FACTOR = 2;
/** The record that commits a snapshot is larger than this only if it also carries many later entries. */
const MAX_COMMIT_RECORD_BYTES = 16 << 10;

export interface KeeperOptions {
  readonly reserve: Reserve;
  readonly dir: string;
  readonly clock: Clock;
  readonly logger: Logger;
  /** Returns the bytes of the writes that are in flight or wait for admission. */
  readonly demand: () => number;
  /** Whether the group can commit without this node. */
  readonly isDispensable: (group: GroupSpace) => boolean;
  /** Called when the state or the reserve may have changed, and at every tick. */
  readonly onChange: (isTick: boolean) => void;
}

/** The figures of one check, in bytes, while space is tight. */
interface Balance {
  /** The size of the next snapshots, and of one margin, when the check began. */
  readonly needed: number;
  readonly margin: number;
  /** The space for the pending writes. */
  readonly wanted: number;
  /**
   * The reserve's space beyond the snapshots and both margins. It is negative if the reserve is too small for those.
   */
  spare: number;
}

/**
 * The keeper runs one check of the space at a time:
 *
 *   idle     -> due       A tick, a write or a shortage asks for a check.
 *   due      -> checking  The check begins, at once or when the one in progress has finished.
 *   checking -> due       Another check is asked for meanwhile.
 *   checking -> idle      The check has finished. A keeper that has stopped also goes from "due" to "idle".
 */
type CheckState = "idle" | "due" | "checking";

export class SpaceKeeper {
  state: DiskSpace = "ok";
  /** Whether space is not ample, so that a write is admitted only if the reserve covers it. */
  isTight = false;
  /** If the last check could not make room for all pending writes: the size of the largest write that fits. */
  largestWrite = Infinity;
  readonly groups: GroupSpace[] = [];
  /** The files that repairs have kept, by directory. */
  readonly keptFiles: KeptFiles[] = [];
  readonly #options: KeeperOptions;
  readonly #stopped = new AbortController();
  #timer: TimerHandle | undefined;
  #checkState: CheckState = "idle";
  /** When a write last found no space; see `DISTRUST_MS`. */
  #lastFailedWriteAtMs = -Infinity;
  /** When the node left the state "ok", or a compaction last made progress; see `GRACE_MS`. */
  #graceStartMs = 0;
  #deletedKeptFilesAtMs = -Infinity;
  #freeBytes = Infinity;
  /** The space that the groups' files and the reserve have or could get, as of the last check. */
  #budgetBytes = Infinity;
  /** Whether the latest snapshot was begun with a history that the reserve does not cover. */
  #keepsLargeHistory = false;
  /** The bytes that the logs have written since the last check, and how many of them trigger the next one. */
  #writtenBytes = 0;
  #checkAfterBytes = 0;
  /**
   * Normally the logs must leave enough of the reserve for the snapshots (`#logFloor`). This flag lifts that rule. It
   * is the last resort if no snapshot has unblocked a log, because deletes may be waiting behind the blocked write.
   */
  #logsMayEmptyReserve = false;

  constructor(options: KeeperOptions) {
    this.#options = options;
    const { clock, reserve } = options;

    reserve.logFloor = (path, bytes) => (this.#commitsSnapshot(path, bytes) ? 0 : this.#logFloor());
    reserve.maxSnapshotBytes = () => {
      // The reserve is sized for ordinary snapshots, so they may draw on it freely. One with a large history gets only
      // as much as an ordinary one would need, and must find the rest in the free space.
      if (!this.#keepsLargeHistory) return Infinity;
      const needed = this.#neededBytes();
      return needed + slackOf(needed);
    };
    reserve.onShortage = () => {
      this.#lastFailedWriteAtMs = clock.now();
      this.isTight = true;
      if (this.#checkState === "idle") this.check();
    };
    reserve.onLogWrite = (bytes) => {
      this.#writtenBytes += bytes;
      // A large write leaves no preallocated space in the log, so a first reserve cannot wait for the next tick.
      const needsFirstReserve = bytes >= LARGE_WRITE_BYTES && reserve.bytes === 0 && this.#freeBytes !== Infinity;
      if (needsFirstReserve || this.#writtenBytes >= this.#checkAfterBytes) this.check();
    };
  }

  /** Call it before any group takes writes. */
  async open(): Promise<void> {
    this.#updateFigures(await this.#options.reserve.freeBytes());
  }

  start(): void {
    this.#timer = this.#options.clock.setTimeout(() => {
      this.start();
      this.check();
      this.#options.onChange(true);
    }, TICK_MS);
  }

  stop(): void {
    this.#stopped.abort();
    if (this.#timer !== undefined) this.#options.clock.clearTimeout(this.#timer);
  }

  /**
   * Stops, and trims the reserve to the snapshots and one margin. It is for a store that closes, which writes nothing
   * more, and so needs no second margin. @throws the disk's error
   */
  async stopAndTrim(): Promise<void> {
    this.stop();
    const needed = this.#neededBytes();
    if (!this.isTight) await this.#options.reserve.trim(needed + marginOf(needed));
  }

  /** Whether the reserve covers the state after writes of this size. */
  covers(bytes: number): boolean {
    const needed = this.#neededBytes();
    return !this.isTight || this.#options.reserve.bytes >= needed + marginOf(needed) + WRITE_FACTOR * bytes;
  }

  /** By how much the state can grow before the disk is full. */
  get roomBytes(): number {
    if (this.#budgetBytes === Infinity) return Infinity;
    const keptBytes = this.keptFiles.reduce((sum, { freeableBytes }) => sum + freeableBytes, 0);
    // The space must hold two sets of snapshots and two margins, so each half holds the state and its margin.
    const half = (this.#budgetBytes + keptBytes) / 2;
    const largestState = Math.min(half - MIN_MARGIN_BYTES, half / (1 + MARGIN_FRACTION));
    return Math.max(0, Math.floor(largestState - this.#neededBytes()));
  }

  /**
   * Whether a snapshot may hold a history of this size. A large history must fit into the free space, because the
   * reserve has no room for it. No write depends on saving it.
   */
  fitsHistory(bytes: number): boolean {
    if (!this.#isLargeHistory(bytes)) return true;
    const needed = this.#neededBytes();
    const snapshotBytes = bytes + needed + marginOf(needed);
    // The snapshot may take at most half of the free space.
    return !this.#isDistrusted() && this.#freeBytes >= 2 * snapshotBytes;
  }

  /**
   * Decides whether a snapshot that begins now holds a history of this size. It records the decision, because a large
   * history limits that snapshot's use of the reserve.
   */
  admitHistory(bytes: number): boolean {
    const fits = this.fitsHistory(bytes);
    this.#keepsLargeHistory = fits && this.#isLargeHistory(bytes);
    return fits;
  }

  #isLargeHistory(bytes: number): boolean {
    return bytes > slackOf(this.#neededBytes());
  }

  /**
   * Runs a compaction in place of a plain snapshot, if the group's log is larger than the room that the disk has left.
   * A plain snapshot cannot free a log segment that holds a later entry. It would only use up the space for the
   * snapshot that can. A compaction closes the segment first, so even `kvraft snapshot` can then take a few seconds
   * more.
   *
   * Returns undefined if the caller should take its plain snapshot. Otherwise the caller awaits the promise instead,
   * which never rejects.
   */
  compactInstead(group: GroupSpace): Promise<void> | undefined {
    if (group.isInOwnSnapshot) return undefined;
    if (group.replay.mayNeedCopy) return Promise.resolve();

    // A follower applies entries before it has stored them, so its files may be smaller than its log.
    const logBytes = Math.max(group.logBytes, group.group.raft.stateSize());
    // With enough room, a plain snapshot is fine, unless a compaction is about to run anyway.
    if (logBytes <= this.roomBytes) return group.plannedCompaction;

    // If a compaction would free too little, nothing runs. A snapshot that is merely due is then put off.
    const isWorthIt = group.mayFree(slackOf(this.#neededBytes()), "lenient");
    return isWorthIt ? this.#compactInBackground(group) : Promise.resolve();
  }

  /** Checks the space now, or after the check in progress. It does nothing before `start`. */
  check(): void {
    const hasStarted = this.#timer !== undefined;
    if (!hasStarted) return;

    const wasIdle = this.#checkState === "idle";
    this.#checkState = "due";
    if (wasIdle) void this.#checkWhileDue();
  }

  async #checkWhileDue(): Promise<void> {
    while (this.#checkState === "due" && !this.#stopped.signal.aborted) {
      this.#checkState = "checking";
      this.#writtenBytes = 0;
      try {
        await this.#check();
      } catch (err) {
        if (this.#stopped.signal.aborted) break;
        // The reserve must not hold up writes for a fault of its own. If the disk is failing, the writes find that out
        // themselves.
        reportTo(this.#options, "keeping disk space in reserve has failed; retrying")(err);
        this.isTight = false;
        this.state = "ok";
      }
      this.#options.onChange(false);
    }
    this.#checkState = "idle";
  }

  /** Whether the free space that the disk reports is not to be believed. */
  #isDistrusted(): boolean {
    return this.state !== "ok" || this.#options.clock.now() < this.#lastFailedWriteAtMs + DISTRUST_MS;
  }

  /**
   * Updates `isTight` and the other figures that depend on the free space, which is undefined if the disk does not
   * tell.
   */
  #updateFigures(freeBytes: number | undefined): void {
    const needed = this.#neededBytes();
    this.#freeBytes = freeBytes ?? Infinity;
    this.#budgetBytes = this.#freeBytes + this.#options.reserve.heldBytes + this.#fileBytes();
    this.isTight = this.#isDistrusted() || (freeBytes ?? 0) < AMPLE_BYTES + 2 * needed;
    this.#checkAfterBytes = this.isTight ? slackOf(needed) : AMPLE_CHECK_BYTES;

    // A snapshot cannot free a log segment that ends with an unapplied entry. So keep the segments small enough that
    // the disk has room for one that stays.
    for (const group of this.groups) group.limitSegments(Math.max(marginOf(needed), this.roomBytes));
  }

  /**
   * Fills the reserve. If that falls short, it frees space in stages, the least harmful first, until there is enough.
   * Finally it decides the node's state.
   */
  async #check(): Promise<void> {
    const { clock, demand, reserve } = this.#options;
    const { signal } = this.#stopped;
    const freeBytes = await reserve.freeBytes();
    this.#updateFigures(freeBytes);
    const needed = this.#neededBytes();
    const margin = marginOf(needed);
    // A file system without a fixed size reports Infinity, and needs no reserve.
    if (!this.isTight) return this.#resizeGradually(freeBytes === Infinity ? 0 : needed + 2 * margin);

    const balance: Balance = { needed, margin, wanted: WRITE_FACTOR * demand(), spare: 0 };
    await this.#fill(balance);
    // A node in the state "ok" stays there while it has one of its two margins left. A node that was short must regain
    // both.
    if (this.state === "ok" && !this.#isBlocked() && leavesOneMargin(balance)) {
      this.largestWrite = Infinity;
      this.#compactEarly(freeBytes ?? Infinity, margin);
      // Give a surplus back, unless there has just been a shortage: another program might take that space at once.
      const hasSurplus = balance.spare - balance.wanted >= MIN_FREED_BYTES;
      if (hasSurplus && !this.#isDistrusted()) await this.#trim(needed + 2 * margin + balance.wanted);
      return;
    }

    // Stage 1: delete the files that repairs have kept. That is cheaper than a snapshot, and may make the room for one.
    if (this.keptFiles.some(({ freeableBytes }) => freeableBytes > 0)) {
      if (this.state === "ok") this.#enter("freeing");
      await this.#deleteKeptFiles(balance);
    }

    // Stage 2: compact the logs, the largest first. A full node counts only the space that a compaction is sure to
    // free.
    const estimate = this.state === "full" ? "strict" : "lenient";
    for (const group of this.groups.toSorted((a, b) => b.logBytes - a.logBytes)) {
      if (this.#hasEnough(balance)) break;
      if (!group.mayFree(leastWorthFreeing(balance), estimate)) continue;

      if (this.state === "ok") this.#enter("freeing");
      this.#logsMayEmptyReserve = false;
      // Catch errors here, because `#checkWhileDue` would answer one by admitting all writes. The other groups could
      // then outgrow the space for their next snapshots.
      await group.compactFully(signal).catch(reportTo(this.#options, "compacting a log has failed", signal));
      signal.throwIfAborted();
      await this.#fill(balance);
      // Progress restarts the grace period, which on a slow disk is shorter than one compaction.
      if (group.outcome === "freed") this.#graceStartMs = clock.now();
    }
    // The snapshots may have finished a repair, which has set more files aside.
    await this.#deleteKeptFiles(balance);

    // Stage 3: close deleted snapshots that are still open. This comes last, because a follower that is receiving one
    // must then start over.
    if (!leavesBothMargins(balance)) {
      for (const group of this.groups) await group.closeSuperseded();
      await this.#fill(balance);
    }

    this.#concludeCheck(balance);
  }

  #hasEnough(balance: Balance): boolean {
    return leavesBothMargins(balance) && !this.#isBlocked();
  }

  /** Deletes the files that repairs have kept, one directory after another, until there is enough space. */
  async #deleteKeptFiles(balance: Balance): Promise<void> {
    for (const directory of this.keptFiles) {
      if (this.#hasEnough(balance)) return;
      const hasDeleted = await directory.deleteIfSafe(this.#stopped.signal);
      if (!hasDeleted) continue;

      this.#deletedKeptFilesAtMs = this.#options.clock.now();
      for (const group of this.groups) group.endBackoff();
      await this.#fill(balance);
    }
  }

  /** Decides what the gate may admit, and the node's state, once nothing more can be freed for now. */
  #concludeCheck(balance: Balance): void {
    const { clock, isDispensable } = this.#options;

    // Kept files may still make room: those that wait for a confirmation, and those that were just deleted, whose space
    // may let a failed snapshot succeed.
    const hasJustDeleted = clock.now() < this.#deletedKeptFilesAtMs + GRACE_MS;
    const expectsSpace = hasJustDeleted || this.keptFiles.some(({ isPending }) => isPending);
    const isReserveWhole = balance.spare >= 0;
    const isOk = isReserveWhole && !this.#isBlocked();

    // No stage has unblocked this log, and its group cannot commit without it. So use the last resort.
    this.#logsMayEmptyReserve ||= this.groups.some((group) => group.isBlocked && !isDispensable(group));

    // A write may use the spare bytes and one margin (see `covers`). The gate refuses a larger one for good, so set no
    // limit if all pending writes fit, or if more space may soon be free.
    const usableBytes = balance.spare + balance.margin;
    this.largestWrite = expectsSpace || leavesOneMargin(balance) ? Infinity : usableBytes / WRITE_FACTOR;

    if (isOk) return this.#enter("ok");
    if (this.state === "ok") this.#enter("freeing");

    const isInGrace = this.#mayBeTemporary(balance) && clock.now() < this.#graceStartMs + GRACE_MS;
    // A replica that is "behind" has yet to apply its log, so a later compaction may free more.
    const isBehind = this.groups.some(({ outcome }) => outcome === "behind");
    if (!isInGrace && !expectsSpace && !isBehind) this.#enter("full");
  }

  /** Whether a shortage may end by itself. The node then gets a grace period before it is "full". */
  #mayBeTemporary(balance: Balance): boolean {
    // Entries that arrived during the compaction leave more for the next one to free.
    const freeableBytes = this.groups.reduce((sum, group) => sum + group.freeableBytes, 0);
    const missingBytes = -balance.spare;
    if (missingBytes > 0 && freeableBytes >= missingBytes) return true;

    // The reserve does not even hold the snapshots, as when another program has filled the disk first.
    if (this.#options.reserve.bytes < balance.needed) return true;

    // If the reserve is complete, a blocked log may only have yet to retry its write.
    return leavesBothMargins(balance);
  }

  /** Moves the reserve towards `bytes` in the background. */
  async #resizeGradually(bytes: number): Promise<void> {
    const { reserve } = this.#options;
    this.largestWrite = Infinity;
    if (reserve.bytes < bytes) {
      return reserve.fill(Math.min(bytes * (1 + MARGIN_FRACTION), reserve.bytes + AMPLE_GROWTH_BYTES));
    }
    await this.#trim(bytes);
  }

  /**
   * Shortens a reserve that is far larger than `bytes`. A state that is still being loaded looks small, so the files
   * count too.
   */
  async #trim(bytes: number): Promise<void> {
    const { reserve } = this.#options;
    if (reserve.bytes > 2 * Math.max(bytes, this.#fileBytes())) await reserve.trim(bytes);
  }

  /** Fills the reserve for the snapshots, two margins and the pending writes, and updates `balance.spare`. */
  async #fill(balance: Balance): Promise<void> {
    const { reserve } = this.#options;
    const needed = this.#neededBytes();
    const bytes = needed + 2 * marginOf(needed);
    await reserve.fill(bytes + balance.wanted);
    balance.spare = reserve.bytes - bytes;
  }

  /** Frees a large log before it uses up the space in which a snapshot can be taken while writes go on. */
  #compactEarly(freeBytes: number, margin: number): void {
    for (const group of this.groups) {
      const { logBytes, neededBytes } = group;
      const worthBytes = Math.max(neededBytes, margin);
      const isRoomy = freeBytes >= neededBytes + HEADROOM_FACTOR * logBytes;
      if (logBytes < worthBytes || isRoomy || !group.mayFree(worthBytes, "lenient")) continue;
      void this.#compactInBackground(group);
    }
  }

  /** If this fails, a later check finds the node short, and reports the error of its own attempt. */
  #compactInBackground(group: GroupSpace): Promise<void> {
    const { signal } = this.#stopped;
    const report = reportTo(this.#options, "compacting a log early has failed", signal);
    return group.compact(signal).catch(ignoreExpected).catch(report);
  }

  #fileBytes(): number {
    return this.groups.reduce((sum, group) => sum + group.fileBytes, 0);
  }

  /** Returns the estimated size of the next snapshots of all groups. */
  #neededBytes(): number {
    return this.groups.reduce((sum, group) => sum + group.neededBytes, 0);
  }

  #isBlocked(): boolean {
    return this.groups.some(({ isBlocked }) => isBlocked);
  }

  /**
   * Whether an append is one of the records with which a blocked log commits a snapshot. These may use the space of
   * other groups' snapshots, because nothing else can free that log.
   */
  #commitsSnapshot(path: string, bytes: number): boolean {
    // A segment lies in a directory that is named after its group.
    const blocked = this.groups.find(({ group, isBlocked }) => isBlocked && group.name === path.split(/[/\\]/).at(-2));
    return blocked?.isSaving === true && bytes <= MAX_COMMIT_RECORD_BYTES;
  }

  /** Returns the space that logs must leave for snapshots. A snapshot that is being committed has its space already. */
  #logFloor(): number {
    if (!this.isTight || this.#logsMayEmptyReserve) return 0;
    const needed = this.groups.reduce((sum, group) => sum + (group.isSaving ? 0 : group.neededBytes), 0);
    // The logs may use as much more as the kept files take. Deleting those files will make that room again, and their
    // deletion may itself wait for a log entry: the one at which the replicas compare their states (kept-files.ts).
    const kept = this.keptFiles.reduce((sum, { expendableBytes }) => sum + expendableBytes, 0);
    return Math.max(0, needed + Math.ceil(slackOf(needed)) - kept);
  }

  #enter(state: DiskSpace): void {
    const { dir, logger, onChange, reserve } = this.#options;
    const before = this.state;
    if (state === before) return;
    this.state = state;
    if (state === "ok") this.#logsMayEmptyReserve = false;
    if (before === "ok") this.#graceStartMs = this.#options.clock.now();
    const figures = { dir, reserveBytes: reserve.bytes, snapshotBytes: this.#neededBytes() };
    if (state === "freeing") logger.warn(figures, "disk space is short; replacing the logs with snapshots");
    if (state === "full") {
      const remedy =
        'delete keys, enlarge the disk, or remove files of other programs; in a cluster, see "kvraft status"';
      logger.error(figures, `the disk is full, and has no room for more data; ${remedy}; ${MOVE_COPIES}`);
    }
    if (before === "full") logger.info(figures, "the disk has room for more data again");
    onChange(false);
  }
}

function marginOf(neededBytes: number): number {
  return Math.max(MIN_MARGIN_BYTES, Math.ceil(neededBytes * MARGIN_FRACTION));
}

/**
 * Returns the smallest amount that matters: a quarter of a margin, which is about 3 % of the snapshots and at least 64
 * KiB. A snapshot may exceed its estimate by this much, and a compaction should free at least this much.
 */
function slackOf(neededBytes: number): number {
  return marginOf(neededBytes) / 4;
}

/** Whether the reserve would still have both margins after the pending writes. */
function leavesBothMargins({ spare, wanted }: Balance): boolean {
  return spare >= wanted;
}

function leavesOneMargin({ spare, wanted, margin }: Balance): boolean {
  return spare >= wanted - margin;
}

/** A compaction is worth it if it frees the slack, or all that is missing if that is less. */
function leastWorthFreeing({ needed, spare, wanted }: Balance): number {
  const missing = wanted - spare;
  return missing > 0 ? Math.min(slackOf(needed), missing) : slackOf(needed);
}
