// The two clusters ("sides") that the benchmark `etcd` compares: kvraft, and etcd or another version
// of kvraft. The sides take turns under the same load, so that a change in the machine's speed affects both.

import { readFileSync } from "node:fs";
import { availableParallelism, cpus, loadavg, totalmem } from "node:os";

import type { Clerk } from "../../kvraft/index.js";
import { realRuntime } from "../../runtime/index.js";
import type { KvClient } from "../../server/index.js";
import { fillKeys, keyOf, runLoad } from "../../tools/cli/cluster/load.js";
import { compileLoad, EtcdCluster } from "./etcd/cluster.js";
import { awaitExpiry, putDueTogether, type Expiry } from "./expiry.js";
import { closedLoop, ownCpuMicros, percentile, rateOf, type Rate } from "./figures.js";
import { numberedKey } from "./fill.js";
import { countElections } from "./goals.js";
import { isLeader, Nodes, serving } from "./nodes.js";
import type { Package } from "./package.js";
import { newValues } from "./values.js";
import { LockQueue, Watchers, type Latencies } from "./waiters.js";
import { isWorkload, RECORD_PREFIX, Records, WORKLOADS, type RecordStore, type WorkloadName } from "./ycsb.js";

export interface SideLoad {
  /**
   * The kind of load. A "range" reads all keys, and only the Go client has it. In "watch", each client watches the key
   * that it puts, and only kvraft's client has that.
   */
  readonly mix: "get" | "range" | keyof typeof RECIPES | "watch" | "fan-out" | "lock-queue" | WorkloadName;
  /**
   * The number of closed-loop callers. For "fan-out" it is the number of watchers, and for "lock-queue" that of
   * waiters.
   */
  readonly clients: number;
  /** The clients share this many connections to the leader. */
  readonly connections: number;
  /** Whether the connections go to all nodes in turn instead. Only the Go client supports this. */
  readonly spread?: boolean;
  /** Whether one Go client has all endpoints instead, and sends its calls to them in turn. */
  readonly balanced?: boolean;
}

export interface SideFigures {
  readonly perSecond: number;
  /** Only the Go client's loads report the median. */
  readonly medianMs?: number;
  readonly p99Ms: number;
  /** The CPU time per operation in microseconds, for all nodes and the load generator together. */
  readonly cpuMicros: number;
  /** The part of `cpuMicros` that the nodes take. Only the Go client's loads report it. */
  readonly nodeCpuMicros?: number;
}

/** A cluster that is compared with another one. */
export interface Side extends AsyncDisposable {
  readonly name: string;
  measure(load: SideLoad, seconds: number): Promise<SideFigures>;
  /** Measures keys that expire together. Only etcd uses `keysPerLease`, because in kvraft each key has its own TTL. */
  expire(keys: number, keysPerLease: number): Promise<Expiry>;
}

const NODES = 3;
const PLAN = { keys: 10_000, valueBytes: 256, timeoutMs: 10_000 };
/** The warm-up before each measurement, as a fraction of its length. It opens the connections and sessions. */
const WARM_UP = 1 / 4;

const VALUE = "v".repeat(PLAN.valueBytes);
const newValue = newValues(PLAN.valueBytes);
const LIST_KEYS = 100;
const anyKey = (keys: number): string => keyOf(Math.floor(Math.random() * keys));

const SESSION_TTL_MS = 3_600_000;
let touches = 0;

/**
 * The operations that client i repeats, on a store of `keys` keys. etcd/load.go has the same ones, apart from `touch`.
 */
const RECIPES = {
  async put(clerk: Clerk, _i: number, keys: number): Promise<void> {
    await clerk.put(anyKey(keys), newValue());
  },
  async list(clerk: Clerk, _i: number, keys: number): Promise<void> {
    await clerk.list("bench", { after: anyKey(keys), limit: LIST_KEYS });
  },
  async lock(clerk: Clerk, i: number): Promise<void> {
    await (await clerk.lock(`lock${i}`)).release();
  },
  /** The keys take turns, so each call replaces the TTL that would end first, as with sliding sessions. */
  async touch(clerk: Clerk, _i: number, keys: number): Promise<void> {
    await clerk.touch(keyOf(touches++ % keys), SESSION_TTL_MS);
  },
  transaction(clerk: Clerk, _i: number, keys: number): Promise<void> {
    const chosen = [anyKey(keys), anyKey(keys), anyKey(keys)];
    return clerk.transaction(async (tx) => {
      await Promise.all(chosen.map((key) => tx.get(key)));
      for (const key of chosen) tx.put(key, newValue());
    });
  },
};

