// The deprecated `startRsm` and `makeRsm` of 0.1.0 (format 1), as adapters for today's replicated state machine, which
// this file imports as `RsmCore`. They keep that release's stored format: each entry is one bare command, and a
// snapshot is exactly the bytes that the state machine returned.

import {
  CALL_OPTIONS,
  checkOptions,
  InvalidArgumentError,
  isBytes,
  errorBeforeStart,
  SnapshotBlob,
  withDeadline,
  type CallOptions,
  type Runtime,
} from "../runtime/index.js";
import type { ReplicatedLog as FullLog, Storage } from "../consensus/index.js";
import { checkMaxRaftState, invalidOptions, Rsm as RsmCore } from "../service/internal.js";
import type { OnePieceStateMachine, LogPosition, Replicated, ServerOptions } from "../service/internal.js";

/** @deprecated Use `startService` and `Client` of "kvraft/service", or `GroupClient` on a node. */
export interface Rsm<C, R> {
  /**
   * Proposes a command and resolves to its result once it is applied on this server. It is never retried.
   * @throws NotLeaderError, OverloadedError, LeadershipLostError, StoppedError, StateMachineError, TimeoutError,
   * AbortError
   */
  submit(command: C, options?: CallOptions): Promise<R>;
  /** Waits for the read barrier, then returns the result of `query`. */
  read<T>(query: () => T, options?: CallOptions): Promise<T>;
  /** The index of the last applied entry. */
  readonly lastApplied: number;
  /** Takes a snapshot now and compacts the log. */
  snapshot(): void;
  /** Stops this server and rejects all pending calls. */
  kill(): void;
}

/** @deprecated Use `Raft` of "kvraft/raft". */
export interface ReplicatedLog extends Pick<
  FullLog,
  "start" | "getState" | "applyCh" | "readBarrier" | "leaderHint" | "onStateChange" | "stateSize" | "kill"
> {
  snapshot(index: number, snapshot: Uint8Array): void;
}

/** @deprecated Use `Storage` of "kvraft/raft". */
export interface SnapshotStorage extends Storage {
  readSnapshot(): Uint8Array | null;
}

/** @deprecated Use `ServiceOptions` of "kvraft/service". */
export interface StartRsmOptions<C, R> extends Writable<Omit<ServerOptions, "growsWithState">> {
  persister: SnapshotStorage;
  stateMachine: OnePieceStateMachine<C, R>;
}

/** @deprecated Use `ServiceOptions` of "kvraft/service". */
export interface RsmOptions<C, R> extends Pick<
  StartRsmOptions<C, R>,
  "stateMachine" | "maxRaftState" | "runtime" | "maxPendingBytes" | "onFailure"
> {
  log: ReplicatedLog;
  /** The stored snapshot, which the log does not deliver again; null at the first start. */
  snapshot: Uint8Array | null;
}

type Writable<T> = { -readonly [K in keyof T]: T[K] };

/**
 * A snapshot is due when the log reaches this fraction of `maxRaftState`, which gives `#dueBytes`. The log must also
 * have grown by half of `#dueBytes` since the last snapshot.
 */
const SNAPSHOT_FRACTION = 0.75;

const COMMON_OPTIONS = ["stateMachine", "maxRaftState", "runtime", "maxPendingBytes", "onFailure"];
const MAKE_OPTIONS = [...COMMON_OPTIONS, "log", "snapshot"];
const START_OPTIONS = [
  ...COMMON_OPTIONS,
  "servers",
  "me",
  "ids",
  "persister",
  "maxLogEntries",
  "config",
  "onFollowerDataLoss",
  "onAmnesia",
  "onBadSnapshot",
  "engine",
];

/** Adapts `RsmCore` to a state machine whose snapshot is in one piece: a single `Uint8Array`, and not chunks. */
class OnePieceRsm<C, R> implements Rsm<C, R> {
  readonly #core: RsmCore<C, R>;
  readonly #machine: OnePieceStateMachine<C, R>;
  readonly #runtime: Runtime;
  /** No snapshot is taken while the log is smaller than this. */
  readonly #dueBytes: number;
  /** The smallest size of the log since the last snapshot. */
  #baseBytes = 0;

