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

import { ignoreExpected, type Clock, type TimerHandle } from "../../runtime/index.js";
import type { Reserve } from "../../storage/index.js";
import { reportTo, type Logger } from "../../transport/index.js";
import type { DiskSpace } from "../protocol/status.js";
import type { GroupSpace } from "./group-space.js";
import type { KeptFiles } from "./kept-files.js";
import { MIN_FREED_BYTES } from "./snapshot-rules.js";

export const TICK_MS = 500;
/**
 * The margin is this fraction of the snapshots, so that a disk that is nearly full is not rewritten after every few
 * writes.
 *
 * A quarter of a margin (about 3 % of the snapshots, and at least 64 KiB) serves throughout this file as the smallest
 * amount that matters. It is the slack that a snapshot gets beyond its estimate, the least that a compaction should
 * free, and the most that the log may write between two checks while space is tight.
 */
const MARGIN_FRACTION = 1 / 8;
const MIN_MARGIN_BYTES = 256 << 10;
/**
 * Space is ample if this much is free beside two more sets of snapshots. It exceeds what can be written between two
 * checks.
 */
const AMPLE_BYTES = 256 << 20;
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
  readonly kept: KeptFiles[] = [];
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
      const needed = this.#neededBytes();
      // A snapshot that its history makes larger than estimated must use the free space, and not drain the reserve.
      return this.#keepsLargeHistory ? needed + marginOf(needed) / 4 : Infinity;
    };
    reserve.onShortage = () => {
      this.#lastFailedWriteAtMs = clock.now();
      this.isTight = true;
      if (this.#checkState === "idle") this.check();
    };
    reserve.onLogWrite = (bytes) => {
      this.#writtenBytes += bytes;
      if (this.#writtenBytes >= this.#checkAfterBytes) this.check();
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
   * Puts the keeper to rest when a store closes: it stops, and trims the reserve to the snapshots and one margin. A
   * closed store writes nothing, and so needs no second margin. @throws the disk's error
   */
  async rest(): Promise<void> {
    this.stop();
    const needed = this.#neededBytes();
    if (!this.isTight) await this.#options.reserve.trim(needed + marginOf(needed));
  }

  /** Whether the reserve covers the state after writes of this size. */
  covers(bytes: number): boolean {
    const needed = this.#neededBytes();
    return !this.isTight || this.#options.reserve.bytes >= needed + marginOf(needed) + WRITE_FACTOR * bytes;
  }

  /**
   * By how much the state can grow before the disk is full. The budget must hold two sets of snapshots and two margins.
   */
  get roomBytes(): number {
    if (this.#budgetBytes === Infinity) return Infinity;
    const half = this.kept.reduce((sum, { freeableBytes }) => sum + freeableBytes, this.#budgetBytes) / 2;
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
    return !this.#isDistrusted() && this.#freeBytes >= 2 * (bytes + needed + marginOf(needed));
  }

  /**
   * Returns the same as `fitsHistory`, but has an effect too, so call it only for a snapshot that begins now. It
   * records whether that snapshot holds a large history, which limits its use of the reserve (`maxSnapshotBytes`).
   */
  hasRoomForHistory(bytes: number): boolean {
    const fits = this.fitsHistory(bytes);
    this.#keepsLargeHistory = fits && this.#isLargeHistory(bytes);
    return fits;
  }

  #isLargeHistory(bytes: number): boolean {
    return bytes > marginOf(this.#neededBytes()) / 4;
  }

  /**
   * Runs a compaction in place of a plain snapshot, if the group's log is larger than the room that the disk has left.
   * A plain snapshot cannot free a log segment that holds a later entry. It would only use up the space for the
   * snapshot that can. A compaction closes the segment first, so even `kvraft snapshot` can then take a few seconds
   * more.
   *
   * Returns undefined if the caller should take its plain snapshot. Otherwise it returns one of these promises,
   * which never reject:
   * - the group's `plannedCompaction`, if the disk has room and a compaction is about to run anyway;
   * - a new compaction;
   * - a resolved promise, if a compaction would free too little. A snapshot that is merely due is then put off.
   */
  compactInstead(group: GroupSpace): Promise<void> | undefined {
    // A follower applies entries before it has stored them, so its files may be smaller than its log.
    const logBytes = Math.max(group.logBytes, group.group.raft.stateSize());
    if (group.allowsPlainSnapshot) return undefined;
    if (logBytes <= this.roomBytes) return group.plannedCompaction;

    const isWorthIt = group.mayFree(marginOf(this.#neededBytes()) / 4, /* isStrict */ false);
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
    this.#checkAfterBytes = this.isTight ? marginOf(needed) / 4 : AMPLE_CHECK_BYTES;
    // A snapshot cannot free a segment that ends with an unapplied entry, so the disk must be able to spare one.
    for (const group of this.groups) group.limitSegments(Math.max(marginOf(needed), this.roomBytes));
  }

  /**
   * Fills the reserve. If that falls short, it frees space in stages, the least harmful first, until there is enough.
   * Finally it decides the node's state.
   */
  async #check(): Promise<void> {
    const { clock, demand, reserve } = this.#options;
    const freeBytes = await reserve.freeBytes();
    this.#updateFigures(freeBytes);
    const needed = this.#neededBytes();
    const margin = marginOf(needed);
    // A file system without a fixed size reports Infinity, and needs no reserve.
    if (!this.isTight) return this.#resizeGradually(freeBytes === Infinity ? 0 : needed + 2 * margin);

    // `wanted` is the space for the pending writes. `spare` is what the reserve has beyond the snapshots and both
    // margins, and is negative if it lacks some of those. So `spare >= wanted` means that the writes leave both margins
    // whole, and `spare >= wanted - margin` that they leave one.
    const wanted = WRITE_FACTOR * demand();
    let spare = await this.#fill(wanted);
    // A node in the state "ok" stays there while it has one of its two margins left. A node that was short must regain
    // both.
    if (this.state === "ok" && !this.#isBlocked() && spare >= wanted - margin) {
      this.largestWrite = Infinity;
      this.#compactEarly(freeBytes ?? Infinity, margin);
      // After a shortage, another program may be waiting for any space that is freed.
      if (spare - wanted >= MIN_FREED_BYTES && !this.#isDistrusted()) await this.#trim(needed + 2 * margin + wanted);
      return;
    }

    const deleteKeptFiles = async (): Promise<void> => {
      for (const kept of this.kept) {
        if (spare >= wanted && !this.#isBlocked()) return;
        if (!(await kept.giveUp(this.#stopped.signal))) continue;
        this.#deletedKeptFilesAtMs = clock.now();
        for (const group of this.groups) group.endBackoff();
        spare = await this.#fill(wanted);
      }
    };

    // Stage 1: delete the files that repairs have kept. That is cheaper than a snapshot, and may make the room for one.
    if (this.kept.some(({ freeableBytes }) => freeableBytes > 0)) {
      if (this.state === "ok") this.#enter("freeing");
      await deleteKeptFiles();
    }

    // Stage 2: compact the logs, the largest first. A full node counts only the space that a compaction is sure to
    // free.
    const isStrict = this.state === "full";
    for (const group of this.groups.toSorted((a, b) => b.logBytes - a.logBytes)) {
      if (spare >= wanted && !this.#isBlocked()) break;
      // A compaction is worth it if it frees a quarter of a margin, or all that is missing if that is less.
      const worthBytes = Math.min(margin / 4, spare < wanted ? wanted - spare : Infinity);
      if (!group.mayFree(worthBytes, isStrict)) continue;
      if (this.state === "ok") this.#enter("freeing");
      this.#logsMayEmptyReserve = false;
      // Catch errors here, because `#checkWhileDue` would answer one by admitting all writes. The other groups could
      // then outgrow the space for their next snapshots.
      await group
        .compact(this.#stopped.signal)
        .catch(reportTo(this.#options, "compacting a log has failed", this.#stopped.signal));
      this.#stopped.signal.throwIfAborted();
      spare = await this.#fill(wanted);
      // Progress restarts the grace period, which on a slow disk is shorter than one compaction.
      if (group.outcome === "freed") this.#graceStartMs = clock.now();
    }
    // The snapshots may have finished a repair, which has set more files aside.
    await deleteKeptFiles();

    // Stage 3: close deleted snapshots that are still open. This comes last, because a follower that is receiving one
    // must then start over.
    if (spare < wanted) {
      for (const group of this.groups) await group.closeSuperseded();
      spare = await this.#fill(wanted);
    }

    // Nothing more can be freed now, so decide what the gate may admit, and the node's state.
    // The space of deleted files may let a snapshot succeed that has failed before.
    const mayFreeMore =
      clock.now() < this.#deletedKeptFilesAtMs + GRACE_MS || this.kept.some(({ isPending }) => isPending);
    const fits = spare >= 0 && !this.#isBlocked();
    this.#logsMayEmptyReserve ||= this.groups.some((group) => group.isBlocked && !this.#options.isDispensable(group));
    // A write may use the spare bytes and one margin (see `covers`). The gate refuses a larger one for good, so set no
    // limit if all pending writes fit, or if more space may soon be free.
    this.largestWrite = mayFreeMore || spare >= wanted - margin ? Infinity : (spare + margin) / WRITE_FACTOR;
    if (fits) return this.#enter("ok");

    if (this.state === "ok") this.#enter("freeing");
    // Entries that arrived during the compaction leave more for the next one to free.
    const freeableBytes = this.groups.reduce((sum, group) => sum + group.freeableBytes, 0);
    // The node gets a grace period before it is "full" if the shortage may end by itself. The three cases are:
    // - The reserve does not even hold the snapshots, as when another program has filled the disk first.
    // - The reserve is complete, so a blocked log may only have yet to retry its write.
    // - The next compaction would free what is missing.
    const mayBeTemporary = reserve.bytes < needed || spare >= wanted || (spare < 0 && freeableBytes >= -spare);
    const isInGrace = mayBeTemporary && clock.now() < this.#graceStartMs + GRACE_MS;
    // The outcome "behind" means that a replica has yet to apply its log, so a later compaction may free more.
    if (!isInGrace && !mayFreeMore && !this.groups.some(({ outcome }) => outcome === "behind")) this.#enter("full");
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

  /**
   * Fills the reserve for the snapshots, two margins and `extra`. Returns the bytes that it has beyond the snapshots
   * and the margins, which are negative if it falls short.
   */
  async #fill(extra: number): Promise<number> {
    const { reserve } = this.#options;
    const needed = this.#neededBytes();
    const bytes = needed + 2 * marginOf(needed);
    await reserve.fill(bytes + extra);
    return reserve.bytes - bytes;
  }

  /** Frees a large log before it uses up the space in which a snapshot can be taken while writes go on. */
  #compactEarly(freeBytes: number, margin: number): void {
    for (const group of this.groups) {
      const { logBytes, neededBytes } = group;
      const worthBytes = Math.max(neededBytes, margin);
      const isRoomy = freeBytes >= neededBytes + HEADROOM_FACTOR * logBytes;
      if (logBytes < worthBytes || isRoomy || !group.mayFree(worthBytes, /* isStrict */ false)) continue;
      void this.#compactInBackground(group);
    }
  }

  /** If this fails, a later check finds the node short, and reports the error of its own attempt. */
  #compactInBackground(group: GroupSpace): Promise<void> {
    const { signal } = this.#stopped;
    const report = reportTo(this.#options, "compacting a log early has failed", signal);
    return group.compactEarly(signal).catch(ignoreExpected).catch(report);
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
    // Files that a repair has kept may have to wait for a comparison of the replicas, which needs a log entry. Their
    // space then serves the next snapshot.
    const kept = this.kept.reduce((sum, { expendableBytes }) => sum + expendableBytes, 0);
    return Math.max(0, needed + Math.ceil(marginOf(needed) / 4) - kept);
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
      logger.error(figures, `the disk is full, and has no room for more data; ${remedy}`);
    }
    if (before === "full") logger.info(figures, "the disk has room for more data again");
    onChange(false);
  }
}

function marginOf(neededBytes: number): number {
  return Math.max(MIN_MARGIN_BYTES, Math.ceil(neededBytes * MARGIN_FRACTION));
}
