import { assert, concatBytes, type SnapshotBlob, type DiskLock, type Runtime } from "../runtime/index.js";
import { Contents, sizeOfRow } from "./contents.js";
import { DiskFailedError, DiskFullError, StorageClosedError } from "./errors.js";
import type { Directory } from "./files.js";
import type { StorageLimits } from "./limits.js";
import { encodeArrival, encodeWrites } from "./records.js";
import type { Snapshots } from "./snapshots.js";
import { wholeOf, type Storage, type StoredSnapshot, type StorageWrite, type StoredState } from "./types.js";
import type { Wal } from "./wal.js";

/** How the storage is. Told to `onHealth` at each change. */
export type StorageHealth =
  | { readonly state: "ok" }
  /** Writes wait for space and go on by themselves. A leader should step down: it can acknowledge nothing. */
  | { readonly state: "full"; readonly error: DiskFullError }
  /** All writes fail from now on. */
  | { readonly state: "failed"; readonly error: DiskFailedError };

export interface StorageStats {
  readonly health: StorageHealth["state"];
  /** Size of the log's files, and their number. */
  readonly logBytes: number;
  readonly segments: number;
  /** Of the snapshot that is on the disk; 0 where there is none. */
  readonly snapshotIndex: number;
  readonly snapshotBytes: number;
  /** A newer one is on its way there. */
  readonly isSavingSnapshot: boolean;
  /** Syncs of the log so far, how many writes they made durable, and the most that one did. */
  readonly syncs: number;
  readonly writes: number;
  readonly largestGroup: number;
  readonly lastSyncMs: number;
  readonly slowestSyncMs: number;
  readonly waitingWrites: number;
  /** Bytes that the disk was asked to store at once, and has not finished. */
  readonly busyBytes: number;
  /** How long the oldest of them has waited: a disk that hangs shows here. */
  readonly oldestWaitMs: number;
}

/** What opening had to mend. */
export interface RecoveryReport {
  /** The end of the log that a crash interrupted and that was cut off: it was never acknowledged. */
  readonly cut: {
    readonly file: string;
    readonly offset: number;
    readonly bytes: number;
    readonly reason: string;
  } | null;
  /** Unfinished and superseded files that were removed. */
  readonly removed: readonly string[];
  /** The crash came before a snapshot from elsewhere had arrived: all is as it was before it. */
  readonly lostSnapshot: boolean;
  /** @deprecated Use `lostSnapshot`. This is always false, because a snapshot is installed atomically. */
  readonly finishedSnapshot: boolean;
}

/**
 * Storage on a disk. A write is done when it is durable; writes that wait share one sync. A snapshot that is not foreign is
 * done when the log is: it is written beside the appends, and a crash before its end leaves the state as it is without it.
 *
 * A failed disk fails the write, all that wait and all later ones with the same DiskFailedError. A full disk fails
 * nothing: what waits goes on when there is space.
 */
export interface DurableStorage extends Storage, AsyncDisposable {
  readonly recovery: RecoveryReport;
  readonly health: StorageHealth;
  stats(): StorageStats;
  /**
   * Returns a copy of the snapshot that was found at opening, or null. Call it before the first write.
   * @deprecated Use `load().snapshot`.
   */
  readSnapshot(): Uint8Array | null;
  /** Ends when all that waits is durable, or has failed; the directory is free then. Later writes fail. */
  close(): Promise<void>;
}

export interface RecoveredStorage {
  readonly directory: Directory;
  readonly lock: DiskLock;
  readonly wal: Wal;
  readonly snapshots: Snapshots;
  readonly state: StoredState;
  readonly recovery: RecoveryReport;
}

interface PendingWrite {
  readonly write: StorageWrite;
  readonly done: (error: Error | null) => void;
  readonly since: number;
  readonly bytes: number;
}

const hasSnapshot = (writes: readonly PendingWrite[]): boolean => writes.some(({ write }) => write.snapshot !== null);

/** After a snapshot the log moves on to a new file, so that the old one can go, if the file has this part of its size. */
const ROTATE_PART = 1 / 8;

