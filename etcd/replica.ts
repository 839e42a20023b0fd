// The node's replica of the store, as the etcd services use it.
//
// Writes go through the node's own client, so they work on any node and survive a change of leader. Reads come from the
// local replica. A linearizable read first asks the leader for its applied index and waits until this replica has
// reached it (ReadIndex on a follower, dissertation §6.4); all reads of one round trip share that query. The leader may
// answer a write before this replica has applied it. The write then waits briefly for the replica, so that later
// serializable reads, which do not ask the leader, see it. If the replica lags further, those reads wait instead, for
// the highest revision that this node has answered.

import {
  Internal,
  FairSlicer,
  KvraftError,
  poll,
  Shares,
  TimeoutError,
  turnsOf,
  type Runtime,
  type TimerHandle,
} from "../runtime/index.js";
import {
  branchesOf,
  isFailed,
  isRefusal,
  MAX_TXN_WORK,
  OpKind,
  QueryKind,
  RangeStepAt,
  readTxn,
  Refused,
  SLICE_WORK,
  StepKind,
} from "../kvraft/internal.js";
import type { Branches, EtcdOp, EtcdTxnResult, KVServer, KvStore, Query, StoreClient } from "../kvraft/internal.js";
import { endEarly, supports } from "../service/internal.js";
import { CHEAP_WORK, estimateWork } from "./admission.js";
import { errorOfFailure, etcdError, EtcdError, isEtcdError, shardedError, Status } from "./errors.js";
import type { Int64, ResponseHeader } from "./messages.js";

export interface ReplicaOptions {
  readonly server: KVServer;
  /** A client of the same group, which tries this node first. */
  readonly client: StoreClient;
  readonly runtime: Runtime;
  readonly clusterId: () => Int64;
  readonly memberId: Int64;
}

/** A call fails with "request timed out" after this time, as in etcd with its default election timeout. */
export const REQUEST_TIMEOUT_MS = 7000;
const CALL_OPTIONS = { name: "the etcd call", timeoutMs: REQUEST_TIMEOUT_MS } as const;
/**
 * The longer timeout that a write gets while the cluster is slow but still commits entries. If an fsync takes 3 s, for
 * example, a write that is queued behind others takes over 7 s.
 */
const SLOW_WRITE_TIMEOUT_MS = 30_000;
/** A write that has succeeded waits at least this long for this replica to apply it. */
const APPLY_WAIT_MS = 250;
/** Waiting reads are checked for their timeout at this interval. */
const SWEEP_MS = 250;
/**
 * Maximum large reads in progress. A large read takes several time slices, between which the event loop runs. Each may
 * hold the keys that it sorts, and a copy of the history.
 */
const MAX_LARGE_READS = 4;

/** A read that waits for this replica. */
interface Waiter {
  readonly isReady: () => boolean;
  readonly deadlineMs: number;
  readonly resolve: () => void;
  readonly reject: (error: Error) => void;
}

/** The time at which a write began, and the last entry that this replica had applied then. */
interface WriteStart {
  readonly atMs: number;
  readonly lastApplied: number;
}

/** The call for which a read runs. `holder` is its user, or else its address, for fair queuing. */
interface Reader {
  readonly holder: string;
  readonly signal: AbortSignal;
}

/** A read as a generator. Each step runs one time slice, and the last step returns the result. */
type ReadSlices = ReturnType<typeof readTxn>;
type StartedReadOrPromise = StartedRead | Promise<StartedRead>;

/** A read whose first slice has run. `slices` runs the others, and `next` is the outcome of the first. */
interface StartedRead {
  readonly slices: ReadSlices;
  readonly next: ReturnType<ReadSlices["next"]>;
}

export class Replica {
  readonly server: KVServer;
  readonly store: KvStore;
  readonly runtime: Runtime;
  /** Called after the store has applied entries or a snapshot. */
  onApplied: (() => void) | undefined;
  readonly #options: ReplicaOptions;
  #answeredRevision = 0;
  /**
   * A restarted node begins at its snapshot, so `#answeredRevision` is valid only after its first read barrier or
   * write, which covers the writes that it answered before the restart.
   */
  #knowsAnsweredRevision = false;
  /** The write in flight that raises an empty store to revision 1 (see `#initializeStore`). */
  #initialWrite: Promise<unknown> | undefined;
  /** The ReadIndex query that has not been sent yet, so that further reads can join it. */
  #nextBarrier: Promise<void> | undefined;
  #waiters: Waiter[] = [];
  #timer: TimerHandle | undefined;
  /**
   * The large reads that wait for their next slice. They take turns, so that together they block the thread for one
   * slice.
   */
  readonly #resumeSlicer: FairSlicer;
  /** Bounds the work of the reads that start in one turn of the event loop, and queues further reads. */
  readonly #startSlicer: FairSlicer;
  readonly #largeReads = new Shares(MAX_LARGE_READS);
  /** Bounds the estimated work of the costly transactions in flight, and shares it among users. */
  readonly #writeWork = new Shares(MAX_TXN_WORK);
  #isClosed = false;

