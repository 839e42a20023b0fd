// The replicated state machine layer: it connects a consensus log (Raft or Paxos) to a state machine.
//
// `submit` appends an entry to the log, and registers a *waiter* for its result under the entry's index. One apply loop
// consumes the committed entries and snapshots in order. It passes each entry to the state machine, which for a service
// is `Sessions` (sessions.ts), and gives the result to the entry's waiter.
//
//   submit → log.start (consensus/driver.ts) → commit → applyCh → #applyLoop → state machine → waiter
//
// The state is not always readable (state-access.ts):
// - A large entry *pauses* halfway, so that the event loop can run (apply-slices.ts).
// - A *restore* loads a snapshot, either this server's own at its start, or the leader's.
// - A *rebuild* replaces a state that has diverged from the other replicas by a copy of another server's (rebuild.ts).
//
// compaction.ts decides when to take a snapshot.

import {
  allowShadowing,
  assert,
  CALL_OPTIONS,
  checkOptions,
  HeapTooSmallError,
  Internal,
  InvalidArgumentError,
  Queue,
  RingMap,
  SnapshotBlob,
  TimeSlicer,
  turnsOf,
  type CallOptions,
  type Runtime,
  type Steps,
} from "../../runtime/index.js";
import { Gate, NotLeaderError, type ApplyMsg, type LogOptions, type ReplicatedLog } from "../../consensus/index.js";
import { makeRaft } from "../../raft/internal.js";
import { LeadershipLostError, OverloadedError, StateMachineError, StoppedError } from "../errors.js";
import { openChunks, SnapshotChunks } from "../snapshot-chunks.js";
import type { Replicated } from "../state-machine.js";
import { ApplySlices } from "./apply-slices.js";
import { Compaction } from "./compaction.js";
import { Rebuild, type RebuildSource, type StateCopy } from "./rebuild.js";
import type { MakeLog, ServerOptions } from "./rsm-options.js";
import { StateAccess } from "./state-access.js";

export type { MakeLog, ServerOptions };

interface Waiter<R> {
  readonly term: number;
  /** The bytes that the entry added to the log. */
  readonly bytes: number;
  readonly resolve: (result: R) => void;
  readonly reject: (error: Error) => void;
}

/** @internal How far a server's slow work has come. */
export interface Progress {
  /** The part of the snapshot that the restore in progress has read, from 0 to 1. */
  readonly restored: number;
  /** The bytes that the latest snapshot has written so far. */
  readonly savedBytes: number;
}

export const DEFAULT_MAX_PENDING_BYTES = 64 << 20;
/**
 * The most pending proposals of an earlier term that are rejected per event-loop tick. Each needs a costly stack trace.
 */
const REJECT_SLICE = 512;
/** Disk errors are not state machine failures. The log handles them: it stops the server, or waits for free space. */
const DISK_ERRORS = ["DISK_FULL", "DISK_FAILED", "STORAGE_CLOSED"];

/**
 * A replicated state machine (Figure 1 of the Raft paper): a log keeps the state identical on every server of a group.
 */
