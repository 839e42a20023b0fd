// Defines a subject, which is an implementation that the lab tester runs its suites on. subjects.ts has those that ship
// with kvraft, and student/subject.ts makes one from a student's files.

import type { ClientEnd } from "../../labrpc/internal.js";
import type { Persister } from "../../storage/index.js";
import type { KVSrv, Lock, Rsm, RuntimeOptions, StateMachine, VersionedClerk } from "./contract-2025.js";
import type { Clerk, ClerkOptions, KVServer, KVServerOptions, PaperNames, Raft, RaftOptions } from "./contract.js";
import type { ShardSolutions, ShardSolutions2023 } from "./shards/solutions.js";

/** The options that the suites pass to a server in addition to the labs' own. Only the shipped solutions use them. */
export interface Extras {
  readonly persister: Persister;
  /** Called once if the server stops by itself. */
  readonly onFailure: (error: Error) => void;
}

/** The part of a subject that the labs 2A to 2D test. */
export interface LogSubject {
  readonly name: string;
  /** Whether a new leader may fill a gap in the log with a no-op, as in Paxos. `applyCh` skips such an index. */
  readonly fillsHoles: boolean;
  /** Elections and commits follow Raft's own rules, which some tests play through step by step. */
  readonly isRaft: boolean;
  readonly sizes: Sizes;
  make(options: RaftOptions & Extras): Raft;
  /** The names in its messages that differ from the paper's. */
  readonly paperNames?: PaperNames | undefined;
}

/** The part of a subject that the labs 3A and 3B test. */
export interface StoreSubject extends LogSubject {
  startKVServer(options: KVServerOptions & Extras): KVServer;
  makeClerk(servers: KVServerOptions["servers"], options: ClerkOptions): Clerk;
}

/** An implementation under the suites. It needs only the functions that the tests of its lab call. */
export interface Subject extends StoreSubject {
  readonly solutions: Solutions;
}

/** The implementations of the labs after 3B, under the names that a student's files export. */
export interface Solutions extends ShardSolutions<Extras>, ShardSolutions2023<Extras> {
  startKVSrv(options: RuntimeOptions): KVSrv;
  makeKVSrvClerk(server: ClientEnd, options: RuntimeOptions): VersionedClerk;
  makeLock(clerk: VersionedClerk, name: string, options: RuntimeOptions): Lock;
  makeRsm<Op, Result>(options: KVServerOptions & Extras, machine: StateMachine<Op, Result>): Rsm<Op, Result>;
  startKVRsm(options: KVServerOptions & Extras): KVServer;
  makeKVRsmClerk(servers: readonly ClientEnd[], options: ClerkOptions): VersionedClerk;
}

/** How much a server may keep. */
export interface Sizes {
  /** Bytes of persisted Raft state in 2D, with a snapshot every ten entries. */
  readonly logBytes: number;
  /** In 3B the log may take this many times maxRaftState. */
  readonly logMargin: number;
}

/** The labs' own limits, made for an encoding that spells out the names of fields. */
export const LAB_SIZES: Sizes = { logBytes: 2000, logMargin: 8 };

/** The labs' own title where Raft runs; Paxos stands beside the part: "basic agreement (2B, Paxos)". */
export function titleFor(subject: LogSubject, title: string): string {
  return subject.isRaft ? title : title.replaceAll(/\((\d[A-D]|rsm|kv)\)/g, `($1, ${subject.name})`);
}