  constructor(options: ReplicaOptions) {
    this.#options = options;
    this.server = options.server;
    this.store = options.server.store;
    this.runtime = options.runtime;
    this.#resumeSlicer = new FairSlicer(SLICE_WORK, turnsOf(this.runtime.clock));
    this.#startSlicer = new FairSlicer(SLICE_WORK, turnsOf(this.runtime.clock));
    this.server[Internal.onApplied] = () => {
      this.onApplied?.();
      this.#wake();
    };
  }

  /** The highest revision that a write has returned through this node. */
  get answered(): number {
    return this.#answeredRevision;
  }

  /** The id of the leader, as far as this node knows. */
  get leader(): number | null {
    return this.server.raft.leaderHint();
  }

  header(revision = this.store.revision): ResponseHeader {
    const { clusterId, memberId } = this.#options;
    return { clusterId: clusterId(), memberId, revision, raftTerm: this.server.raft.getState().term };
  }

  /**
   * Submits a command, and returns its result. @throws EtcdError, after which the command may still take effect if it
   * timed out.
   */
  async write<T extends number | EtcdTxnResult>(op: EtcdOp, holder = ""): Promise<T> {
    const work = op[0] === OpKind.etcdTxn ? estimateWork(this.store, branchesOf(op)) : 0;
    const start = { atMs: this.runtime.clock.now(), lastApplied: this.server.lastApplied };
    const submitted = work < CHEAP_WORK ? this.#submit(op, start) : this.#submitCostly(op, start, work, holder);
    const result = await submitted.catch(rethrowAsEtcd);
    if (isFailed(result)) throw errorOfFailure(result.failure);
    // The store has become sharded between the leader's check of the command and its log entry.
    if (isRefusal(result, Refused.sharded)) throw shardedError();
    const revision = typeof result === "number" ? result : (result as EtcdTxnResult)[0];
    if (this.store.revision < revision) await this.#untilRevision(revision, APPLY_WAIT_MS)?.catch(() => {});
    this.#knowsAnsweredRevision = true;
    this.#answeredRevision = Math.max(this.#answeredRevision, revision);
    return result as T;
  }