  constructor(options: StartRsmOptions<C, R>) {
    const { stateMachine, maxRaftState, runtime } = options;
    checkMaxRaftState(maxRaftState);
    this.#machine = stateMachine;
    this.#runtime = runtime;
    this.#dueBytes = maxRaftState === -1 ? Infinity : maxRaftState * SNAPSHOT_FRACTION;
    const replicated: Replicated<C, R> = {
      apply: (command, position) => this.#apply(command, position),
      snapshot: () => [stateMachine.snapshot()],
      restore: (chunks) => stateMachine.restore(chunks.take()),
    };
    // The core's own snapshots are turned off, because they are asynchronous and wrap the bytes in today's format.
    this.#core = new RsmCore(replicated, { ...options, maxRaftState: -1 });
  }

  get log(): FullLog {
    return this.#core.log;
  }

  get lastApplied(): number {
    return this.#core.lastApplied;
  }

  submit(command: C, options?: CallOptions): Promise<R> {
    if (options === undefined) return this.#core.submit(command);

    const misuse = invalidOptions("submit", options, CALL_OPTIONS);
    if (misuse !== undefined) return Promise.reject(misuse);
    const { failure } = this.#core;
    if (failure !== null) return Promise.reject(failure);
    const timeoutOrAbort = errorBeforeStart("submit", options);
    if (timeoutOrAbort !== undefined) return Promise.reject(timeoutOrAbort);

    return withDeadline(this.#runtime.clock, "submit", options, this.#core.submit(command));
  }

  read<T>(query: () => T, options?: CallOptions): Promise<T> {
    const misuse = invalidOptions("read", options, CALL_OPTIONS);
    return misuse === undefined ? this.#core.read(query, options) : Promise.reject(misuse);
  }

  snapshot(): void {
    if (this.#core.failure !== null) throw this.#core.failure;
    this.#compact(this.lastApplied);
  }

  kill(): void {
    this.#core.kill();
  }

  #apply(command: C, position: LogPosition): R {
    const result = this.#machine.apply(command, position);

    const bytes = this.log.stateSize();
    this.#baseBytes = Math.min(this.#baseBytes, bytes);
    const isLarge = bytes >= this.#dueBytes;
    const hasGrownSinceSnapshot = bytes >= this.#baseBytes + this.#dueBytes / 2;
    if (isLarge && hasGrownSinceSnapshot) this.#compact(position.index);
    return result;
  }

  #compact(index: number): void {
    const state: unknown = this.#machine.snapshot();
    if (!isBytes(state)) {
      // An async `snapshot()` is reported by the error below. Its promise must not cause an unhandled rejection as
      // well.
      if (state instanceof Promise) state.catch(() => {});
      const found = Object.prototype.toString.call(state);
      throw new InvalidArgumentError(
        `snapshot() must return a Uint8Array, not ${found}; for a chunked snapshot, use startService`,
      );
    }
    this.log.snapshot(index, state);
    this.#baseBytes = this.log.stateSize();
  }
}

/**
 * Starts one server of a replicated log with `stateMachine` on it. Register `raft.service` with the server's RPC layer.
 * @deprecated Use `startService` of "kvraft/service", which adds sessions and retries, and reads the same stored data.
 */
export function startRsm<C, R>(options: StartRsmOptions<C, R>): { rsm: Rsm<C, R>; raft: FullLog } {
  checkOptions("startRsm", options, START_OPTIONS);
  const rsm = new OnePieceRsm(options);
  return { rsm, raft: rsm.log };
}

/**
 * Puts `stateMachine` on a running log and consumes its `applyCh`.
 * @throws StateMachineError if `snapshot` cannot be restored. The log is stopped then.
 * @deprecated Use `startService` of "kvraft/service" with the option `engine`.
 */
export function makeRsm<C, R>(passed: RsmOptions<C, R>): Rsm<C, R> {
  checkOptions("makeRsm", passed, MAKE_OPTIONS);
  const { log, snapshot, ...options } = passed;
  // The caller's log is already running, so `RsmCore` gets no peers, and a stub storage that returns only the snapshot.
  // The snapshot's index and metadata (`about`) are placeholders, because the caller passes only its bytes.
  const stored = snapshot && { index: 0, about: [], data: new SnapshotBlob([snapshot]) };
  const persister: Pick<Storage, "load"> = { load: () => ({ head: null, rows: [], snapshot: stored }) };
  const stubs = {
    servers: [],
    me: 0,
    persister: persister as SnapshotStorage,
    // The core calls `engine` to start its log, and so gets the caller's.
    engine: () => log as FullLog,
  };

  try {
    return new OnePieceRsm({ ...options, ...stubs });
  } catch (error) {
    log.kill();
    throw error;
  }
}
