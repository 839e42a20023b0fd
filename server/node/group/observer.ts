// Measures a group's latencies for the node's metrics (../monitoring/metrics.ts). Wrappers around the disk, the storage
// and the state machine take the times, and report them. Three types have similar names:
//
// - `GroupObserver` receives the measured times.
// - `GroupWatcher` is the interface of the hooks that wrap a group's parts. Tests implement it too.
// - `GroupWatch` is the default `GroupWatcher`, which measures the times and reports them to a `GroupObserver`.

import type { NodeKVServer } from "../../../kvraft/internal.js";
import { Internal, runToEnd, type Clock, type Disk, type DiskFile, type Steps } from "../../../runtime/index.js";
import { stepsOfEntry, type LogPosition, type MakeLog, type Replicated } from "../../../service/internal.js";
import { fieldsOf, withWrite, type DurableStorage, type Storage, type StorageWrite } from "../../../storage/index.js";

/** Receives the latencies of one group, in milliseconds. */
export interface GroupObserver {
  /** Reports one fsync, including the write if both are a single operation. */
  synced(ms: number): void;
  /** Reports the time from the engine's write request until the write is durable. */
  stored(ms: number): void;
  /** Reports the time from the engine's write request until its commands are committed and reach the state machine. */
  committed(ms: number): void;
  /** Reports the time to apply one command. */
  applied(ms: number): void;
  /** Reports the time from a client's request until its reply. */
  answered(kind: "read" | "write", ms: number): void;
  /** Reports the time to take a snapshot. */
  snapshotTaken(ms: number): void;
}

/** Hooks that wrap a group's storage, state machine and engine, for measurements and tests. */
export interface GroupWatcher {
  /** Wraps the storage that the engine writes to. `durable` is null if the node has no persistence. */
  storage(inner: Storage, durable: DurableStorage | null): Storage;
  /** Wraps the state machine that receives the committed entries. */
  state<E, R>(inner: Replicated<E, R>): Replicated<E, R>;
  /** Wraps the factory of the engine. */
  engine?(make: MakeLog): MakeLog;
  /** Called once the group has started. `kv` is null if the group has a custom state machine. */
  begun?(kv: NodeKVServer | null): void;
}

/** Wraps a disk to time its syncs. */
export function timedDisk(disk: Disk, clock: Clock, observer: GroupObserver): Disk {
  const timed = async <T>(operation: Promise<T>): Promise<T> => {
    const startedAt = clock.now();
    const result = await operation;
    observer.synced(clock.now() - startedAt);
    return result;
  };
  const open = async (path: string, mode: "create" | "existing" | "read"): Promise<DiskFile> => {
    const file = await disk.open(path, mode);
    const { writeSynced } = file;
    return {
      size: () => file.size(),
      read: (position, length) => file.read(position, length),
      write: (bytes, position) => file.write(bytes, position),
      ...(writeSynced && { writeSynced: (bytes: Uint8Array, position: number) => timed(writeSynced(bytes, position)) }),
      sync: () => timed(file.sync()),
      truncate: (size) => file.truncate(size),
      close: () => file.close(),
    };
  };
  return {
    open,
    makeDirectory: (path, isPrivate) => disk.makeDirectory(path, isPrivate),
    list: (directory) => disk.list(directory),
    read: (path) => disk.read(path),
    rename: (from, to) => disk.rename(from, to),
    remove: (path) => disk.remove(path),
    syncDirectory: (path) => disk.syncDirectory(path),
    lock: (directory) => disk.lock(directory),
  };
}

/** The commands of one storage write. */
interface Batch {
  readonly firstIndex: number;
  readonly lastIndex: number;
  readonly startedAt: number;
  /** Whether the batch's commit latency has been reported. */
  isCounted: boolean;
}

/** A row is a stored log entry. It is undefined at an index that a write leaves unchanged. */
function hasCommand(row: StorageWrite["entries"][0]): boolean {
  if (row === undefined) return false;
  const command = fieldsOf(row).at(-1) as Uint8Array;
  return command.length > 0;
}

/** Measures a group's latencies on both sides of its engine: at the storage and at the state machine. */
export class GroupWatch implements GroupWatcher {
  readonly #clock: Clock;
  readonly #observer: GroupObserver;
  /** The batches that were written but not applied yet, in index order. */
  #batches: Batch[] = [];

  constructor(clock: Clock, observer: GroupObserver) {
    this.#clock = clock;
    this.#observer = observer;
  }

  storage(inner: Storage): Storage {
    return withWrite(inner, (write, done) => {
      const startedAt = this.#clock.now();
      this.#trackWrite(write, startedAt);
      inner.write(write, (error) => {
        if (error === null) this.#observer.stored(this.#clock.now() - startedAt);
        done(error);
      });
    });
  }

  state<E, R>(inner: Replicated<E, R>): Replicated<E, R> {
    return {
      apply: (entry, position) => runToEnd(this.#timedApply(inner, entry, position)),
      [Internal.applyInSteps]: (entry, position) => this.#timedApply(inner, entry, position),
      snapshot: () => this.#timedSnapshot(inner.snapshot()),
      get hasStableSnapshots() {
        return inner.hasStableSnapshots ?? false;
      },
      [Internal.streamsRestore]: inner[Internal.streamsRestore] ?? false,
      restore: (chunks, index) => {
        this.#batches = [];
        return inner.restore(chunks, index);
      },
    };
  }

  /** Times an entry, including its pauses. */
  *#timedApply<E, R>(inner: Replicated<E, R>, entry: E, position: LogPosition): Steps<R> {
    const startedAt = this.#clock.now();
    this.#onCommitted(position.index, startedAt);
    const result = yield* stepsOfEntry(inner, entry, position);
    this.#observer.applied(this.#clock.now() - startedAt);
    return result;
  }

  /** Times a snapshot until its last chunk has been consumed. */
  *#timedSnapshot(chunks: Iterable<Uint8Array>): Iterable<Uint8Array> {
    const startedAt = this.#clock.now();
    yield* chunks;
    this.#observer.snapshotTaken(this.#clock.now() - startedAt);
  }

  /**
   * Starts timing the commands in a storage write. Trailing entries without a command are left out, because they never
   * reach the state machine.
   */
  #trackWrite({ firstIndex, entries }: StorageWrite, startedAt: number): void {
    // A `firstIndex` of 0 means that the write has no entries.
    if (firstIndex === 0) return;

    const lastCommandAt = entries.findLastIndex(hasCommand);

    // A write at an index that was written before overwrites the log's tail. Stop timing the batches that reach there.
    while ((this.#batches.at(-1)?.lastIndex ?? 0) >= firstIndex) this.#batches.pop();
    if (lastCommandAt === -1) return;
    this.#batches.push({ firstIndex, lastIndex: firstIndex + lastCommandAt, startedAt, isCounted: false });
  }

  /** Reports a batch's commit latency when its first command is applied, and drops the batch at its last command. */
  #onCommitted(index: number, now: number): void {
    while (this.#batches.length > 0) {
      const batch = this.#batches[0] as Batch;
      if (batch.firstIndex > index) return;
      if (!batch.isCounted) this.#observer.committed(now - batch.startedAt);
      batch.isCounted = true;
      if (batch.lastIndex > index) return;
      this.#batches.shift();
    }
  }
}