  /**
   * Returns the time until a write's timeout must be checked again, or 0 if it has passed. A write outlasts the usual
   * timeout only while this node has a leader, and has applied entries since the write began.
   */
  #timeLeftMs({ atMs, lastApplied }: WriteStart): number {
    const elapsedMs = this.runtime.clock.now() - atMs;
    const leftMs = Math.floor(REQUEST_TIMEOUT_MS - elapsedMs);
    if (leftMs > 0) return leftMs;
    const isCommitting = this.leader !== null && this.server.lastApplied > lastApplied;
    return isCommitting && elapsedMs < SLOW_WRITE_TIMEOUT_MS ? SWEEP_MS : 0;
  }

  /** Submits a command with a timer of its own, because the client's fixed timeout could not be extended. */
  #submit(op: EtcdOp, start: WriteStart): ReturnType<StoreClient["submit"]> {
    const { clock } = this.runtime;
    return this.#options.client.submit(op, {
      name: CALL_OPTIONS.name,
      // The client hands over its pending call, which the timer fails once no time is left.
      onBegin: (call) => {
        const check = (): void => {
          const leftMs = this.#timeLeftMs(start);
          if (leftMs > 0) {
            timer = clock.setTimeout(check, leftMs);
          } else {
            endEarly(call, (maybeApplied) => new TimeoutError("the etcd call timed out", maybeApplied));
          }
        };
        let timer = clock.setTimeout(check, this.#timeLeftMs(start));

        // The client calls `release` when the call has finished. Make that stop the timer too.
        const { release } = call;
        call.release = () => {
          clock.clearTimeout(timer);
          release?.();
        };
      },
    });
  }

  /**
   * Waits until `#writeWork` has room for the command, and then submits it, both within one timeout. The wait needs no
   * timer of its own, because the commands ahead time out earlier and so make room.
   */
  async #submitCostly(op: EtcdOp, start: WriteStart, work: number, holder: string): ReturnType<StoreClient["submit"]> {
    await this.#writeWork.take(holder, work);
    try {
      if (this.#timeLeftMs(start) === 0) throw etcdError("timeout");
      return await this.#submit(op, start);
    } finally {
      this.#writeWork.change(holder, -work);
    }
  }

  /** Sends a query to the leader. An urgent one overtakes other calls, as a keep-alive must. @throws EtcdError */
  query<T>(query: Query, isUrgent = false): Promise<T> {
    const options = isUrgent ? { ...CALL_OPTIONS, isUrgent } : CALL_OPTIONS;
    return this.#options.client.query(query, options).catch(rethrowAsEtcd) as Promise<T>;
  }

  /**
   * The read barrier: resolves once this replica has applied every command that completed before the call.
   * @throws EtcdError
   */
  linearize(): Promise<void> {
    return (this.#nextBarrier ??= new Promise<void>((resolve) => {
      const { atTurnEnd = queueMicrotask } = this.runtime;
      atTurnEnd(() => {
        this.#nextBarrier = undefined;
        resolve(this.#passBarrier());
      });
    }));
  }

  async #passBarrier(): Promise<void> {
    // The store must be initialized first. In a cluster whose version is too old for etcd's API (version 1), that write
    // fails with an error that gives the reason, whereas the leader may not even know the ReadIndex query.
    if (!this.#isInitialized) await this.#initializeStore();
    await this.#reachLeader();
  }

  async #reachLeader(): Promise<void> {
    const index = await this.query<number>([QueryKind.readIndex]);
    await this.#until(() => this.server.lastApplied >= index);
    this.#knowsAnsweredRevision = true;
  }

  /**
   * Passes the node's first read barrier in the background. Otherwise the first serializable read would have to do so,
   * and would fail during an outage.
   */
  async warmUp(signal: AbortSignal): Promise<void> {
    // Polling stops at the first true: either the barrier has been passed, or an error other than a timeout occurred.
    const attempt = async (): Promise<boolean> => {
      if (this.#knowsAnsweredRevision || this.leader === null || !this.#isInitialized) {
        return this.#knowsAnsweredRevision;
      }
      await this.#reachLeader();
      return true;
    };
    const shouldGiveUp = (error: unknown): boolean => {
      if (!(error instanceof EtcdError)) throw error;
      return !isEtcdError(error, "timeout");
    };
    await poll(this.runtime.clock, { intervalMs: SWEEP_MS, signal }, () => attempt().catch(shouldGiveUp));
  }

  /**
   * Resolves once this replica has applied every write that this node has answered. Only the first call after the
   * node's start needs a leader.
   * @throws EtcdError
   */
  async catchUp(): Promise<void> {
    if (!this.#knowsAnsweredRevision) await this.linearize();
    if (!this.#isInitialized) await this.#initializeStore();
    await this.#untilRevision(this.#answeredRevision);
  }

  /**
   * Runs `read` as soon as the store is readable, which it is not during a restore or in the middle of an entry, and
   * returns the result. The wait has the timeout of a request. @throws EtcdError
   */
  whenReadable<T>(read: () => T | Promise<T>): T | Promise<T> {
    // The server calls `timed` if it has to wait. `#until` always waits for a readable store, so it needs no condition.
    return this.server.whenReadable<T>(read, { timed: () => this.#until(() => true) });
  }

  /**
   * Runs a read-only transaction at one revision of this replica, in slices if it is large. With `ignoresCompaction` it
   * reads whatever the history still has. @throws EtcdError
   */
  async read(txn: Branches, call?: Reader, ignoresCompaction = false): Promise<EtcdTxnResult> {
    const holder = call?.holder ?? "";
    const start = (): StartedReadOrPromise => this.#startRead(txn, holder, ignoresCompaction);
    let hasSlot = false;
    try {
      for (;;) {
        let read: StartedReadOrPromise | undefined = this.whenReadable<StartedRead>(start);
        if (read instanceof Promise) read = await read;

        // A read that its first slice has not finished is large. It takes a slot, unless it already has one.
        if (read.next.done !== true && !(hasSlot ||= this.#largeReads.tryTake(holder, 1))) {
          // No slot is free. The read starts over later, so that it holds no memory while it waits.
          read = undefined;
          await this.#largeReads.take(holder, 1);
          hasSlot = true;
          continue;
        }

        // Run the remaining slices.
        for (let { next } = read; ; next = read.slices.next()) {
          if (next.done === true) {
            if (isFailed(next.value)) throw errorOfFailure(next.value.failure);
            return next.value;
          }
          await this.pause(holder);
          call?.signal.throwIfAborted();
        }
      }
    } finally {
      if (hasSlot) this.#largeReads.change(holder, -1);
    }
  }

  /**
   * Runs the first slice of a read. All reads that wait for one read barrier resume together. Once they have used up
   * this turn's work (`#startSlicer`), the rest start in a later turn of the event loop.
   */
  #startRead(txn: Branches, holder: string, ignoresCompaction: boolean): StartedReadOrPromise {
    const runFirstSlice = (): StartedRead => {
      const view = ignoresCompaction ? { ...this.store.view, compacted: -1 } : this.store.view;
      const slices = readTxn(view, txn, isPointRead(txn) ? undefined : this.#startSlicer);
      return { slices, next: slices.next() };
    };
    if (!this.#startSlicer.isSpent || isPointRead(txn)) return runFirstSlice();

    // Defer the read. If the store is not readable when its turn comes, the read waits for that and starts over.
    const startOver = (): StartedReadOrPromise =>
      this.whenReadable<StartedRead>(() => this.#startRead(txn, holder, ignoresCompaction));
    const resume = (): StartedReadOrPromise => (this.server.isReadable ? runFirstSlice() : startOver());
    return new Promise((resolve) => this.#startSlicer.deferFor(holder, () => resolve(resume())));
  }

  /** Yields to the event loop. One caller continues per turn, however many are waiting, and users take turns. */
  pause(holder = ""): Promise<void> {
    return this.#resumeSlicer.pauseFor(holder);
  }

  /** Fails the waiting reads. The caller closes the client. */
  close(): void {
    this.#isClosed = true;
    this.server[Internal.onApplied] = undefined;
    if (this.#timer !== undefined) this.runtime.clock.clearTimeout(this.#timer);
    for (const { reject } of this.#waiters.splice(0)) reject(etcdError("stopped"));
  }

  /** Whether the store has a revision, and its cluster version supports etcd's API. */
  get #isInitialized(): boolean {
    return this.store.revision > 0 && supports(this.server.versions.cluster, "etcdApi");
  }

  /**
   * Raises an empty store to revision 1 with an empty transaction, because etcd's replies never show revision 0. If a
   * reply only claimed revision 1, the first real change would get the same revision.
   */
  #initializeStore(): Promise<unknown> {
    return (this.#initialWrite ??= this.write([OpKind.etcdTxn, [], [], []])
      .then(() => this.#until(() => this.#isInitialized))
      .finally(() => (this.#initialWrite = undefined)));
  }

  #untilRevision(revision: number, timeoutMs?: number): Promise<void> | undefined {
    return this.#until(() => this.store.revision >= revision, timeoutMs);
  }

  /**
   * Waits until a condition holds and the store is readable: it is empty during a restore, and half changed within an
   * entry.
   */
  #until(condition: () => boolean, timeoutMs = REQUEST_TIMEOUT_MS): Promise<void> | undefined {
    if (this.#isClosed) return Promise.reject(etcdError("stopped"));
    const isReady = (): boolean => this.server.isReadable && condition();
    if (isReady()) return undefined;
    const { clock } = this.runtime;
    this.#timer ??= clock.setTimeout(this.#sweep, SWEEP_MS);
    const deadlineMs = clock.now() + timeoutMs;
    return new Promise((resolve, reject) => this.#waiters.push({ isReady, deadlineMs, resolve, reject }));
  }

  #wake(): void {
    if (this.#waiters.length === 0) return;
    this.#waiters = this.#waiters.filter(({ isReady, resolve }) => {
      if (!isReady()) return true;
      resolve();
      return false;
    });
  }

  readonly #sweep = (): void => {
    const { clock } = this.runtime;
    this.#wake();
    const now = clock.now();
    this.#waiters = this.#waiters.filter(({ deadlineMs, reject }) => {
      if (deadlineMs <= now) reject(etcdError("timeout"));
      return deadlineMs > now;
    });
    this.#timer = this.#waiters.length === 0 ? undefined : clock.setTimeout(this.#sweep, SWEEP_MS);
  };
}

/** Whether a transaction only gets one key at the latest revision, which takes constant time. */
function isPointRead([compares, success]: Branches): boolean {
  const step = compares.length === 0 && success.length === 1 ? success[0] : undefined;
  return step?.[0] === StepKind.range && step[RangeStepAt.rangeEnd] === "" && step[RangeStepAt.revision] === 0;
}

function rethrowAsEtcd(error: unknown): never {
  if (!(error instanceof KvraftError)) throw error;
  if (error.code === "TIMEOUT") throw etcdError("timeout");
  if (error.code === "CLOSED" || error.code === "STOPPED") throw etcdError("stopped");
  // etcd's clients take NOSPACE for proof that nothing was written.
  if (error.code === "DISK_FULL") throw etcdError(error.maybeApplied ? "timeout" : "noSpace");
  if (error.code === "SHARDED") throw shardedError();
  if (error.code === "ENCODE") throw etcdError("requestTooLarge");
  throw new EtcdError(Status.unavailable, `kvraft: ${error.message}`);
}
