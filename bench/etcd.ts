/**
 * Compares this version with etcd or another version under the same loads. The two sides alternate about every second,
 * because a shared machine changes its speed from minute to minute. See --help.
 */
import { spawn, type ChildProcess } from "node:child_process";

import { compareSales } from "./lib/cluster-sale.js";
import { beginBenchmark } from "./lib/command.js";
import { hasEtcd, PACKAGES } from "./lib/etcd/cluster.js";
import type { Expiry } from "./lib/expiry.js";
import { compareFailovers } from "./lib/failover.js";
import { describeRatios, grouped, markdownTable, median } from "./lib/figures.js";
import { INSTALLED, loadPackage, loadRival, RIVAL_VERSIONS, type Package } from "./lib/package.js";
import { measureRegions } from "./lib/regions.js";
import { compareRestarts } from "./lib/restarts.js";
import { etcdSide, kvraftSide, ratioOf, takeTurn, warmUp, watchHost } from "./lib/sides.js";
import type { Side, SideFigures, SideLoad, Turn } from "./lib/sides.js";
import { isWorkload, mixesOf } from "./lib/ycsb.js";

const WATCHERS = 1000;
const WAITERS = 500;
const PORT_CLIENTS = 64;
const RANGE_CLIENTS = 4;
/**
 * etcd revokes at most 1,000 leases a second, so its users let many keys share a lease. It is measured with and without
 * sharing.
 */
const EXPIRIES = [
  { keys: 5000, keysPerLease: 1 },
  { keys: 100_000, keysPerLease: 1000 },
];

const NOTES = `The rival etcd needs ${PACKAGES}. A release is built from the git history on first use.

The parts are calls, waiters (watch fan-out and the lock queue) and expiry (mass expiry). These others run alone:
  port       the Go client on both sides, against kvraft's etcd port
  regions    one client on each side, and nodes 30, 60 and 80 ms apart
  failover   the gap after the leader is killed or frozen, once in each round
  restart    the slowest read on the etcd port in a rolling restart
  sale       64 buyers of one item, with increments and without; it needs no etcd

The mixes are put, get (linearizable), list (of 100 keys), lock, transaction and A-write-only,
and YCSB's A to F, A-uniform and A-one-key, or ycsb for those eight.
Beside another version, there are also touch and watch (a put with its event).`;
const OPTIONS = {
  rival: ["etcd", `or a release (${RIVAL_VERSIONS}), or the folder of another clone after \`npm run build\` there`],
  parts: [undefined, "see below; the default is calls,waiters,expiry, and calls beside another version"],
  tls: [false, "mutual TLS on all connections, as with Kubernetes; only for the parts port and failover"],
  callers: ["1,4", "for the part port: the callers of one client that has all endpoints"],
  scale: ["1", "multiplies the watchers, waiters and keys of the parts waiters and expiry"],
  loads: ["256,256x256,64,1", "clients; with x and how many connections they have, else one for all"],
  mixes: [undefined, "see below; the default is put,get, and put,get,list,watch beside another version"],
  seconds: ["1", "of each turn, after a quarter of that to warm up"],
  rounds: ["5", "number of rounds per side and load"],
  "warm-up": ["10", "seconds of load for each side, in which V8 compiles; and as many again of the first YCSB mix"],
  busy: ["0", "other programs that run meanwhile, each of which keeps a core busy"],
  delay: ["0", "milliseconds from node to node; only beside another version"],
  keys: [undefined, "in the store, 10000 by default, which the calls use; only beside another version"],
} as const;

const options = beginBenchmark(OPTIONS, NOTES);

const { rival, dir } = options;
const rounds = Number(options.rounds);
const mixes = mixesOf(options.mixes ?? (rival === "etcd" ? "put,get" : "put,get,list,watch"));

let hasWarmedUpMix = false;

async function measure(sides: readonly [Side, Side], load: SideLoad): Promise<Turn[]> {
  const seconds = Number(options.seconds);
  // Each side first gets a warm-up turn that is not counted. V8 compiles the paths of a mix for about 150,000
  // operations, so the first of YCSB's mixes gets a long one.
  const isFirstMix = isWorkload(load.mix) && !hasWarmedUpMix;
  hasWarmedUpMix ||= isFirstMix;
  const warmUpSeconds = Math.max(seconds / 2, isFirstMix ? Number(options["warm-up"]) : 0);
  for (const side of sides) await side.measure(load, warmUpSeconds);

  const turns: Turn[] = [];
  for (let round = 0; round < rounds; round++) turns.push(await takeTurn(sides, load, seconds, round));
  return turns;
}

