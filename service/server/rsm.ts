import {
  assert,
  SnapshotBlob,
  InvalidArgumentError,
  RingMap,
  Queue,
  type CallOptions,
  type Runtime,
} from "../../runtime/index.js";
import type { ClientEnd } from "../../labrpc/index.js";
import { NotLeaderError } from "../../consensus/index.js";
import type { ApplyMsg, LogOptions, ReplicatedLog, ReplicaConfig, Storage } from "../../consensus/index.js";
import { makeRaft } from "../../raft/index.js";
import { LeadershipLostError, OverloadedError, StateMachineError, StoppedError } from "../errors.js";
import { joinChunks, SnapshotChunks, streamChunks } from "../snapshot-chunks.js";
import type { Replicated } from "../state-machine.js";

/** Makes one server of a replicated log: `makeRaft`, `makePaxos`. */
export type MakeLog = (options: LogOptions) => ReplicatedLog;

/** What every server of a replicated service needs. */
export interface ServerOptions {
  /** `servers[i]` reaches server i. */
  readonly servers: readonly ClientEnd[];
  readonly me: number;
  /** ids[i] is the id of the server behind `servers[i]`. Default: i. */
  readonly ids?: readonly number[];
  readonly persister: Storage;
  /** Keep the persisted log around this many bytes by snapshots; -1 = never snapshot. */
  readonly maxRaftState: number;
  /** The log may grow beyond that until it is as large as the last snapshot: each one costs as much as the whole state. */
  readonly growsWithState?: boolean;
  /** Also take a snapshot after this many entries, unless `maxRaftState` is -1: each entry takes heap. Default: no limit. */
  readonly maxLogEntries?: number;
  readonly runtime: Runtime;
  readonly config?: Partial<ReplicaConfig>;
  /** Bytes of commands that may wait here to be applied; beyond that commands are refused. Default 64 MiB. */
  readonly maxPendingBytes?: number;
  /** Told why this server stopped by itself. Without it the error is an unhandled rejection, which ends the process. */
  readonly onFailure?: (error: Error) => void;
  readonly onFollowerDataLoss?: NonNullable<LogOptions["onFollowerDataLoss"]>;
  /** @deprecated Use `onFollowerDataLoss`. */
  readonly onAmnesia?: NonNullable<LogOptions["onFollowerDataLoss"]>;
  /** Makes the replicated log. Default: `makeRaft`. */
  readonly engine?: MakeLog;
}

interface Waiter<R> {
  readonly term: number;
  /** What it has added to the log. */
  readonly bytes: number;
  readonly resolve: (result: R) => void;
  readonly reject: (error: Error) => void;
}

/** Snapshot before the limit is reached, because entries that are not applied yet cannot go into it. */
const SNAPSHOT_AT = 0.75;
export const DEFAULT_MAX_PENDING_BYTES = 64 << 20;
/** Between two snapshots the log grows by at least this part of the limit. */
const SNAPSHOT_STEP = SNAPSHOT_AT / 2;
/** The most waiters of an earlier term that are rejected in one tick of the event loop. Each one needs an error with a stack. */
const REJECT_SLICE = 512;
/** The disk's own errors: the log ends the server for them, or waits until there is space. */
const DISK_ERRORS = ["DISK_FULL", "DISK_FAILED", "STORAGE_CLOSED"];

/** A state kept equal on every server of a group by a replicated log (Figure 1). */
export class Rsm<E, R> {
  /** Its service must be registered with the server's RPC layer. */
  readonly log: ReplicatedLog;
  readonly #machine: Replicated<E, R>;
  readonly #runtime: Runtime;
  readonly #maxRaftState: number;
  readonly #growsWithState: boolean;
  readonly #maxLogEntries: number;
  readonly #maxPendingBytes: number;
  readonly #onFailure: ((error: Error) => void) | undefined;
  readonly #stopListening: () => void;
  /** Submitted here and not applied yet, by log index. Each also knows its term: an index is reused by later leaders. */
  readonly #waiters = new RingMap<Waiter<R>>();
  /** Of all waiters. */
  #pendingBytes = 0;
  /** Told when there is room for more of them, the first one first. */
  readonly #drainWaiters = new Queue<() => void>();
  #lastApplied = 0;
  /** The least the log has measured since the last snapshot, and the size of that. */
  #leastLogBytes = 0;
  #snapshotBytes = 0;
  /** Entries applied since the last snapshot began. */
  #newEntries = 0;
  /** The last snapshot left enough entries for another one, up to this index. Otherwise Infinity. */
  #backlogEnd = Infinity;
  #saving: Promise<void> | null = null;
  /** Ends when the state is that of the snapshot that this server started with, or received. */
  #restoring: Promise<void> | null = null;
  #failure: Error | null = null;

