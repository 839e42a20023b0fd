// A user's code must type-check against the declarations that the package ships.
import { countKeys, listOptions, parseJSON, realRuntime, type Clock, type Random, type Runtime } from "kvraft";
import { makeClerk, startKVServer, type Clerk, type Entry, type KVServer, type ListOptions } from "kvraft/kvraft";
import { makeService, Network, Server, type ClientEnd } from "kvraft/labrpc";
import { makePaxos, makePaxosKV, startAcceptor, type PaxosKV } from "kvraft/paxos";
import { committedIndex, makeRaft, Persister, voteResult, type ApplyMsg, type Raft } from "kvraft/raft";
import { checkLinearizable, simulate, SimulationDeadlock, type HistoryEvent } from "kvraft/sim";
import { checkStateMachine, SeedFailedError, simulateStore } from "kvraft/testing";

const runtime: Runtime = realRuntime(1);
export const clock: Clock = runtime.clock;
export const random: Random = runtime.random;
export const network: Network = new Network(runtime);
export const end: ClientEnd = network.makeEnd("a");
export const server: Server = new Server();
server.addService(makeService("Echo", { say: (args: string) => ({ args }) }));
export const raft: Raft = makeRaft({
  peers: [end],
  me: 0,
  persister: new Persister(),
  runtime,
  config: { preVote: true },
});
export const clerk: Clerk = makeClerk([end], { runtime });
export const read: Promise<{ value: string; version: number } | null> = clerk.read("x", { timeoutMs: 5 });
export const kv: KVServer = startKVServer({
  servers: [end],
  me: 0,
  persister: new Persister(),
  maxRaftState: -1,
  runtime,
});
export const onPaxos: KVServer = startKVServer({
  servers: [end],
  me: 0,
  persister: new Persister(),
  maxRaftState: -1,
  runtime,
  engine: makePaxos,
});
server.addService(startAcceptor({ storage: new Persister() }).service);
export const registers: PaxosKV = makePaxosKV([end], { runtime });
export const established: Promise<{ value: unknown; ours: boolean }> = registers.set("foo", 0, 5, { timeoutMs: 5 });
export const commit: number = committedIndex([0, 1, 2], new Map([[0, 1]]));
export const vote: "won" | "lost" | "pending" = voteResult(new Set([0]), new Map());
export const result: Promise<number> = simulate({ seed: 1 }, async ({ clock: virtual }) => virtual.now());
export const isDeadlock = (error: unknown): boolean => error instanceof SimulationDeadlock;
const history: HistoryEvent[] = [{ process: 1, type: "invoke", f: "put", key: "x", value: "1", time: 0 }];
export const verdict: "linearizable" | "not-linearizable" | "unknown" = checkLinearizable(history).verdict;
export async function consume(applyCh: AsyncIterable<ApplyMsg>): Promise<void> {
  for await (const message of applyCh) {
    const bytes: unknown = message.type === "snapshot" ? message.snapshot.length : message.command;
    void bytes;
  }
}
declare class Switch {
  apply(command: { type: "on" } | { type: "dim"; level: number }): void;
  snapshot(): Uint8Array[];
  restore(chunks: Iterable<Uint8Array>): void;
}
export const checked: Promise<void> = checkStateMachine({
  machine: () => new Switch(),
  command: (random) => (random.int(0, 1) ? { type: "on" } : { type: "dim", level: random.int(1, 9) }),
});
export const simulated: Promise<void> = simulateStore({ seeds: 2, engine: "paxos" }, async (cluster) => {
  const program = cluster.spawn((own) => own.increment("count"));
  cluster.partition([await cluster.leader(), program], [cluster.clerk()])();
  await cluster.chaos(await program.result, { faults: ["pauseApp"] });
  // @ts-expect-error -- The leader must be awaited.
  cluster.machine(cluster.leader()).crash();
});
export const seedOf = (error: unknown): number | null => (error instanceof SeedFailedError ? error.seed : null);
export async function passBounds(cursor: string | undefined): Promise<void> {
  await countKeys(clerk, "a/", { from: cursor, after: cursor, before: cursor });
  const bounds = listOptions({ from: cursor, after: cursor, before: cursor });
  await clerk.list("a/", bounds);
  clerk.scan("a/", bounds);
  await clerk.transaction((tx) => tx.list("a/", bounds));
  // @ts-expect-error -- A bound is a key.
  listOptions({ from: 1 });
  // @ts-expect-error -- The direction is a boolean.
  await clerk.list("a/", { reverse: "yes" });
  // @ts-expect-error -- The types of reads have no null.
  await clerk.list("a/", { after: null });
  // @ts-expect-error -- A missing bound would widen the delete.
  await clerk.deleteRange("a/", { from: cursor });
  // @ts-expect-error -- A missing bound would widen the delete.
  await clerk.deleteRange("a/", { after: cursor });
  // @ts-expect-error -- A missing bound would widen the delete.
  await clerk.deleteRange("a/", { before: cursor });
  // @ts-expect-error -- A missing bound would widen the delete.
  await clerk.compare([], [["deleteRange", "a/", { after: cursor }]]);
}
export function passAbsentOptions(count?: number, flag?: boolean, signal?: AbortSignal): ListOptions {
  // @ts-expect-error -- The direction is a boolean.
  listOptions({ reverse: "yes" });
  return listOptions({
    limit: count,
    at: count,
    timeoutMs: count,
    reverse: flag,
    keysOnly: flag,
    withTtl: flag,
    signal,
  });
}
export function parseAll(entries: Entry[], found: (Entry | null)[]): [number[], (number | null)[]] {
  // @ts-expect-error -- An absent entry gives null.
  parseJSON<number>(found[0]).toFixed();
  return [entries.map(parseJSON<number>), found.map(parseJSON<number>)];
}