export class WalStorage implements DurableStorage {
  readonly recovery: RecoveryReport;
  readonly #directory: Directory;
  readonly #lock: DiskLock;
  readonly #wal: Wal;
  readonly #runtime: Runtime;
  readonly #limits: StorageLimits;
  readonly #onHealth: ((health: StorageHealth) => void) | undefined;
  /** What was asked for so far, and need not be on the disk yet: the size of each row. */
  readonly #contents: Contents<number>;
  #health: StorageHealth = { state: "ok" };
  #loaded: StoredState | null;
  readonly #snapshots: Snapshots;
  /** A newer one, which waits until it is written; a still newer one takes its place. */
  #nextSnapshot: StoredSnapshot | null = null;
  /** The log says that its snapshot will come. */
  #announced: StorageWrite | null = null;
  #queue: PendingWrite[] = [];
  /** Taken from the queue and on their way. */
  #group: PendingWrite[] = [];
  #writing: Promise<void> | null = null;
  #tidying: Promise<void> = Promise.resolve();
  #saving: Promise<void> | null = null;
  #taking: Promise<unknown> | null = null;
  #rotateSoon = false;
  #closing: Promise<void> | null = null;
  /** Ends the waits for space early. */
  readonly #wakeUps = new Set<() => void>();
  #writes = 0;
  #largestGroup = 0;

  constructor(
    recovered: RecoveredStorage,
    runtime: Runtime,
    limits: StorageLimits,
    onHealth?: (health: StorageHealth) => void,
  ) {
    const { state } = recovered;
    this.recovery = recovered.recovery;
    this.#directory = recovered.directory;
    this.#lock = recovered.lock;
    this.#wal = recovered.wal;
    this.#runtime = runtime;
    this.#limits = limits;
    this.#onHealth = onHealth;
    this.#loaded = state;
    this.#snapshots = recovered.snapshots;
    this.#contents = new Contents<number>(sizeOfRow, (size) => size);
    this.#contents.note(wholeOf(state));
  }

  get health(): StorageHealth {
    return this.#health;
  }

