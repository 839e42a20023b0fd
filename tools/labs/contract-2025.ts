// The interfaces that the lab tester expects of solutions to MIT 6.824's labs of 2025: the versioned store (kvsrv), the
// lock, the replicated state machine (rsm), and the versioned store on top of it (kv). Results carry the course's error
// names as strings, so that they can travel in RPCs.

import type { Service } from "../../labrpc/internal.js";
import type { Runtime } from "../../runtime/index.js";
import type { Raft } from "./contract.js";

/** The result of a versioned get. For a missing key it is `{ err: "ErrNoKey", value: "", version: 0 }`. */
export interface GetResult {
  readonly err: "OK" | "ErrNoKey";
  readonly value: string;
  /** The number of puts that the key has accepted. */
  readonly version: number;
}

/**
 * The result of a versioned put.
 * - `OK`: the value was stored, and the key's version rose by one.
 * - `ErrVersion`: the key has another version. Nothing was stored.
 * - `ErrNoKey`: the key does not exist, and the version was not 0. Nothing was stored.
 * - `ErrMaybe`: the clerk resent the put and then got ErrVersion, so an earlier copy may have been applied.
 */
export type PutResult = "OK" | "ErrNoKey" | "ErrVersion" | "ErrMaybe";

/** A client of a versioned store. Each call retries until a server has answered. */
export interface VersionedClerk {
  get(key: string): Promise<GetResult>;
  /** Stores `value` if the key is at `version`. Version 0 creates a missing key. A put takes effect at most once. */
  put(key: string, value: string, version: number): Promise<PutResult>;
}

/** The single, unreplicated server of the versioned store, as `startKVSrv` returns it. */
export interface KVSrv {
  /** The RPC handlers that clerks call. */
  readonly service: Service;
  /**
   * Encodes everything that the server remembers. The tests measure the server's memory by the length of the result.
   */
  snapshot(): Uint8Array;
}

/** The options that the lab's tests pass to `startKVSrv` and `makeLock`. */
export interface RuntimeOptions {
  readonly runtime: Runtime;
}

/** One client's handle on a named lock, as `makeLock` returns it. */
export interface Lock {
  /** Resolves once this handle holds the lock. */
  acquire(): Promise<void>;
  release(): Promise<void>;
}

/** The deterministic service that an `Rsm` replicates. Operations and results are plain values. */
export interface StateMachine<Op = unknown, Result = unknown> {
  /** Executes a committed operation. Every server calls it with the same operations in the same order. */
  doOp(op: Op): Result;
  snapshot(): Uint8Array;
  /** Replaces the whole state with one that `snapshot` returned. */
  restore(snapshot: Uint8Array): void;
}

/** The result of `Rsm.submit`. After `ErrWrongLeader` the operation may or may not be executed later. */
export type SubmitResult<Result> = { readonly err: "OK"; readonly result: Result } | { readonly err: "ErrWrongLeader" };

/** One server of a replicated state machine, as `makeRsm` returns it. */
export interface Rsm<Op = unknown, Result = unknown> {
  /** The Raft instance that this server uses. */
  readonly raft: Raft;
  /**
   * Appends `op` to the log, and resolves to the result of `doOp` once it has been executed here. Resolves to
   * `ErrWrongLeader` if this server is not the leader, sees a newer term or another entry at the index, or is killed.
   */
  submit(op: Op): Promise<SubmitResult<Result>>;
  /** Stops the server and its Raft, and ends every pending `submit`. */
  kill(): void;
}
