// External harnesses depend on these signatures. This program restates each one as its users see it, and CI compiles it
// against the packed package. test/repo/contract.test.ts checks their behaviour.
import type { Clerk, KVServer, makeClerk, startKVServer } from "kvraft/kvraft";
import type { ClientEnd, Handler, makeService, Network, Server, Service } from "kvraft/labrpc";
import type {
  ApplyMsg,
  committedIndex,
  jointCommittedIndex,
  jointVoteResult,
  makeRaft,
  Persister,
  Raft,
  RaftConfig,
  voteResult,
} from "kvraft/raft";
import type {
  CallOptions,
  checkLinearizable,
  Clock,
  HistoryEvent,
  Random,
  realRuntime,
  Runtime,
  simulate,
  TimerHandle,
} from "kvraft/sim";

/** Compiles only if `Actual` is assignable to `Promised`. */
type Keeps<Promised, Actual extends Promised> = Actual;

interface PromisedClock {
  now(): number;
  sleep(ms: number, signal?: AbortSignal): Promise<void>;
  setTimeout(fn: () => void, ms: number): TimerHandle;
  clearTimeout(handle: TimerHandle): void;
}
interface PromisedRandom {
  next(): number;
  int(lo: number, hi: number): number;
}
interface PromisedEnd {
  call<Reply = unknown>(method: string, args: unknown): Promise<Reply | null>;
}
interface PromisedNetwork {
  makeEnd(name: string): ClientEnd;
  deleteEnd(name: string): void;
  connect(end: string, server: string): void;
  enable(end: string, on: boolean): void;
  addServer(name: string, server: Server): void;
  deleteServer(name: string): void;
  reliable(on: boolean): void;
  longDelays(on: boolean): void;
  longReordering(on: boolean): void;
  getCount(server: string): number;
  getTotalCount(): number;
  getTotalBytes(): number;
  cleanup(): void;
}
interface PromisedServer {
  addService(service: Service): void;
  getCount(): number;
}
type PromisedApplyMsg =
  | { type: "command"; index: number; term: number; command: unknown }
  | { type: "snapshot"; index: number; term: number; snapshot: Uint8Array };
interface PromisedPersister {
  raftStateSize(): number;
  snapshotSize(): number;
  readSnapshot(): Uint8Array | null;
  copy(): Persister;
}
interface PromisedRaft {
  start(command: unknown): { index: number; term: number; isLeader: boolean };
  getState(): { term: number; isLeader: boolean };
  readonly applyCh: AsyncIterable<ApplyMsg>;
  snapshot(index: number, snapshot: Uint8Array): void;
  readonly service: Service;
  kill(): void;
}
interface PromisedKVServer {
  readonly raft: Raft;
  readonly service: Service;
  kill(): void;
}
interface PromisedClerk {
  get(key: string, options?: CallOptions): Promise<string>;
  put(key: string, value: string | Uint8Array, options?: CallOptions): Promise<void>;
  append(key: string, value: string, options?: CallOptions): Promise<void>;
  read(key: string, options?: CallOptions): Promise<{ value: string; version: number } | null>;
  putIf(key: string, value: string, version: number, options?: CallOptions): Promise<{ ok: boolean; version: number }>;
  delete(key: string, options?: CallOptions): Promise<boolean>;
  entry(key: string, options?: CallOptions): Promise<PromisedEntry | null>;
  list(
    prefix: string,
    options?: CallOptions & { limit?: number; after?: string; keysOnly?: boolean; at?: number },
  ): Promise<{ entries: PromisedEntry[]; revision: number; more: boolean }>;
  transaction<T>(body: (tx: PromisedTransaction) => T | Promise<T>, options?: CallOptions): Promise<T>;
  watch(
    prefix: string,
    options?: { from?: number; progress?: true; signal?: AbortSignal },
  ): AsyncIterable<{ revision: number; changes: PromisedChange[] }>;
  lock(name: string, options?: CallOptions & { ttlMs?: number }): Promise<PromisedLock>;
  tryLock(name: string, options?: CallOptions & { ttlMs?: number }): Promise<PromisedLock | null>;
}
interface PromisedTransaction {
  get(key: string): Promise<string>;
  entry(key: string): Promise<PromisedEntry | null>;
  put(key: string, value: string | Uint8Array): void;
  delete(key: string): void;
}
interface PromisedEntry {
  key: string;
  value: string | Uint8Array;
  version: number;
  created: number;
  modified: number;
}
type PromisedChange = { type: "put"; entry: PromisedEntry } | { type: "delete"; key: string };
interface PromisedLock {
  readonly token: number;
  readonly signal: AbortSignal;
  release(): Promise<void>;
  [Symbol.asyncDispose](): Promise<void>;
}
interface Servers {
  servers: readonly ClientEnd[];
  me: number;
  persister: Persister;
  maxRaftState: number;
  runtime: Runtime;
}
interface Peers {
  peers: readonly ClientEnd[];
  me: number;
  persister: Persister;
  runtime: Runtime;
  config?: Partial<RaftConfig>;
}
type Voters = ReadonlySet<number> | readonly number[];

export type Types = [
  Keeps<PromisedClock, Clock>,
  Keeps<PromisedRandom, Random>,
  Keeps<{ readonly clock: Clock; readonly random: Random }, Runtime>,
  Keeps<{ signal?: AbortSignal; timeoutMs?: number }, CallOptions>,
  Keeps<PromisedEnd, ClientEnd>,
  Keeps<PromisedNetwork, Network>,
  Keeps<PromisedServer, Server>,
  Keeps<PromisedApplyMsg, ApplyMsg>,
  Keeps<PromisedPersister, Persister>,
  Keeps<PromisedRaft, Raft>,
  Keeps<PromisedKVServer, KVServer>,
  Keeps<PromisedClerk, Clerk>,
  Keeps<(seed?: number) => Runtime, typeof realRuntime>,
  Keeps<(options: { seed: number }, main: (runtime: Runtime) => Promise<string>) => Promise<string>, typeof simulate>,
  Keeps<new (runtime: Runtime) => PromisedNetwork, typeof Network>,
  Keeps<(name: string, handlers: Record<string, Handler>) => Service, typeof makeService>,
  Keeps<new () => PromisedPersister, typeof Persister>,
  Keeps<(options: Peers) => Raft, typeof makeRaft>,
  Keeps<(options: Servers) => KVServer, typeof startKVServer>,
  Keeps<(servers: readonly ClientEnd[], options: { runtime: Runtime }) => Clerk, typeof makeClerk>,
  Keeps<
    (
      history: HistoryEvent[],
      options?: { timeoutMs?: number },
    ) => { verdict: "linearizable" | "not-linearizable" | "unknown" },
    typeof checkLinearizable
  >,
  Keeps<(voters: Voters, acked: ReadonlyMap<number, number>) => number, typeof committedIndex>,
  Keeps<
    (incoming: ReadonlySet<number>, outgoing: ReadonlySet<number>, acked: ReadonlyMap<number, number>) => number,
    typeof jointCommittedIndex
  >,
  Keeps<(voters: Voters, votes: ReadonlyMap<number, boolean>) => "won" | "lost" | "pending", typeof voteResult>,
  Keeps<
    (
      incoming: ReadonlySet<number>,
      outgoing: ReadonlySet<number>,
      votes: ReadonlyMap<number, boolean>,
    ) => "won" | "lost" | "pending",
    typeof jointVoteResult
  >,
];

// @ts-expect-error -- This shows that a broken promise fails, which it would not if the package's types resolved to `any`.
export type Broken = Keeps<{ get(key: string): Promise<number> }, Clerk>;