  /**
   * Starts a server of the log with `machine` on it.
   * @throws InvalidArgumentError for wrong settings; StateMachineError where the stored snapshot cannot be restored.
   */
  constructor(machine: Replicated<E, R>, options: ServerOptions) {
    const { servers: peers, persister, maxRaftState, engine = makeRaft } = options;
    if (maxRaftState !== -1 && !(maxRaftState > 0)) {
      throw new InvalidArgumentError(
        `maxRaftState must be a number of bytes, or -1 for no snapshots, not ${maxRaftState}`,
      );
    }
    this.#machine = machine;
    this.#runtime = options.runtime;
    this.#growsWithState = options.growsWithState ?? false;
    this.#maxRaftState = maxRaftState;
    this.#maxLogEntries = options.maxLogEntries ?? Infinity;
    this.#maxPendingBytes = options.maxPendingBytes ?? DEFAULT_MAX_PENDING_BYTES;
    this.#onFailure = options.onFailure;
    const { snapshot } = persister.load();
    if (snapshot !== null) {
      this.#lastApplied = snapshot.index;
      this.#snapshotBytes = snapshot.data.length;
      this.#restoring = this.#restore(snapshot.data, snapshot.index, "the snapshot this server starts with") ?? null;
      // Whoever waits for it hears of it; so does the loop below.
      this.#restoring?.catch(() => {});
    }
    this.log = engine({ ...options, peers });
    this.#stopListening = this.log.onStateChange(() => this.#onStateChange());
    void this.#consume();
  }

  /** Index of the last entry in the state. */
  get lastApplied(): number {
    return this.#lastApplied;
  }

