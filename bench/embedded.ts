/** Measures `openStore` beside the stores that a Node program would embed instead. All sync each write. See --help. */
import { execFileSync } from "node:child_process";
import { mkdirSync, readdirSync, statSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";

import type * as Server from "../server/index.js";
import { buildRelease, RELEASES } from "../tools/launcher/index.js";
import { hasRedis } from "./lib/capacity/redis.js";
import { beginBenchmark, refuse, temporaryFolder } from "./lib/command.js";
import {
  install,
  IOREDIS,
  keyOf,
  KEYS,
  KVRAFT,
  LMDB,
  newValue,
  OPEN,
  putAll,
  type Embedded,
} from "./lib/embedded/embedded.js";
import { compareAdapters, compareWorkloads } from "./lib/embedded/embedded-mixes.js";
import { compareSales } from "./lib/embedded/embedded-sale.js";
import { grouped, markdownTable, median, timed } from "./lib/figures.js";
import { INSTALLED } from "./lib/package.js";
import { compareShared } from "./lib/embedded/shared.js";
import { isWorkload, mixesOf } from "./lib/ycsb.js";

const START_ONCE = fileURLToPath(new URL("./lib/embedded/embedded-start.js", import.meta.url));
const STORES = "kvraft,sqlite,lmdb";
const WARM_UP_MS = 700;
const TURN_MS = 300;
const BATCH = 256;

const NOTES = "It needs Node 22.13 or newer, for node:sqlite, and installs lmdb into the folder on first use.";
const OPTIONS = {
  stores: [STORES, "the ratios compare the first with the second; release is kvraft's latest release"],
  rival: [undefined, "compare kvraft with the release of this version instead"],
  mixes: [undefined, "measure YCSB's workloads: any of A to F, A-uniform and A-one-key, or ycsb for all eight"],
  adapters: [false, "measure each adapter with one popular key and with spread keys"],
  count: [false, "measure countKeys beside a keys-only scan"],
  sale: [false, "measure 64 buyers of one item, with increments, gets or neither, beside SQLite or --rival"],
  callers: ["64", "with --mixes or --adapters, the operations in flight"],
  seconds: ["0.5", "with --mixes, --adapters or --sale, the length of a turn"],
  shared: [false, "measure a store that several processes share; it needs redis-server"],
  "guest-only": [false, "with --shared, measure only the gets of a process that is not the owner"],
  rounds: ["7", "turns of each store for each load; the table has the medians"],
} as const;

const options = beginBenchmark(OPTIONS, NOTES);
const names = (options.rival === undefined ? options.stores : "kvraft,release").split(",") as (keyof typeof OPEN)[];
const folder = temporaryFolder(options.dir);
const rounds = Number(options.rounds);
const mixedTurns = { callers: Number(options.callers), rounds, ms: Number(options.seconds) * 1000 };

const keys = Array.from({ length: KEYS }, (_, i) => keyOf(i));
const anyKey = (): string => keys[Math.floor(Math.random() * KEYS)] as string;

type Load = readonly [callers: number, call: (store: Embedded) => unknown, operationsPerCall?: number];
const BATCHES: Load = [1, (store) => store.putBatch(Array.from({ length: BATCH }, anyKey)), BATCH];
const LOADS: Readonly<Record<string, Load>> = {
  "puts/s, one at a time": [1, (store) => store.put(anyKey(), newValue())],
  "puts/s, 256 callers": [256, (store) => store.put(anyKey(), newValue())],
  "puts/s, batches of 256": BATCHES,
  "gets/s, one at a time": [1, (store) => store.get(anyKey())],
  "gets/s, 256 callers": [256, (store) => store.get(anyKey())],
  "lists of 100/s": [1, (store) => store.list(anyKey())],
};

async function rateOf(store: Embedded, [callers, call, operationsPerCall = 1]: Load, ms: number): Promise<number> {
  const begun = performance.now();
  let done = 0;
  const caller = async (): Promise<void> => {
    for (; performance.now() - begun < ms; done++) await call(store);
  };
  await Promise.all(Array.from({ length: callers }, caller));
  return (done * operationsPerCall * 1000) / (performance.now() - begun);
}

type Measure = (store: number) => Promise<number>;

/** Gives each store one turn, and returns their figures. */
async function measureRound(measure: Measure): Promise<number[]> {
  const figures: number[] = [];
  for (const store of names.keys()) figures.push(await measure(store));
  return figures;
}

/** Returns a row with the stores' medians over the rounds, and the median and range of the first two stores' ratio. */
function rowOf(title: string, figures: readonly (readonly number[])[]): string[] {
  const medianOf = (store: number): number => median(figures.map((round) => round[store] as number));
  const ratios = figures.map(([first = NaN, second = NaN]) => first / second);
  const range = ratios.length > 1 ? ` (${Math.min(...ratios).toFixed(2)} to ${Math.max(...ratios).toFixed(2)})` : "";
  return [title, ...names.map((_, store) => grouped(medianOf(store))), median(ratios).toFixed(2) + range];
}

async function compare(title: string, measure: Measure, turns = rounds): Promise<string[]> {
  const figures: number[][] = [];
  for (let round = 0; round < turns; round++) figures.push(await measureRound(measure));
  return rowOf(title, figures);
}

/** Each round runs all loads, so that a change in the disk's speed affects all rows alike. */
async function compareLoads(stores: readonly Embedded[]): Promise<string[][]> {
  const loads = Object.entries(LOADS).map(([title, load]) => ({ title, load, figures: [] as number[][] }));
  for (const { load } of loads) for (const store of stores) await rateOf(store, load, WARM_UP_MS);
  for (let round = 0; round < rounds; round++) {
    for (const { load, figures } of loads) {
      figures.push(await measureRound((store) => rateOf(stores[store] as Embedded, load, TURN_MS)));
    }
  }
  return loads.map(({ title, figures }) => rowOf(title, figures));
}

function diskBytesOf(dir: string): number {
  const files = readdirSync(dir, { recursive: true, encoding: "utf8" });
  return files.reduce((sum, file) => sum + statSync(join(dir, file)).blocks * 512, 0);
}

async function packageOf(name: string): Promise<string> {
  if (name === "kvraft") return INSTALLED;
  if (name === "release") {
    const release = RELEASES.findLast(({ version }) => options.rival === undefined || version === options.rival);
    if (release === undefined) throw new Error(`--rival ${options.rival} is unknown; name the version of a release`);
    return buildRelease(process.cwd(), release);
  }
  return name === "lmdb" ? install(options.dir, LMDB) : "";
}

/** Returns the CPU time of the whole process for each get, which includes that of a writer. */
async function cpuPerGet(store: Embedded): Promise<number> {
  const before = process.cpuUsage();
  let gets = 0;
  for (const end = performance.now() + TURN_MS; performance.now() < end; gets++) await store.get(anyKey());
  const { user, system } = process.cpuUsage(before);
  return (user + system) / gets;
}

/** Returns the CPU time of a get beside one writer of another key, in percent of that of a get alone. */
async function percentBesideWriter(store: Embedded): Promise<number> {
  const alone = await cpuPerGet(store);
  const writing = rateOf(store, [1, () => store.put("visits", newValue())], TURN_MS);
  const [beside] = await Promise.all([cpuPerGet(store), writing]);
  return (100 * beside) / alone;
}

async function measureWorkloads(mixes: readonly string[]): Promise<void> {
  if (!mixes.every(isWorkload)) throw new Error(`--mixes ${options.mixes} has an unknown workload; see --help`);
  const stores: Embedded[] = [];
  for (const name of names) {
    const dir = join(folder, name);
    mkdirSync(dir);
    const path = await packageOf(name);
    stores.push(await (name === "sqlite" ? OPEN.sqlite(dir, path, true) : OPEN[name](dir, path)));
  }
  console.log(markdownTable(await compareWorkloads(stores, mixes, mixedTurns)));
  console.log(`\n${names.join(" / ")}: medians of ${rounds} turns`);
  for (const store of stores) await store.close();
}

async function measureAdapters(): Promise<void> {
  for (const name of names.filter((one) => one === "kvraft" || one === "release")) {
    const rows = await compareAdapters(await packageOf(name), join(folder, name), mixedTurns);
    console.log(`${markdownTable(rows)}\n\n${name}: medians of ${rounds} turns\n`);
  }
}

async function measureSales(): Promise<void> {
  const release = names.includes("release") ? await packageOf("release") : undefined;
  console.log(markdownTable(await compareSales(folder, rounds, mixedTurns.ms, release)));
}

async function measureCount(dataDir: string): Promise<void> {
  const { countKeys, openStore } = (await import(KVRAFT)) as typeof Server;
  const kv = await openStore({ dataDir });
  await putAll(kv, keys);
  const medianMs = async (clerk: Pick<Server.Clerk, "scan">): Promise<number> =>
    median(await timed(rounds, () => countKeys(clerk, "session/")));
  // `countKeys` falls back to scanning if its clerk has only `scan`.
  const scanMs = await medianMs({ scan: (prefix, range) => kv.scan(prefix, range) });
  const countMs = await medianMs(kv);
  const row = [`ms to count ${grouped(KEYS)} keys`, countMs.toFixed(2), grouped(scanMs), grouped(scanMs / countMs)];
  console.log(markdownTable([["", "countKeys", "scan", "scan / countKeys"], row]));
  await kv.close();
}

async function main(): Promise<void> {
  const paths = await Promise.all(names.map(packageOf));
  const dirOf = (store: number): string => join(folder, names[store] as string);
  const stores: Embedded[] = [];
  for (const [i, name] of names.entries()) {
    mkdirSync(dirOf(i));
    const store = await OPEN[name](dirOf(i), paths[i] as string);
    await store.putBatch(keys);
    // This grows SQLite's log to its full size, because a sync costs more while the file grows.
    await rateOf(store, BATCHES, WARM_UP_MS);
    stores.push(store);
  }
  const rows = [["", ...names.map((name) => (name === "sqlite" ? "SQLite" : name)), "ratio (range)"]];
  rows.push(...(await compareLoads(stores)));
  const isOnlyKvraft = names.every((name) => name === "kvraft" || name === "release");
  // The gets of the other stores never yield to the event loop, so no writer runs beside them in the same way.
  if (isOnlyKvraft) {
    const title = "CPU time of a get beside a writer, % of that alone";
    rows.push(await compare(title, (store) => percentBesideWriter(stores[store] as Embedded)));
  }
  const closeMs = async (store: number): Promise<number> => (await timed(1, () => stores[store]?.close()))[0] as number;
  const startCpuMs = async (store: number): Promise<number> => {
    const args = ["--no-warnings", START_ONCE, names[store] as string, dirOf(store), paths[store] as string];
    return Number(execFileSync(process.execPath, args, { encoding: "utf8" }));
  };
  const startMs = async (store: number): Promise<number> => (await timed(1, () => startCpuMs(store)))[0] as number;
  rows.push(await compare("ms to close", closeMs, 1));
  rows.push(await compare("ms to start, get one key and exit", startMs));
  if (isOnlyKvraft) rows.push(await compare("CPU ms of that start", startCpuMs));
  rows.push(await compare("MB of disk after closing", async (store) => diskBytesOf(dirOf(store)) / 1e6, 1));
  console.log(markdownTable(rows));
}

if (options.shared) {
  if (!hasRedis()) refuse("--shared compares with Redis; install redis-server, and add its folder to PATH");
  console.log(markdownTable(await compareShared(folder, install(options.dir, IOREDIS), rounds, options["guest-only"])));
} else if (options.count) {
  await measureCount(folder);
} else if (options.sale) {
  await measureSales();
} else if (options.adapters) {
  await measureAdapters();
} else if (options.mixes !== undefined) {
  await measureWorkloads(mixesOf(options.mixes));
} else {
  await main();
}