async function runRecipe(
  clerks: readonly Clerk[],
  name: keyof typeof RECIPES,
  seconds: number,
  keys: number,
): Promise<Rate> {
  const run = (ms: number): Promise<Rate> =>
    rateOf(clerks.length, ms, (i) => RECIPES[name](clerks[i] as Clerk, i, keys));
  await run(seconds * WARM_UP * 1000);
  return run(seconds * 1000);
}

function recordStoreOf({ clerk }: KvClient): RecordStore {
  return {
    put: (key, value) => clerk.put(key, value),
    get: (key) => clerk.get(key),
    scan: (after, limit) => clerk.list(RECORD_PREFIX, { after, limit }),
  };
}

export type Turn = readonly [own: SideFigures, other: SideFigures];

/** Gives each side one turn with a load. They alternate in going first from round to round. */
export async function takeTurn(
  [own, other]: readonly [Side, Side],
  load: SideLoad,
  seconds: number,
  round: number,
): Promise<Turn> {
  const first = round % 2 === 0 ? await own.measure(load, seconds) : undefined;
  const ofOther = await other.measure(load, seconds);
  return [first ?? (await own.measure(load, seconds)), ofOther];
}

/**
 * Warms up V8, which optimizes a path after a few thousand messages. A single client sends the most, because its calls
 * are not batched.
 */
export async function warmUp(side: Side, seconds: number): Promise<void> {
  if (seconds === 0) return;
  await side.measure({ mix: "get", clients: 1, connections: 1 }, seconds * 0.2);
  await side.measure({ mix: "put", clients: 1, connections: 1 }, seconds * 0.8);
}

export const ratioOf = ([own, other]: Turn): number => own.perSecond / other.perSecond;

/**
 * Runs the nodes and the client of one package, under this version's load generator. `delayMs` is added between the
 * nodes.
 */
export async function kvraftSide(
  { name, script, connect }: Package,
  folder: string,
  delayMs = 0,
  storedKeys = PLAN.keys,
): Promise<Side> {
  const nodes = await Nodes.prepare(script, folder, NODES, serving());
  if (delayMs > 0) (await nodes.link(realRuntime().random)).changeAll({ delayMs });
  await nodes.startAll();
  const first = connect({ nodes: nodes.nodes });
  await nodes.until(first, isLeader);
  const plan = { ...PLAN, keys: storedKeys, mix: "put" as const, seconds: 1, warmUpSeconds: 0 };
  const firstClerks = Array.from({ length: 64 }, () => first.makeClerk());
  await fillKeys(firstClerks, plan);
  /** The sets of connections, by their size. They stay open, so that each load finds them warm. */
  const connected = new Map<number, readonly KvClient[]>([[1, [first]]]);
  const records = new Records();
  const cpuMicrosSoFar = (): number => (nodes.cpuMs()?.reduce((sum, ms) => sum + ms) ?? NaN) * 1000 + ownCpuMicros();
  const afterWarmUp = async (run: (ms: number) => Promise<Latencies>, seconds: number): Promise<SideFigures> => {
    await run(seconds * WARM_UP * 1000);
    const before = cpuMicrosSoFar();
    const { waits, ms } = await run(seconds * 1000);
    const cpuMicros = (cpuMicrosSoFar() - before) / waits.length;
    return { perSecond: (waits.length * 1000) / ms, p99Ms: percentile(waits, 0.99), cpuMicros };
  };
  return {
    name,
    async expire(keys) {
      const dueAt = await putDueTogether(firstClerks, keys);
      const { result, elections } = await countElections(nodes, first, () => awaitExpiry(first.clerk, keys, dueAt));
      return { ...result, elections };
    },
    async measure({ mix, clients, connections: count }, seconds) {
      if (mix === "range") throw new Error("only the part port measures ranges");
      if (mix === "fan-out") {
        await using watchers = await Watchers.open(first.clerk, clients, () => "fan-out");
        return await afterWarmUp((ms) => watchers.putFor(ms, ["fan-out"], 1, VALUE), seconds);
      }
      if (mix === "watch") {
        const keys = Array.from({ length: clients }, (_, i) => numberedKey("watched/", i));
        await using watchers = await Watchers.open(first.clerk, clients, (i) => keys[i] as string);
        return await afterWarmUp((ms) => watchers.putFor(ms, keys, clients, VALUE), seconds);
      }
      if (mix === "lock-queue") {
        await using queue = await LockQueue.open(first, clients);
        return await afterWarmUp((ms) => queue.handOverFor(ms), seconds);
      }
      const connections = connected.get(count) ?? Array.from({ length: count }, () => connect({ nodes: nodes.nodes }));
      connected.set(count, connections);
      if (isWorkload(mix)) {
        // The callers of a connection share its Clerk, which keeps the order of their calls of one key.
        const stores = connections.map(recordStoreOf);
        await records.fill(recordStoreOf(first));
        const operate = (i: number): Promise<void> => records.operate(stores[i % count] as RecordStore, WORKLOADS[mix]);
        return await afterWarmUp((ms) => closedLoop(clients, ms, operate), seconds);
      }
      const clerks = Array.from({ length: clients }, (_, i) => (connections[i % count] as KvClient).makeClerk());
      const before = cpuMicrosSoFar();
      const warmUpSeconds = seconds * WARM_UP;
      const { perSecond, p99Ms } =
        mix === "get"
          ? await runLoad(clerks, { ...plan, mix, seconds, warmUpSeconds }, realRuntime())
          : await runRecipe(clerks, mix, seconds, plan.keys);
      const cpuMicros = (cpuMicrosSoFar() - before) / (perSecond * (seconds + warmUpSeconds));
      await Promise.all(clerks.map((clerk) => clerk.close()));
      return { perSecond, p99Ms, cpuMicros };
    },
    async [Symbol.asyncDispose]() {
      await Promise.all([...connected.values()].flat().map((client) => client.close()));
      await nodes[Symbol.asyncDispose]();
    },
  };
}

