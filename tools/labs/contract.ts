// The interfaces that the lab tester expects of solutions to MIT 6.824's labs 2 (Raft) and 3 (a key/value store).

import type { ApplyMsg } from "../../consensus/index.js";
import type { ClientEnd, Service } from "../../labrpc/internal.js";
import type { Runtime } from "../../runtime/index.js";

/** One server of a replicated log, as `makeRaft` returns it. */
export interface Raft {
  /**
   * Appends `command` to the log and starts replicating it, if this server is the leader. Returns immediately. `index`
   * is the command's log index if it is ever committed; the first index is 1. A server that is not the leader returns
   * index -1.
   */
  start(command: unknown): { index: number; term: number; isLeader: boolean };
  /** Returns the current term, and whether this server believes that it is the leader. */
  getState(): { term: number; isLeader: boolean };
  /** Delivers each committed command once, in log order. */
  readonly applyCh: AsyncIterable<ApplyMsg>;
  /** Reports that `snapshot` covers all entries up to `index`, so Raft can discard them from its log. */
  snapshot(index: number, snapshot: Uint8Array): void;
  /** The RPC handlers that the other servers call, such as "Raft.RequestVote". */
  readonly service: Service;
  /** Stops the server. It must send no more messages, cancel its timers and close `applyCh`. */
  kill(): void;
}

/** The options that the lab's tests pass to your Raft server. */
export interface RaftOptions {
  /** `peers[i]` is the RPC endpoint of server i. */
  readonly peers: readonly ClientEnd[];
  /** The number of this server. The server does not call `peers[me]`. */
  readonly me: number;
  readonly persister: Persister;
  /**
   * The clock and random source. Date.now, setTimeout and Math.random throw, because a run must be reproducible from
   * its seed.
   */
  readonly runtime: Runtime;
}

/**
 * Your names for the RPCs and fields of Figures 2 and 13, by the paper's name. If they differ from the paper's, export
 * them from raft.ts as `paperNames`, so that the rule tests can send and read your messages. A plain field name applies
 * to all messages. A name such as "RequestVoteArgs.term", "AppendEntriesReply.term" or "LogEntry.term" applies to one.
 *
 * @example
 * export const paperNames: PaperNames = { RequestVote: "Vote", voteGranted: "yes", "LogEntry.term": "createdIn" };
 */
export type PaperNames = Readonly<Record<string, string>>;

/** Storage that survives a crash. */
export interface Persister {
  /**
   * Replaces the stored state with a copy of `state`, which may be any plain value. Without `snapshot`, the old
   * snapshot stays.
   */
  save(state: unknown, snapshot?: Uint8Array): void;
  /** Returns a copy of the last saved state, or null on the first start. */
  readState(): unknown;
  readSnapshot(): Uint8Array | null;
  /** Returns the size of the stored state in bytes, excluding the snapshot. */
  raftStateSize(): number;
}

/** One server of the key/value store, as `startKVServer` returns it. */
export interface KVServer {
  /** The Raft instance that this server uses. */
  readonly raft: Raft;
  /** The RPC handlers that clerks call. */
  readonly service: Service;
  kill(): void;
}

/** The options that the lab's tests pass to your key/value server. */
export interface KVServerOptions {
  /** `servers[i]` is the RPC endpoint of server i, for both its Raft and its KVServer. */
  readonly servers: readonly ClientEnd[];
  readonly me: number;
  readonly persister: Persister;
  /** The server should take a snapshot when Raft's state reaches this many bytes. -1 disables snapshots. */
  readonly maxRaftState: number;
  readonly runtime: Runtime;
}

/** A client of the store. Each call returns once it has succeeded, however long that takes. */
export interface Clerk {
  /** Returns the key's value, or "" if the key does not exist. */
  get(key: string): Promise<string>;
  put(key: string, value: string): Promise<void>;
  append(key: string, value: string): Promise<void>;
}

/** The options that the lab's tests pass to your key/value client. */
export interface ClerkOptions {
  readonly runtime: Runtime;
}