  load(): StoredState {
    assert(this.#loaded !== null, "storage is loaded once, before the first write");
    return this.#loaded;
  }

  readSnapshot(): Uint8Array | null {
    const { snapshot } = this.load();
    return snapshot && concatBytes(snapshot.data.parts);
  }

  stateSize(): number {
    return this.#contents.bytes;
  }

  stats(): StorageStats {
    const wal = this.#wal;
    const oldest = this.#group[0] ?? this.#queue[0];
    return {
      health: this.#health.state,
      logBytes: wal.bytes,
      segments: wal.segments.length,
      snapshotIndex: this.#snapshots.newest?.index ?? 0,
      snapshotBytes: this.#snapshots.newest?.data.length ?? 0,
      isSavingSnapshot: this.#saving !== null || [this.#group, this.#queue].some(hasSnapshot),
      syncs: wal.syncs,
      writes: this.#writes,
      largestGroup: this.#largestGroup,
      lastSyncMs: wal.lastSyncMs,
      slowestSyncMs: wal.slowestSyncMs,
      waitingWrites: this.#group.length + this.#queue.length,
      busyBytes: this.#busyBytes(),
      oldestWaitMs: oldest === undefined ? 0 : this.#runtime.clock.now() - oldest.since,
    };
  }

  #busyBytes(): number {
    let total = this.#nextSnapshot?.data.length ?? 0;
    for (const { bytes, write } of this.#group) total += bytes + (write.snapshot?.data.length ?? 0);
    return total;
  }

  write(write: StorageWrite, done: (error: Error | null) => void): void {
    if (this.#health.state === "failed") return done(this.#health.error);
    if (this.#closing !== null) return done(new StorageClosedError(this.#directory.path));
    const bytes = this.#contents.note(write);
    this.#loaded = null;
    this.#queue.push({ write, done, bytes, since: this.#runtime.clock.now() });
    this.#writing ??= this.#turnEnd().then(() => this.#writeAll());
  }

  close(): Promise<void> {
    this.#closing ??= this.#close();
    return this.#closing;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  // ---- the log ------------------------------------------------------------------------------------------------------------

  /** Not at once: the writes of one turn go together. And on a leader after its messages, which have the longer way. */
  #turnEnd(): Promise<void> {
    const { atTurnEnd } = this.#runtime;
    return atTurnEnd === undefined ? Promise.resolve() : new Promise((resolve) => atTurnEnd(resolve));
  }

  /** Group commit: all that has come while a group was on its way forms the next one. */
  async #writeAll(): Promise<void> {
    while (this.#queue.length > 0) {
      this.#takeGroup();
      try {
        await this.#writeGroup();
      } catch (error) {
        if (!(error instanceof DiskFullError)) return this.#fail(error);
        this.#queue = [...this.#group, ...this.#queue];
        this.#group = [];
        this.#setHealth({ state: "full", error });
        if (!(await this.#waitForSpace())) return this.#refuseWaiting(error);
        await this.#tidy();
        continue;
      }
      if (this.#health.state === "failed") return this.#refuseWaiting(this.#health.error);
      if (this.#health.state === "full") this.#setHealth({ state: "ok" });
      const group = this.#group;
      this.#group = [];
      this.#writes += group.length;
      if (group.length > this.#largestGroup) this.#largestGroup = group.length;
      for (const { done } of group) done(null);
    }
    this.#writing = null;
  }

  /** As much of the queue as goes to the disk at once. A snapshot of what the log does not hold goes alone. */
  #takeGroup(): void {
    const queue = this.#queue;
    let count = 0;
    for (let bytes = 0; count < queue.length && bytes < this.#limits.groupBytes; count++) {
      const next = queue[count] as PendingWrite;
      const goesAlone = next.write.isForeign && next.write.snapshot !== null;
      if (goesAlone && count > 0) break;
      bytes = goesAlone ? Infinity : bytes + next.bytes;
    }
    this.#group = count === queue.length ? queue : queue.slice(0, count);
    this.#queue = count === queue.length ? [] : queue.slice(count);
  }

  async #writeGroup(): Promise<void> {
    const writes = this.#group.map(({ write }) => write);
    const [first] = writes as [StorageWrite];
    if (first.isForeign && first.snapshot !== null) return this.#takeOver(first, first.snapshot);
    await this.#append(encodeWrites(writes, this.#limits.recordBytes));
    this.#wal.note(writes);
    const snapshot = writes.findLast((write) => write.snapshot !== null)?.snapshot;
    if (snapshot) this.#saveLater(snapshot);
  }

  async #append(records: Iterable<Uint8Array>): Promise<void> {
    const payloads = [...records];
    if (payloads.length === 0) return;
    if (this.#rotateSoon || this.#wal.active.bytes >= this.#limits.segmentBytes) await this.#wal.rotate();
    this.#rotateSoon = false;
    await this.#wal.append(payloads);
  }

  // ---- snapshots ----------------------------------------------------------------------------------------------------------

  /**
   * A snapshot in place of rows that the log may not hold, or hold otherwise. First the log says what happens when it is
   * there, then it is written, then the log says that it is there. After a crash before the second step there is no snapshot,
   * and the first record has no effect.
   */
  async #takeOver(write: StorageWrite, snapshot: StoredSnapshot): Promise<void> {
    this.#nextSnapshot = null;
    await this.#saving;
    if (this.#health.state === "failed") throw this.#health.error;
    // The disk may have been full for the snapshot, and this is the next try.
    if (this.#announced !== write) await this.#append(encodeWrites([write], Infinity, snapshot.index));
    this.#announced = write;
    // The disk may have been full for the last step alone.
    if (this.#snapshots.newest !== snapshot) await this.#snapshots.save(snapshot);
    // Not in a new file: what that begins with does not count the snapshot yet.
    await this.#wal.append([encodeArrival()]);
    this.#wal.note([write]);
    await this.#adopt();
    this.#announced = null;
  }

  take(index: number, pieces: AsyncIterable<Uint8Array>): Promise<SnapshotBlob> {
    const taken = this.#take(index, pieces);
    this.#taking = taken.catch(() => {});
    return taken;
  }

  async #take(index: number, pieces: AsyncIterable<Uint8Array>): Promise<SnapshotBlob> {
    await this.#taking;
    const source: { error?: unknown } = {};
    try {
      return await this.#snapshots.take(index, this.#whileOpen(pieces, source));
    } catch (error) {
      if (error instanceof DiskFullError || error === source.error) throw error;
      this.#fail(error);
      throw (this.#health as { error: DiskFailedError }).error;
    }
  }

  /** `source` tells errors of the pieces from those of the disk. */
  async *#whileOpen(pieces: AsyncIterable<Uint8Array>, source: { error?: unknown }): AsyncGenerator<Uint8Array> {
    try {
      for await (const piece of pieces) {
        if (this.#closing !== null) throw new StorageClosedError(this.#directory.path);
        if (this.#health.state === "failed") throw this.#health.error;
        yield piece;
      }
    } catch (error) {
      source.error = error;
      throw error;
    }
  }

  #saveLater(snapshot: StoredSnapshot): void {
    this.#nextSnapshot = snapshot;
    this.#saving ??= this.#saveSnapshots();
  }

  async #saveSnapshots(): Promise<void> {
    try {
      while (this.#nextSnapshot !== null && this.#health.state !== "failed") {
        const snapshot: StoredSnapshot = this.#nextSnapshot;
        try {
          await this.#snapshots.save(snapshot);
        } catch (error) {
          if (!(error instanceof DiskFullError)) throw error;
          // The log still has everything. It says itself when it finds no space either.
          if (!(await this.#waitForSpace())) return;
          continue;
        }
        if (this.#nextSnapshot === snapshot) this.#nextSnapshot = null;
        await this.#adopt();
      }
    } catch (error) {
      this.#fail(error);
    } finally {
      this.#saving = null;
    }
  }

  /** There is a new snapshot on the disk: what it replaces can go. */
  async #adopt(): Promise<void> {
    this.#rotateSoon ||= this.#wal.active.bytes >= this.#limits.segmentBytes * ROTATE_PART;
    await this.#tidy();
  }

  /** One after the other: both the log and the snapshots ask for it, and each removes what is the oldest then. */
  #tidy(): Promise<void> {
    this.#tidying = this.#tidying.then(() => this.#removeReplaced());
    return this.#tidying;
  }

  async #removeReplaced(): Promise<void> {
    try {
      await this.#snapshots.removeOld();
      await this.#wal.dropCovered(this.#snapshots.newest?.index ?? 0);
    } catch (error) {
      // Some file systems need space to remove a name. Nothing is lost by it, and the next time takes these along.
      if (!(error instanceof DiskFullError)) throw error;
    }
  }

  // ---- trouble and the end ------------------------------------------------------------------------------------------------

  /** False where the storage is being closed, or has failed, and waiting has no point. */
  async #waitForSpace(): Promise<boolean> {
    if (this.#closing === null && this.#health.state !== "failed") {
      await new Promise<void>((resolve) => {
        const wakeUp = (): void => {
          this.#runtime.clock.clearTimeout(timer);
          this.#wakeUps.delete(wakeUp);
          resolve();
        };
        const timer = this.#runtime.clock.setTimeout(wakeUp, this.#limits.diskFullRetryMs);
        this.#wakeUps.add(wakeUp);
      });
    }
    return this.#closing === null && this.#health.state !== "failed";
  }

  #wakeAll(): void {
    for (const wakeUp of [...this.#wakeUps]) wakeUp();
  }

  #setHealth(health: StorageHealth): void {
    if (this.#health.state === "failed" || (this.#health.state === "full" && health.state === "full")) return;
    this.#health = health;
    this.#onHealth?.(health);
  }

  #fail(cause: unknown): void {
    const error = new DiskFailedError(this.#directory.path, cause);
    this.#setHealth({ state: "failed", error });
    // What is on its way ends when its disk operations do, unless it is what has failed.
    this.#wakeAll();
    this.#refuseWaiting((this.#health as { error: DiskFailedError }).error);
  }

  #refuseWaiting(error: Error): void {
    const waiting = [...this.#group, ...this.#queue];
    this.#group = [];
    this.#queue = [];
    for (const { done } of waiting) done(error);
  }

  async #close(): Promise<void> {
    // What the microtask queue holds comes first: `#closing` must be set before anything here looks at it.
    await Promise.resolve();
    this.#wakeAll();
    await this.#writing;
    this.#wakeAll();
    await this.#saving;
    await this.#taking;
    await this.#snapshots.close();
    await this.#wal.close();
    await this.#lock.release();
  }
}