/** Returns each side's median of a figure, as "own / other". */
function pairOf(turns: readonly Turn[], field: keyof SideFigures, digits: number): string {
  return [0, 1]
    .map((side) => median(turns.map((turn) => turn[side]![field] ?? NaN)))
    .map((value) => (digits === 0 ? grouped(value) : value.toFixed(digits)))
    .join(" / ");
}

function cellsOf(turns: readonly Turn[], cpu: keyof SideFigures = "cpuMicros"): string[] {
  const pair = (field: keyof SideFigures, digits: number): string => pairOf(turns, field, digits);
  return [describeRatios(turns.map(ratioOf)), pair("perSecond", 0), pair("p99Ms", 1), pair(cpu, 1)];
}

const COLUMNS = ["load", "what", "ratio (range)", "operations/s", "p99 in ms", "CPU µs per operation"];
const scaled = (count: number): number => Math.max(1, Math.round(count * Number(options.scale)));

/** Each part yields the header of its table, and then each row as soon as it is measured. */
const PARTS: Readonly<Record<string, (sides: readonly [Side, Side]) => AsyncIterable<string[]>>> = {
  async *calls(sides) {
    yield COLUMNS;
    for (const text of options.loads.split(",")) {
      const [clients, connections = 1] = text.split("x").map(Number) as [number, number?];
      const sharing = connections === clients ? "a connection each" : `${connections} connections`;
      const who = clients === 1 ? "1 client" : `${clients} clients, ${connections === 1 ? "one connection" : sharing}`;
      for (const mix of mixes as SideLoad["mix"][]) {
        // The watchers always share one connection.
        if (mix === "watch" && connections > 1) continue;
        yield [who, mix, ...cellsOf(await measure(sides, { mix, clients, connections }))];
      }
    }
  },
  async *port(sides) {
    // The warm-up in `main` calls only the leader, so this one also warms up the other nodes' etcd ports.
    const seconds = Number(options["warm-up"]) / 2;
    for (const side of seconds > 0 ? sides : []) {
      for (const mix of ["put", "get"] as const) {
        await side.measure({ mix, clients: PORT_CLIENTS, connections: 3, spread: true }, seconds);
      }
    }
    yield [...COLUMNS.slice(0, -1), "nodes' CPU µs per operation", "CPU ratio", "median in ms"];
    const cellsFor = async (load: SideLoad): Promise<string[]> => {
      const turns = await measure(sides, load);
      const ratios = turns.map(([own, other]) => (other.nodeCpuMicros ?? NaN) / (own.nodeCpuMicros ?? NaN));
      return [...cellsOf(turns, "nodeCpuMicros"), median(ratios).toFixed(2), pairOf(turns, "medianMs", 2)];
    };
    for (const clients of options.callers.split(",").map(Number)) {
      const who = `${clients} ${clients === 1 ? "caller" : "callers"}, all endpoints`;
      for (const mix of ["put", "get"] as const) {
        yield [who, mix, ...(await cellsFor({ mix, clients, connections: 1, balanced: true }))];
      }
    }
    for (const [who, connections, spread] of [
      ["one connection to the leader", 1, false],
      ["a connection each, to all nodes", PORT_CLIENTS, true],
    ] as const) {
      for (const mix of ["put", "get", "fan-out"] as const) {
        const cells = await cellsFor({ mix, clients: PORT_CLIENTS, connections, spread });
        yield [who, mix === "fan-out" ? "watch event" : mix, ...cells];
      }
    }
    const ranges = await cellsFor({ mix: "range", clients: RANGE_CLIENTS, connections: 1 });
    yield [`${RANGE_CLIENTS} clients, one connection`, "range of 10,000 keys", ...ranges];
  },
  async *waiters(sides) {
    yield COLUMNS;
    for (const [mix, clients, who, what] of [
      ["fan-out", scaled(WATCHERS), "watchers of one key", "event"],
      ["lock-queue", scaled(WAITERS), "waiters at one lock", "handover"],
    ] as const) {
      yield [`${grouped(clients)} ${who}`, what, ...cellsOf(await measure(sides, { mix, clients, connections: 1 }))];
    }
  },
  async *expiry([own, other]) {
    yield [
      "keys",
      "keys to a lease in etcd",
      "ratio",
      "keys a second",
      "elections",
      "longest call of another client, ms",
    ];
    for (const { keys, keysPerLease } of EXPIRIES) {
      const ours = await own.expire(scaled(keys), keysPerLease);
      const theirs = await other.expire(scaled(keys), keysPerLease);
      const pair = (field: keyof Expiry): string => `${grouped(ours[field])} / ${grouped(theirs[field])}`;
      const ratio = (ours.perSecond / theirs.perSecond).toFixed(2);
      yield [grouped(scaled(keys)), grouped(keysPerLease), ratio, pair("perSecond"), pair("elections"), pair("maxMs")];
    }
  },
};

