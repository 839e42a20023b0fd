// The interface through which the sweep runs whole nodes instead of bare `KVServer`s, without importing them.
// nodes/program.ts implements it.

import type { Clerk, NodeKVServer } from "../../../kvraft/internal.js";
import type { Member } from "../../../consensus/index.js";
import type { Runtime } from "../../../runtime/index.js";
import type { MakeLog, Replicated } from "../../../service/internal.js";
import type { DurableStorage, Storage } from "../../../storage/index.js";
import type { Host, Process } from "../../../sim/internal.js";
import type { Plan } from "../plan/plan.js";

/** The program that a run's machines execute instead of the bare key/value server. See tools/sweep/nodes. */
export interface Program {
  /** Boots the program on a machine. An exception counts as `failed`. */
  start(process: Process, watch: ProgramWatch, options: BootOptions): Promise<void>;
  /** Returns the paths of a server's log directory, of its identity, and of all its data. */
  pathsOf(server: number): Readonly<Record<"directory" | "identity" | "everything", string>>;
  /**
   * Whether a server has been admitted to the cluster. Its first admission needs all other servers; later starts do
   * not.
   */
  isLetIn(server: number): boolean;
  /** Whether a server does nothing until an operator adds it. Default: false. */
  waitsToBeAdded?(server: number): boolean;
  /** The machines on which `makeClerks` has been called. */
  readonly clientHosts: ReadonlySet<Host>;
  /** Returns a factory of clients on `host`, for the current boot of that host. */
  makeClerks(host: Host, runtime: Runtime): ClerkMaker;
  /** Returns an operator's client on `host`. */
  makeCommands(host: Host, runtime: Runtime): MemberCommands;
}

export interface BootOptions {
  /** If true, a copy replaces lost files. */
  readonly replacesLost: boolean;
  /** If true, the server waits to be added, instead of beginning a cluster. */
  readonly isJoining: boolean;
  readonly maxClusterVersion: number;
}

/**
 * The calls that change the members. They resolve once the cluster has accepted a change, without waiting for its
 * steps.
 */
export interface MemberCommands {
  add(server: number, isVoter: boolean): Promise<unknown>;
  remove(server: number): Promise<unknown>;
  replace(server: number, by: number): Promise<unknown>;
  /** Inspects the running servers directly, without a message. */
  report(): MembersReport;
  /** Whether a server has not been admitted since it got its disk. */
  isWaiting(server: number): boolean;
  close(): Promise<void>;
}

export interface MembersReport {
  /** The desired members. */
  readonly members: readonly Member[];
  /** Describes a member that does not have these members in all its groups yet, or is null if there is none. */
  readonly unfinished: string | null;
}

/** Makes clients that share their connections, and ends those once the clients are closed. */
export interface ClerkMaker {
  make(): Clerk;
  close(): Promise<void>;
}

export type MakeProgram = (plan: Plan) => Program;

/** The sweep's instrumentation around the engine, its storage and its state machine. */
export interface ProgramWatch {
  storage(inner: Storage, durable: DurableStorage | null): Storage;
  state<E, R>(inner: Replicated<E, R>): Replicated<E, R>;
  engine(make: MakeLog): MakeLog;
  /** Reports the key/value server once it has started. */
  begun(kv: NodeKVServer | null): void;
  failed(error: Error): void;
  /** The server has learned that it is no member any more, and exits. */
  removed(): void;
}
