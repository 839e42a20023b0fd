import type { ApplyMsg } from "../../consensus/index.js";
import type { ClientEnd, Service } from "../../labrpc/index.js";
import type { Runtime } from "../../runtime/index.js";

/** One server of a replicated log, as `makeRaft` returns it. */
export interface Raft {
  /**
   * Appends `command` to the log and begins to replicate it, if this server leads; returns at once. `index` is the place
   * that the command gets if it is ever committed; the first is 1. A server that does not lead returns index -1.
   */
  start(command: unknown): { index: number; term: number; isLeader: boolean };
  /** The current term, and whether this server believes that it leads it. */
  getState(): { term: number; isLeader: boolean };
  /** Each committed command once, in order. */
  readonly applyCh: AsyncIterable<ApplyMsg>;
  /** The service has put everything up to `index` into `snapshot`, so the log up to there can go. */
  snapshot(index: number, snapshot: Uint8Array): void;
  /** What the other servers call: "Raft.RequestVote" and so on. */
  readonly service: Service;
  /** The server is gone: it sends nothing more, no timer stays, and applyCh ends. */
  kill(): void;
}

export interface RaftOptions {
  /** peers[i] reaches server i. */
  readonly peers: readonly ClientEnd[];
  /** The number of this server; it does not call peers[me]. */
  readonly me: number;
  readonly persister: Persister;
  /** Time and chance. Date.now, setTimeout and Math.random do not work here: the whole run must repeat from its seed. */
  readonly runtime: Runtime;
}

/** Memory that survives a crash. */
export interface Persister {
  /** Replaces what was stored by a copy of `state`: any plain value. Without `snapshot` the stored snapshot stays. */
  save(state: unknown, snapshot?: Uint8Array): void;
  /** A copy of what was saved last; null on the first start. */
  readState(): unknown;
  readSnapshot(): Uint8Array | null;
  /** Bytes of the stored state, without the snapshot. */
  raftStateSize(): number;
}

/** One server of the key/value store, as `startKVServer` returns it. */
export interface KVServer {
  /** The Raft that it stands on. */
  readonly raft: Raft;
  /** What clerks call. */
  readonly service: Service;
  kill(): void;
}

export interface KVServerOptions {
  /** servers[i] reaches server i: its Raft and its KVServer. */
  readonly servers: readonly ClientEnd[];
  readonly me: number;
  readonly persister: Persister;
  /** When Raft's state takes this many bytes, it is time for a snapshot; -1: never. */
  readonly maxRaftState: number;
  readonly runtime: Runtime;
}

/** A client of the store. Each call returns once it has succeeded, however long that takes. */
export interface Clerk {
  /** The value, "" where there is none. */
  get(key: string): Promise<string>;
  put(key: string, value: string): Promise<void>;
  append(key: string, value: string): Promise<void>;
}

export interface ClerkOptions {
  readonly runtime: Runtime;
}