export class Rsm<E, R> {
  /** The consensus log. The caller must register its service with the server's RPC layer. */
  readonly log: ReplicatedLog;
  /** @internal Holds the writes of clients while this server leads and its log has reached its bound. */
  readonly [Internal.gate]: Gate;
  /** @internal Makes readers of the state wait until a paused entry, a restore or a rebuild has finished. */
  readonly [Internal.access] = new StateAccess(() => this.#unfinishedChange ?? this.#rebuild?.done ?? null);
  readonly #machine: Replicated<E, R>;
  readonly #runtime: Runtime;
  readonly #rejections: TimeSlicer;
  /** Divides the applying of entries into time slices, between which the event loop runs. */
  readonly #slices: ApplySlices;
  readonly #compaction: Compaction;
  readonly #maxPendingBytes: number;
  readonly #onFailure: ((error: Error) => void) | undefined;
  readonly #stopListening: () => void;
  /**
   * The entries proposed here and not yet applied, by log index. Each records its term, because a later leader may
   * reuse an index.
   */
  readonly #waiters = new RingMap<Waiter<R>>();
  /** The total bytes of the entries that were proposed here and are not applied yet. */
  #pendingBytes = 0;
  /** The callers of `drained`, woken in FIFO order when the backpressure ends. */
  readonly #drainWaiters = new Queue<() => void>();
  #lastApplied = 0;
  /** @internal Called after the apply loop has applied entries or installed a snapshot, before it waits for more. */
  [Internal.onApplied]: (() => void) | undefined;
  /** Resolves when the stored or received snapshot has been restored. Null if no restore is in progress. */
  #restoring: Promise<void> | null = null;
  /** The snapshot that `#restoring` reads, once it is open. */
  #chunksBeingRestored: SnapshotChunks | null = null;
  /** The replacement of a diverged state that is in progress (see `rebuild`), or null. */
  #rebuild: Rebuild | null = null;
  #failure: Error | null = null;

  /**
   * Starts a server of the log that applies its entries to `machine`. All options are passed on to the log. A subclass
   * may add its own, but `sendsChecksums` and `onBadSnapshot` are reserved.
   * @throws InvalidArgumentError if a setting is invalid; StateMachineError if the stored snapshot cannot be restored.
   */
  constructor(machine: Replicated<E, R>, options: ServerOptions & Pick<LogOptions, "sendsChecksums">) {
    const { servers: peers, persister, maxRaftState, engine = makeRaft } = options;
    checkMaxRaftState(maxRaftState);
    this.#machine = machine;
    this.#runtime = options.runtime;
    this.#slices = new ApplySlices(
      this.#runtime,
      () => this.log.status(),
      () => this.log.stateSize(),
    );
    this.#rejections = new TimeSlicer(REJECT_SLICE, turnsOf(this.#runtime.clock));
    this.#compaction = new Compaction(this, machine, options, () => this.#beginSnapshot());
    const { isFull } = this.#compaction;
    this[Internal.gate] = new Gate(this.#runtime.clock, () => isFull() && this.log.getState().isLeader);
    this.#maxPendingBytes = options.maxPendingBytes ?? DEFAULT_MAX_PENDING_BYTES;
    this.#onFailure = options.onFailure;

    const { snapshot } = persister.load();
    if (snapshot !== null) {
      this.#lastApplied = snapshot.index;
      this.#restoring = this.#restore(snapshot.data, snapshot.index, "the snapshot this server starts with") ?? null;
      // Avoid an unhandled rejection: the apply loop and pending reads await this promise and get its error.
      this.#restoring?.catch(() => {});
    }

    // A custom engine may lack the methods that change members. The cast is safe, because this layer calls none of
    // them.
    this.log = engine({ ...options, peers, isFull }) as ReplicatedLog;
    this.#compaction.onStart();
    this.#stopListening = this.log.onStateChange(() => this.#onStateChange());
    void this.#applyLoop();
  }

  /** The index of the last applied entry. */
  get lastApplied(): number {
    return this.#lastApplied;
  }

  /** Entries that were submitted here and are not applied yet, and their bytes. */
  get pending(): { readonly entries: number; readonly bytes: number } {
    return { entries: this.#waiters.size, bytes: this.#pendingBytes };
  }

  /** Whether the state machine is restoring a snapshot, or is being rebuilt. It must not be queried meanwhile. */
  get isRestoring(): boolean {
    return this.#restoring !== null || this.#rebuild !== null;
  }

  /**
   * A promise that resolves when the state is whole again, or null if it is now. It is not whole during a restore, or
   * while a large entry has paused halfway to yield to the event loop.
   */
  get #unfinishedChange(): Promise<void> | null {
    return this.#restoring ?? this.#slices.applying;
  }

  /** @internal See `ApplySlices.isBacklogged`. */
  get isBacklogged(): boolean {
    return this.#slices.isBacklogged;
  }

  /** @internal See `rebuild`. */
  get [Internal.isRebuilding](): boolean {
    return this.#rebuild !== null;
  }

  /**
   * @internal The leader, unless that is this server. A server that is being rebuilt may lead for a moment, but serves
   * nothing.
   */
  get [Internal.otherLeader](): number | null {
    const leader = this.log.leaderHint();
    return leader === this.log.id ? null : leader;
  }

  /** The error that stopped the state machine, or null while it is running. */
  get failure(): Error | null {
    return this.#failure;
  }

  /**
   * Proposes an entry and resolves to the result of applying it here, once it is committed.
   * @throws NotLeaderError if this server is not the leader. Nothing was proposed; try the server that the error names.
   * @throws OverloadedError if too many bytes are pending. Nothing was proposed.
   * @throws LeadershipLostError or StoppedError, whose `maybeApplied` says whether the entry may still be applied.
   * @throws StateMachineError if this server has failed.
   */
  submit(entry: E): Promise<R> {
    const refusal = this.#refuseIfUnavailable();
    if (refusal !== null) return refusal;
    if (this.#isOverloaded()) return Promise.reject(new OverloadedError(this.#pendingBytes, this.#maxPendingBytes));
    return this.#propose(entry);
  }

  /**
   * @internal Like `submit`, without backpressure. It is for the server's own few entries, such as expiries, which must
   * not starve.
   */
  [Internal.submitOwn](entry: E): Promise<R> {
    return this.#refuseIfUnavailable() ?? this.#propose(entry);
  }

  #propose(entry: E): Promise<R> {
    return new Promise((resolve, reject) => {
      try {
        const before = this.log.stateSize();
        const { index, term, isLeader } = this.log.start(entry);
        if (!isLeader) return reject(new NotLeaderError(this.log.leaderHint()));
        // An earlier proposal that still waits at this index has had its entry truncated from this log.
        this.#reject(index, true);
        const bytes = this.log.stateSize() - before;
        this.#waiters.set(index, { term, bytes, resolve, reject });
        this.#pendingBytes += bytes;
      } finally {
        // Wake the next proposer that backpressure is holding, if there is capacity for another entry.
        this.#wakeDrained();
      }
    });
  }

  /**
   * A linearizable read without a log entry: waits for the log's read barrier, then returns what `query` returns.
   * @throws NotLeaderError, StateMachineError, TimeoutError, AbortError
   */
  async read<T>(query: () => T, options?: CallOptions): Promise<T> {
    checkOptions("read", options, CALL_OPTIONS);
    if (this.#rebuild === null) await this.log.readBarrier(options);

    // The server may fail or begin a rebuild at any time. So check before each wait for a readable state (`refuse`),
    // and once more just before the query runs.
    const read = (): T | Promise<T> => this.#refuseIfUnavailable() ?? query();
    return this[Internal.access].whenReadable<T>(read, { refuse: this.#refuseIfUnavailable });
  }

  /** Returns a rejection if this server has failed or is being rebuilt, so that the caller tries another one. */
  readonly #refuseIfUnavailable = (): Promise<never> | null => {
    if (this.#failure !== null) return Promise.reject(this.#failure);
    return this.#rebuild === null ? null : Promise.reject(new NotLeaderError(this[Internal.otherLeader]));
  };

  /**
   * Resolves once entries are accepted again after an OverloadedError, or this server stops leading. The caller must
   * then call `submit`, which wakes the next waiter. Waking one at a time avoids a thundering herd.
   */
  drained(): Promise<void> {
    if (!this.#isOverloaded()) return Promise.resolve();
    return new Promise((resolve) => this.#drainWaiters.push(resolve));
  }

  /**
   * Takes a snapshot of everything applied here, whatever the size of the log, and compacts the log up to that index.
   * @throws whatever the state machine throws. Its state is unchanged, so the server continues.
   * @throws DiskFullError if the disk has no space. Try again later.
   */
  async snapshot(): Promise<void> {
    if (this.#failure) throw this.#failure;
    await this.#compaction.snapshot();
  }

  /** @internal */
  get [Internal.isTakingSnapshot](): boolean {
    return this.#compaction.isSaving;
  }

  /** @internal */
  get [Internal.progress](): Progress {
    return { restored: this.#chunksBeingRestored?.[Internal.progress] ?? 0, savedBytes: this.#compaction.writtenBytes };
  }

  /** @internal See `Compaction.isInHurry`. */
  [Internal.hurrySnapshots](isInHurry: boolean): void {
    this.#compaction.isInHurry = isInHurry;
  }

  /**
   * @internal Replaces a wrong state by a copy of another server's. Until then this server applies, proposes and
   * answers nothing, but it still votes and stores entries. It never sends a snapshot of the wrong state, so take a new
   * one afterwards. The promise stays pending if the server stops.
   */
  rebuild(source: RebuildSource): Promise<void> {
    if (this.#rebuild === null) this[Internal.access].reportDivergence();
    this.#rebuild ??= new Rebuild(this.#replaceState(source), () => (this.#rebuild = null));
    // Fail the pending proposals, and abort the long reads that still use a view of the wrong state.
    for (const [index] of this.#waiters) this.#reject(index, true);
    this[Internal.access].endViews();
    return this.#rebuild.done;
  }

  /** Fetches and installs the copy. Resolves to the last index that it covers, or Infinity if none was installed. */
  async #replaceState(source: RebuildSource): Promise<number> {
    // Keeps the log from sending any snapshot up to `#lastApplied` to another server, because its state is wrong.
    const withholdSnapshots = (): void => this.log[Internal.withholdSnapshots]?.(this.#lastApplied);
    try {
      withholdSnapshots();
      // A restore or a paused entry may be in progress. It raises `#lastApplied` when it finishes, so wait for that,
      // and then withhold the snapshots up to the new index too.
      while (this.#unfinishedChange !== null) await this.#unfinishedChange;
      withholdSnapshots();

      const copy = await source(this.#lastApplied);
      if (copy !== null) await this.#install(copy);
      return copy?.index ?? Infinity;
    } catch (error) {
      if (this.#failure === null && !(error instanceof StoppedError)) this.#fail(error as Error);
      return Infinity;
    }
  }

  /** Stops the log and this server, and rejects every pending call. */
  kill(): void {
    this.log.kill();
  }

  /**
   * Feeds applyCh into the state machine: each message once and in order, until the log stops or the state machine
   * fails.
   */
  async #applyLoop(): Promise<void> {
    try {
      if (this.#restoring !== null) await this.#restoring;
      this.#restoring = null;
      this.#chunksBeingRestored = null;

      const { applyCh } = this.log;
      for await (const first of applyCh) {
        // Take all messages that are ready with `poll`, because an `await` for each would be costly. They form a *run*.
        for (let message: ApplyMsg | undefined = first; message !== undefined; message = applyCh.poll?.()) {
          if (this.#slices.isSpent) await this.#pause();

          const { index } = message;
          // During a rebuild, wait for the copy of the state, and skip the entries that the copy already contains.
          if (this.#rebuild !== null && (await this.#rebuild.covers(index))) continue;
          assert(
            index > this.#lastApplied,
            () => `entry ${index} was delivered out of order, after entry ${this.#lastApplied}`,
          );

          const unfinished = message.type === "command" ? this.#apply(message) : this.#install(toStateCopy(message));
          if (unfinished !== undefined) await unfinished;
        }
        this.#onRunEnded();
      }
      this.#rejectAll(new StoppedError("this server was stopped"));
    } catch (error) {
      this.#fail(error as Error);
    } finally {
      this.#slices.stop();
      this.#stopListening();
    }
  }

  /**
   * Applies an entry, and hands the result to its waiter. Returns a promise only if a large entry has paused halfway to
   * yield to the event loop.
   */
  #apply(message: ApplyMsg & { type: "command" }): Promise<void> | undefined {
    return this.#slices.run(this.#stepsOf(message), (result) => {
      this.#lastApplied = message.index;
      if (this.#waiters.size > 0) this.#resolve(message.index, message.term, result);
      this.#compaction.snapshotIfLarge();
    });
  }

  /** Returns a generator that applies the entry, and yields wherever it may pause. */
  *#stepsOf(message: ApplyMsg & { type: "command" }): Steps<R> {
    const machine = this.#machine;
    try {
      if (machine[Internal.applyInSteps] === undefined) return machine.apply(message.command as E, message);
      return yield* machine[Internal.applyInSteps](message.command as E, message);
    } catch (cause) {
      throw failed(`apply entry ${message.index}`, cause);
    }
  }

  #pause(): Promise<void> {
    this[Internal.onApplied]?.();
    return this.#slices.pause();
  }

  #onRunEnded(): void {
    this.#slices.onRunEnded(this.#lastApplied);
    // "Loading" lasts from a restore until this server has caught up with the log. The heap is checked meanwhile.
    if (this.#slices.isLoading && this.log.lag?.().isCurrent !== false) this.#slices.endLoad();
    this.#compaction.snapshotIfCaughtUp();
    this[Internal.onApplied]?.();
  }

  /** Replaces the state by the leader's snapshot, or by the copy that a rebuild has fetched. */
  async #install({ index: last, data }: StateCopy): Promise<void> {
    this.#restoring = this.#restore(data, last, `the snapshot up to entry ${last}`) ?? null;
    await this.#restoring;
    this.#restoring = null;
    this.#chunksBeingRestored = null;
    this.#lastApplied = last;

    // The snapshot may or may not include the pending proposals up to its index. Their results are unavailable anyway.
    for (const [index] of this.#waiters) if (index <= last) this.#reject(index, true);
  }

  /** Restores a snapshot. Returns a promise only if the state machine restores asynchronously. */
  #restore(data: SnapshotBlob, index: number, name: string): void | Promise<void> {
    const fail = (cause: unknown): never => {
      throw failed(`restore ${name}`, cause);
    };
    this[Internal.access].endViews();
    this.#slices.beginLoad(index);
    this.#compaction.onRestore(index, data.length);
    // The first restore begins before the log exists.
    const isFirst = this.log === undefined;
    const restore = (chunks: SnapshotChunks): void | Promise<void> => {
      this.#chunksBeingRestored = chunks;
      chunks[Internal.isOwnSnapshot] = isFirst;
      chunks[Internal.guardHeap](this.#runtime[Internal.guardHeap], () => this.log?.stateSize() ?? 0);
      return this.#machine.restore(chunks, index);
    };
    if (!data.isInMemory) {
      const opened = openChunks(data, this.#runtime, this.#machine[Internal.streamsRestore] === true);
      // Stopping the server closes the snapshot file, so a read error after that is no failure of the state machine.
      const onError = (cause: unknown): Promise<never> =>
        this.log.status().killed ? Promise.reject(new StoppedError("this server was stopped")) : fail(cause);
      return opened.then(restore).then(() => data.release(), onError);
    }
    try {
      const chunks = new SnapshotChunks(data, this.#runtime);
      // Now only `chunks` holds the bytes, if they are also on disk, and frees them as the state grows.
      data.release();
      const restoring = restore(chunks);
      if (restoring instanceof Promise) return restoring.catch(fail);
    } catch (cause) {
      fail(cause);
    }
  }

  #resolve(index: number, term: number, result: R): void {
    const waiter = this.#waiters.get(index);
    if (waiter === undefined) return;
    if (waiter.term !== term) return this.#reject(index, false);
    this.#removeWaiter(index, waiter);
    waiter.resolve(result);
  }

  #removeWaiter(index: number, waiter: Waiter<R>): void {
    this.#waiters.delete(index);
    this.#pendingBytes -= waiter.bytes;
    this.#wakeDrained();
  }

  #wakeDrained(): void {
    if (this.#drainWaiters.length === 0 || this.#isOverloaded()) return;
    // Proposals held by backpressure wake each other in turn. A failure or lost leadership breaks that chain, so wake
    // all.
    const isOver = this.#failure !== null || !this.log.getState().isLeader;
    for (let left = isOver ? this.#drainWaiters.length : 1; left > 0; left--) this.#drainWaiters.shift()?.();
  }

  /** Backpressure: a leader that cannot commit must not buffer its clients' commands without bound. */
  #isOverloaded(): boolean {
    return this.#pendingBytes >= this.#maxPendingBytes && this.log.getState().isLeader;
  }

  #beginSnapshot(): void {
    this.snapshot().catch((cause: unknown) => {
      if (!(cause instanceof StoppedError) && !DISK_ERRORS.includes((cause as { code?: string }).code ?? "")) {
        this.#fail(failed(`take a snapshot up to entry ${this.#lastApplied}`, cause));
      }
      this.#compaction.onFailed();
    });
  }

  /**
   * Rejects the waiters of earlier terms. The new leader may or may not have their entries, and without further
   * commands this server might never find out.
   *
   * Stepping down within a term rejects no waiter: the term has no other leader, the entry is still in this log, and
   * the next leader may yet commit it. So a partitioned leader keeps its waiters until it sees a newer term. A caller
   * that cannot wait for that must set a timeout.
   */
  #onStateChange(): void {
    this.#rejections.renew();
    this.#rejectStale();
  }

  readonly #rejectStale = (): void => {
    const { term } = this.log.getState();
    for (const [index, waiter] of this.#waiters) {
      if (waiter.term === term) continue;
      if (!this.#rejections.admit(this.#rejectStale)) break;
      this.#reject(index, true);
    }
    this.#wakeDrained();
  };

  #reject(index: number, maybeApplied: boolean): void {
    const waiter = this.#waiters.get(index);
    if (waiter === undefined) return;
    this.#removeWaiter(index, waiter);
    const outcome = maybeApplied ? "may or may not be applied" : "was replaced and is not applied";
    waiter.reject(
      new LeadershipLostError(`leadership was lost: entry ${index} of term ${waiter.term} ${outcome}`, maybeApplied),
    );
  }

  #rejectAll(error: Error): void {
    for (const [, { reject }] of this.#waiters) reject(error);
    this.#waiters.clear();
    this.#pendingBytes = 0;
    this.#wakeDrained();
    this[Internal.gate].flush();
  }

  /** Stops the server for good. Applying entries after a failed apply or restore would make this replica diverge. */
  #fail(error: Error): void {
    if (error instanceof StoppedError) return this.#rejectAll(error);
    this.#failure = error;
    this.log.kill();
    this.#rejectAll(error);
    if (this.#onFailure === undefined) throw error;
    this.#onFailure(error);
  }
}

function toStateCopy(message: ApplyMsg & { type: "snapshot" }): StateCopy {
  return { index: message.index, data: message.data ?? new SnapshotBlob([message.snapshot]) };
}

/** Wraps what the state machine has thrown in a StateMachineError. A lack of heap keeps its own error. */
function failed(what: string, cause: unknown): Error {
  if (cause instanceof HeapTooSmallError) return cause;
  const why = cause instanceof Error ? cause.message : String(cause);
  return new StateMachineError(`the state machine failed to ${what}: ${why}`, cause);
}

// A user's subclass may have a property of its own with the name of this internal getter.
allowShadowing(Rsm.prototype, ["isBacklogged"]);

export function checkMaxRaftState(bytes: number): void {
  if (bytes === -1 || bytes > 0) return;
  throw new InvalidArgumentError(`maxRaftState must be a number of bytes, or -1 for no snapshots, not ${bytes}`);
}
