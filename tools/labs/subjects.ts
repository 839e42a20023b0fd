// Defines a subject, which is an implementation that the lab tester runs its suites on, and the two that ship with
// kvraft: its Raft and its Paxos. student/subject.ts makes one from a student's files.

import type { LogOptions, ReplicatedLog } from "../../consensus/index.js";
import { makeClerk, startKVServer } from "../../kvraft/internal.js";
import type { ClientEnd } from "../../labrpc/internal.js";
import { makePaxos } from "../../paxos/internal.js";
import { makeRaft } from "../../raft/internal.js";
import type { Persister } from "../../storage/index.js";
import type { KVSrv, Lock, Rsm, RuntimeOptions, StateMachine, VersionedClerk } from "./contract-2025.js";
import type { Clerk, ClerkOptions, KVServer, KVServerOptions, PaperNames, Raft, RaftOptions } from "./contract.js";
import type { ShardSolutions, ShardSolutions2023 } from "./shards/solutions.js";
import { adaptClerk } from "./shipped/kv.js";
import { makeKVSrvClerk, startKVSrv } from "./shipped/kvsrv.js";
import { makeLock } from "./shipped/lock.js";
import { adaptRsm } from "./shipped/rsm.js";
import { shippedShards2023 } from "./shipped/shards-2023.js";
import { shippedShards } from "./shipped/shards.js";

/** The options that the suites pass to a server in addition to the labs' own. Only the shipped solutions use them. */
export interface Extras {
  readonly persister: Persister;
  /** Called once if the server stops by itself. */
  readonly onFailure: (error: Error) => void;
}

/** An implementation under the suites. */
export interface Subject {
  readonly name: string;
  /** Whether a new leader may fill a gap in the log with a no-op, as in Paxos. `applyCh` skips such an index. */
  readonly fillsHoles: boolean;
  /** Elections and commits follow Raft's own rules, which some tests play through step by step. */
  readonly isRaft: boolean;
  readonly sizes: Sizes;
  make(options: RaftOptions & Extras): Raft;
  /** The names in its messages that differ from the paper's. */
  readonly paperNames?: PaperNames | undefined;
  startKVServer(options: KVServerOptions & Extras): KVServer;
  makeClerk(servers: KVServerOptions["servers"], options: ClerkOptions): Clerk;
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

/**
 * The engines that ship write an entry of one random integer in 14 bytes. In the tests of 2D, a log may hold up to nine
 * entries that no snapshot covers yet, a batch of fourteen, and one or two that the test waits for: 25 x 14 = 350
 * bytes. In half of the tests of 3B a log that is never trimmed would stay below the labs' limit (5,000 to 7,000 bytes
 * where 8,000 are allowed). A server that trims keeps to maxRaftState, except for entries that it cannot commit while
 * it is cut off, so the limit is twice that.
 */
const TIGHT_SIZES: Sizes = { logBytes: 500, logMargin: 2 };

/** A consensus engine that ships, under the store that ships. */
export interface LabEngine extends Subject {
  readonly name: "Raft" | "Paxos";
  make(options: LogOptions): ReplicatedLog;
}

function engineOf(name: LabEngine["name"], make: LabEngine["make"]): LabEngine {
  const isRaft = name === "Raft";
  return {
    name,
    isRaft,
    fillsHoles: !isRaft,
    sizes: TIGHT_SIZES,
    make,
    makeClerk,
    startKVServer: (options) => startKVServer({ ...options, engine: make }),
    solutions: shippedOn(make),
  };
}

function shippedOn(engine: LabEngine["make"]): Solutions {
  return {
    ...shippedShards(engine),
    ...shippedShards2023(engine),
    startKVSrv,
    makeKVSrvClerk,
    makeLock,
    makeRsm: (options, machine) => adaptRsm({ ...options, engine }, machine),
    startKVRsm: (options) => startKVServer({ ...options, engine }),
    makeKVRsmClerk: (servers, options) => adaptClerk(makeClerk(servers, options)),
  };
}

export const RAFT = engineOf("Raft", makeRaft);

export const PAXOS = engineOf("Paxos", makePaxos);

export const ENGINES: readonly LabEngine[] = [RAFT, PAXOS];

/** The labs' own title where Raft runs; Paxos stands beside the part: "basic agreement (2B, Paxos)". */
export function titleFor(subject: Subject, title: string): string {
  return subject.isRaft ? title : title.replaceAll(/\((\d[A-D]|rsm|kv)\)/g, `($1, ${subject.name})`);
}