/** Three nodes under the Go client of etcd/load.go: etcd itself, or the etcd ports of `kvraft`. */
export async function etcdSide(folder: string, kvraft?: Package, hasTls = false): Promise<Side> {
  const program = await compileLoad(folder);
  const etcd = await EtcdCluster.start(folder, program, kvraft?.script, hasTls);
  const shared = { clients: 256, connections: 1 };
  // Put random keys until nearly all of them exist.
  for (let puts = 0; puts < 4 * PLAN.keys;) {
    puts += (await etcd.measure({ ...shared, part: "put", seconds: 1 })).perSecond;
  }
  return {
    name: kvraft === undefined ? "etcd" : `etcd port of ${kvraft.name}`,
    measure: ({ mix, ...load }, seconds) =>
      etcd.measure({ part: mix, ...load, seconds, ...(isWorkload(mix) && { workload: WORKLOADS[mix] }) }),
    expire: (keys, keysPerLease) => etcd.measure({ ...shared, part: "expiry", keys, keysPerLease }),
    [Symbol.asyncDispose]: () => etcd[Symbol.asyncDispose](),
  };
}

/**
 * Returns the total time of all CPUs so far and its steal time, which the hypervisor gave to others. Returns null
 * without /proc.
 */
function processorTime(): { readonly all: number; readonly taken: number } | null {
  try {
    const [, ...times] = (/^cpu .*/.exec(readFileSync("/proc/stat", "utf8"))?.[0] ?? "").split(/\s+/).map(Number);
    // Steal time is the eighth field. The later ones are already included in the first two.
    return { all: times.slice(0, 8).reduce((sum, time) => sum + time, 0), taken: times[7] as number };
  } catch {
    return null;
  }
}

/**
 * Starts tracking steal time. The returned function describes the machine, and the share of its CPU time that was
 * stolen since.
 */
export function watchHost(): () => string {
  const before = processorTime();
  return () => {
    const after = processorTime();
    const taken = before && after ? ((after.taken - before.taken) / (after.all - before.all)) * 100 : NaN;
    const cores = `${availableParallelism()} cores (${cpus()[0]?.model}), of whose time the host took ${taken.toFixed(1)} %`;
    return `${cores}; ${(totalmem() / 1e9).toFixed(0)} GB of memory; node ${process.version}`;
  };
}

/** Describes how busy the machine has been in the last minute. */
export function describeLoad(): string {
  return `${availableParallelism()} cores with a load of ${(loadavg()[0] as number).toFixed(1)}, node ${process.version}`;
}