/**
 * Starts processes that compete for the CPU. Each is detached into its own session, because the scheduler shares CPU
 * time by session.
 */
function startPrograms(count: number): ChildProcess[] {
  const apart = { detached: true, stdio: "ignore" } as const;
  const programs = Array.from({ length: count }, () => spawn(process.execPath, ["-e", "for (;;);"], apart));
  process.once("exit", () => programs.forEach((program) => program.kill("SIGKILL")));
  return programs;
}

async function printTable(measured: AsyncIterable<string[]>): Promise<void> {
  const rows: string[][] = [];
  for await (const row of measured) if (rows.push(row) > 1) console.error(row.join("  "));
  console.log(`${markdownTable(rows)}\n`);
}

interface LonePart {
  readonly takesRival?: boolean;
  readonly takesTls?: boolean;
  measure(kvraft: Package, rival: Package | undefined): AsyncIterable<string[]>;
}

/** The parts that start their own clusters, and so need a run of their own. */
const LONE_PARTS: Readonly<Record<string, LonePart>> = {
  regions: { measure: (kvraft) => measureRegions(kvraft, dir, Number(options.seconds), rounds) },
  failover: { takesTls: true, measure: (kvraft) => compareFailovers(kvraft, dir, rounds, options.tls) },
  restart: { takesRival: true, measure: (kvraft, version) => compareRestarts(kvraft, version, dir, rounds) },
  sale: { measure: () => compareSales(dir, rounds, Number(options.seconds) * 1000) },
};

async function runAlone(name: string, part: LonePart): Promise<void> {
  if (rival !== "etcd" && !part.takesRival) throw new Error(`the part ${name} takes no other --rival`);
  if (options.tls && !part.takesTls) throw new Error(`the part ${name} does not take --tls`);
  if (name !== "sale" && !(await hasEtcd())) throw new Error(`install ${PACKAGES}`);
  const version = rival === "etcd" ? undefined : await loadRival(rival);
  const describeHost = watchHost();
  await printTable(part.measure(await loadPackage("kvraft", INSTALLED), version));
  console.log(describeHost());
}

async function main(): Promise<void> {
  const parts = (options.parts ?? (rival === "etcd" ? "calls,waiters,expiry" : "calls")).split(",").map((name) => {
    if (name in LONE_PARTS) throw new Error(`the part ${name} needs a run of its own`);
    const part = PARTS[name];
    if (part === undefined) throw new Error(`there is no part "${name}"; see --help`);
    return part;
  });
  if (rival === "etcd" && !(await hasEtcd())) throw new Error(`install ${PACKAGES}, or name another --rival`);
  const delayMs = Number(options.delay);
  if (rival === "etcd" && delayMs > 0) throw new Error("--delay needs another version as --rival");
  const keys = options.keys === undefined ? undefined : Number(options.keys);
  if (keys !== undefined && (rival === "etcd" || options.parts === "port")) {
    throw new Error("--keys needs another version as --rival, and a part other than port");
  }
  const ownMix = mixes.find((mix) => mix === "watch" || mix === "touch");
  if (rival === "etcd" && ownMix !== undefined) throw new Error(`the mix ${ownMix} needs another version as --rival`);
  const isPort = options.parts === "port";
  if (!isPort && parts.includes(PARTS["port"]!)) throw new Error("the part port needs a run of its own");
  if (options.tls && !isPort) throw new Error("--tls needs --parts port");
  const kvraft = await loadPackage("kvraft", INSTALLED);
  const version = rival === "etcd" ? undefined : await loadRival(rival);
  await using own = isPort ? await etcdSide(dir, kvraft, options.tls) : await kvraftSide(kvraft, dir, delayMs, keys);
  await using other =
    version === undefined || isPort
      ? await etcdSide(dir, version, options.tls)
      : await kvraftSide(version, dir, delayMs, keys);
  for (const side of [own, other]) await warmUp(side, Number(options["warm-up"]));
  const programs = startPrograms(Number(options.busy));
  const describeHost = watchHost();
  for (const part of parts) await printTable(part([own, other]));
  console.log(`${own.name} / ${other.name}: medians of ${options.rounds} turns; three nodes and the load on loopback`);
  if (programs.length > 0) console.log(`beside ${programs.length} other programs that keep a core busy each`);
  for (const program of programs) program.kill("SIGKILL");
  console.log(describeHost());
}

const lonePart = LONE_PARTS[options.parts ?? ""];
await (lonePart === undefined ? main() : runAlone(options.parts as string, lonePart));
