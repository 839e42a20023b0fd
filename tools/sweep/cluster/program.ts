import type { Clerk, KVServer } from "../../../kvraft/internal.js";
import type { Runtime } from "../../../runtime/index.js";
import type { MakeLog, Replicated } from "../../../service/internal.js";
import type { DurableStorage, Storage } from "../../../storage/index.js";
import type { Host, Process } from "../../../sim/internal.js";
import type { Plan } from "../plan/plan.js";

/** What the machines of a run do, where they do more than run the store's server. It comes from outside: see tools/sweep/nodes. */
export interface Program {
  /** Begins a boot on a machine. What it throws counts as `failed`. `replacesLost`: with a copy in place of lost files. */
  start(process: Process, watch: ProgramWatch, replacesLost: boolean, maxClusterVersion: number): Promise<void>;
  /** Where a server keeps its log, who it is, and everything. */
  pathsOf(server: number): Readonly<Record<"directory" | "identity" | "everything", string>>;
  /** Whether a server may take part. One that was never let in needs all others for that, and never again. */
  isLetIn(server: number): boolean;
  /** Clients on `host`, for the current boot of that host. */
  makeClerks(host: Host, runtime: Runtime): ClerkMaker;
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
  begun(kv: KVServer | null): void;
  failed(error: Error): void;
}