  /** Entries that were submitted here and are not applied yet, and their bytes. */
  get pending(): { readonly entries: number; readonly bytes: number } {
    return { entries: this.#waiters.size, bytes: this.#pendingBytes };
  }

  /** The state machine is restoring a snapshot, and must not be asked anything. */
  get isRestoring(): boolean {
    return this.#restoring !== null;
  }

  /** Why the state machine stopped; null while it works. */
  get failure(): Error | null {
    return this.#failure;
  }

  /**
   * Proposes an entry and resolves to the result of applying it here, once it is committed.
   * @throws NotLeaderError: nothing was proposed; ask the server it names. OverloadedError: nothing was proposed, too much
   * waits already. LeadershipLostError, StoppedError: the fate of the entry is as `maybeApplied` says. StateMachineError: this
   * server has failed.
   */
  submit(entry: E): Promise<R> {
    if (this.#failure !== null) return Promise.reject(this.#failure);
    if (this.#isOverloaded()) return Promise.reject(new OverloadedError(this.#pendingBytes, this.#maxPendingBytes));
    return new Promise((resolve, reject) => {
      try {
        const before = this.log.stateSize();
        const { index, term, isLeader } = this.log.start(entry);
        if (!isLeader) return reject(new NotLeaderError(this.log.leaderHint()));
        // Should an earlier waiter be left at this index, its entry was cut from this log.
        this.#reject(index, true);
        const bytes = this.log.stateSize() - before;
        this.#waiters.set(index, { term, bytes, resolve, reject });
        this.#pendingBytes += bytes;
      } finally {
        // Perhaps there is room for one more.
        this.#wakeDrained();
      }
    });
  }

  /**
   * A linearizable read without a log entry: waits for the log's read barrier, then returns what `query` returns.
   * @throws NotLeaderError, StateMachineError, TimeoutError, AbortError
   */
  async read<T>(query: () => T, options?: CallOptions): Promise<T> {
    await this.log.readBarrier(options);
    if (this.#restoring !== null) await this.#restoring;
    if (this.#failure) throw this.#failure;
    return query();
  }

  /**
   * Resolves once entries are taken again after an OverloadedError, or this server does not lead any more. Submit one then:
   * that tells the next one who waits. Were all told at once, most would come in vain, each time.
   */
  drained(): Promise<void> {
    if (!this.#isOverloaded()) return Promise.resolve();
    return new Promise((resolve) => this.#drainWaiters.push(resolve));
  }

  /**
   * Puts all that is applied here into a snapshot, whatever the size of the log, and drops that part of the log.
   * @throws what the state machine throws. Its state is what it was, so the server continues. DiskFullError: try again later
   */
  async snapshot(): Promise<void> {
    if (this.#failure) throw this.#failure;
    const index = this.#lastApplied;
    // One that is being made already may have begun before the last of these entries.
    if (this.#saving !== null) await this.#saving;
    // The last snapshot holds this state.
    if (index <= this.log.status().lastIncludedIndex) return;
    this.#saving ??= this.#save().finally(() => (this.#saving = null));
    await this.#saving;
    this.#snapshotIfCaughtUp();
  }

  async #save(): Promise<void> {
    this.#backlogEnd = Infinity;
    this.#newEntries = 0;
    const index = this.#lastApplied;
    const machine = this.#machine;
    const parts = machine.snapshot();
    const stream = machine.hasStableSnapshots
      ? streamChunks(parts, this.#runtime, machine.pieceBytes)
      : joinChunks(parts);
    this.#snapshotBytes = 0;
    await this.log.saveSnapshot(index, this.#counted(stream));
    this.#leastLogBytes = this.log.stateSize();
    if (this.#isLarge(this.#leastLogBytes, 0)) this.#backlogEnd = this.log.status().lastIndex;
  }

  async *#counted(pieces: Iterable<Uint8Array> | AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array> {
    for await (const piece of pieces) {
      this.#snapshotBytes += piece.length;
      yield piece;
    }
  }

  /** Stops the log and this server; every call that waits is rejected. */
  kill(): void {
    this.log.kill();
  }

  /** The only place that touches the state machine: one loop, one message after the other, nothing twice. */
  async #consume(): Promise<void> {
    try {
      if (this.#restoring !== null) await this.#restoring;
      this.#restoring = null;
      const { applyCh } = this.log;
      for await (const first of applyCh) {
        for (let message: ApplyMsg | undefined = first; message !== undefined; message = applyCh.poll?.()) {
          assert(
            message.index > this.#lastApplied,
            () => `entry ${message?.index} came after entry ${this.#lastApplied}`,
          );
          if (message.type === "command") this.#apply(message);
          else await this.#install(message);
        }
        this.#snapshotIfCaughtUp();
      }
      this.#rejectAll(new StoppedError("this server was stopped"));
    } catch (error) {
      this.#fail(error as Error);
    } finally {
      this.#stopListening();
    }
  }

  #apply(message: ApplyMsg & { type: "command" }): void {
    let result: R;
    try {
      result = this.#machine.apply(message.command as E, message);
    } catch (cause) {
      throw failed(`apply entry ${message.index}`, cause);
    }
    this.#lastApplied = message.index;
    if (this.#waiters.size > 0) this.#answer(message.index, message.term, result);
    if (this.#maxRaftState > 0) this.#snapshotIfLarge();
  }

  async #install(message: ApplyMsg & { type: "snapshot" }): Promise<void> {
    const data = message.data ?? new SnapshotBlob([message.snapshot]);
    this.#restoring = this.#restore(data, message.index, `the snapshot up to entry ${message.index}`) ?? null;
    await this.#restoring;
    this.#restoring = null;
    this.#lastApplied = message.index;
    this.#snapshotBytes = data.length;
    if (this.#backlogEnd <= message.index) this.#backlogEnd = Infinity;
    // Their commands may be in it or not; the results are gone in either case.
    for (const [index] of this.#waiters) if (index <= message.index) this.#reject(index, true);
  }

  /** A promise only where the state machine takes its time. */
  #restore(data: SnapshotBlob, index: number, name: string): void | Promise<void> {
    const fail = (cause: unknown): never => {
      throw failed(`restore ${name}`, cause);
    };
    try {
      const restoring = this.#machine.restore(new SnapshotChunks(data, this.#runtime), index);
      if (restoring instanceof Promise) return restoring.then(() => data.release(), fail);
      data.release();
    } catch (cause) {
      fail(cause);
    }
  }

  #answer(index: number, term: number, result: R): void {
    const waiter = this.#waiters.get(index);
    if (waiter === undefined) return;
    if (waiter.term !== term) return this.#reject(index, false);
    this.#forget(index, waiter);
    waiter.resolve(result);
  }

  #forget(index: number, waiter: Waiter<R>): void {
    this.#waiters.delete(index);
    this.#pendingBytes -= waiter.bytes;
    this.#wakeDrained();
  }

  #wakeDrained(): void {
    if (this.#drainWaiters.length === 0 || this.#isOverloaded()) return;
    // Those who cannot submit anything here would not wake the next one, so all are woken.
    const isOver = this.#failure !== null || !this.log.getState().isLeader;
    for (let left = isOver ? this.#drainWaiters.length : 1; left > 0; left--) this.#drainWaiters.shift()?.();
  }

  /** A leader that is alive but cannot commit must not take in without end what its clients send. */
  #isOverloaded(): boolean {
    return this.#pendingBytes >= this.#maxPendingBytes && this.log.getState().isLeader;
  }

  #snapshotIfLarge(): void {
    const bytes = this.log.stateSize();
    if (bytes < this.#leastLogBytes) this.#leastLogBytes = bytes;
    if (this.#isLarge(bytes, this.#leastLogBytes)) this.#beginSnapshot();
    if (++this.#newEntries >= this.#maxLogEntries) this.#beginSnapshot();
  }

  /** A server that catches up takes its first snapshot early. The rest must not stay in the log until that grows again. */
  #snapshotIfCaughtUp(): void {
    if (this.#backlogEnd === Infinity) return;
    const { appliedIndex, killed } = this.log.status();
    if (appliedIndex >= this.#backlogEnd && !killed && !this.isRestoring) this.#beginSnapshot();
  }

  /** Returns whether a log that has grown from `fromBytes` to `bytes` is worth a snapshot. */
  #isLarge(bytes: number, fromBytes: number): boolean {
    const limit = this.#maxRaftState;
    const step = Math.max(limit * SNAPSHOT_STEP, this.#growsWithState ? this.#snapshotBytes : 0);
    return limit > 0 && bytes >= Math.max(limit * SNAPSHOT_AT, fromBytes + step);
  }

  #beginSnapshot(): void {
    if (this.#saving !== null) return;
    this.snapshot().catch((cause: unknown) => {
      if (!DISK_ERRORS.includes((cause as { code?: string }).code ?? "")) {
        this.#fail(failed(`make a snapshot up to entry ${this.#lastApplied}`, cause));
      }
      // The next try comes when the log has grown again.
      this.#leastLogBytes = this.log.stateSize();
    });
  }

  /**
   * A waiter of an earlier term is released: this server has seen a newer term, whose leader may or may not have the
   * entry, and without further commands it might never be known here. Mere loss of leadership within the term releases
   * nobody: no other leader of this term exists, the entry is still in this log, and followers that have stored it may
   * yet commit it under the next leader, of whom this server will learn by its term. So a leader that is cut off keeps
   * its waiters until it is reached again; callers who cannot wait that long set a limit.
   */
  #onStateChange(): void {
    const { term } = this.log.getState();
    let left = REJECT_SLICE;
    for (const [index, waiter] of this.#waiters) {
      if (waiter.term === term) continue;
      this.#reject(index, true);
      if (--left > 0) continue;
      this.#runtime.clock.setTimeout(() => this.#onStateChange(), 0);
      break;
    }
    this.#wakeDrained();
  }

  #reject(index: number, maybeApplied: boolean): void {
    const waiter = this.#waiters.get(index);
    if (waiter === undefined) return;
    this.#forget(index, waiter);
    const fate = maybeApplied ? "may or may not be applied" : "was replaced and is not applied";
    waiter.reject(
      new LeadershipLostError(`leadership was lost: entry ${index} of term ${waiter.term} ${fate}`, maybeApplied),
    );
  }

  #rejectAll(error: Error): void {
    for (const [, { reject }] of this.#waiters) reject(error);
    this.#waiters.clear();
    this.#pendingBytes = 0;
    this.#wakeDrained();
  }

  /** Nothing is applied after a failed apply or restore: the state would no longer be that of the others. */
  #fail(error: Error): void {
    this.#failure = error;
    this.log.kill();
    this.#rejectAll(error);
    if (this.#onFailure === undefined) throw error;
    this.#onFailure(error);
  }
}

function failed(what: string, cause: unknown): StateMachineError {
  const why = cause instanceof Error ? cause.message : String(cause);
  return new StateMachineError(`the state machine failed to ${what}: ${why}`, cause);
}
