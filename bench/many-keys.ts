/**
 * Fills one node with millions of small keys, and measures memory, CPU time, pauses and a restart, beside Redis and
 * etcd. See --help.
 */

import { etcd } from "./lib/capacity/etcd.js";
import { embeddedKvraft, servedKvraft } from "./lib/capacity/kvraft.js";
import { measure, type Plan } from "./lib/capacity/many-keys.js";
import { hasRedis, redis } from "./lib/capacity/redis.js";
import { putWith, type Puts } from "./lib/capacity/small-puts.js";
import { beginBenchmark, chosen, refuse } from "./lib/command.js";
import { hasEtcd, PACKAGES } from "./lib/etcd/cluster.js";
import { grouped, markdownTable } from "./lib/figures.js";
import { watchHost } from "./lib/sides.js";

const SYSTEMS = {
  kvraft: (folder: string) => servedKvraft(folder, putWith),
  embedded: embeddedKvraft,
  redis,
  etcd: (folder: string) => etcd(folder, "bench/lib/etcd/many-keys.go", (puts: Puts) => [JSON.stringify(puts)]),
};
const NAMES = Object.keys(SYSTEMS) as (keyof typeof SYSTEMS)[];

const NOTES = `The systems redis and etcd need redis-server, and ${PACKAGES}.`;
const OPTIONS = {
  systems: [undefined, `${NAMES.join()} in turn by default; embedded is openStore, whose figures include its caller`],
  keys: ["4000000", "one or more sizes, with commas between them; keys have 30 bytes, and values 100"],
  ttl: [false, "gives each key its own TTL; not with etcd"],
  sample: ["100000", "single puts over which a CPU time is averaged, after as many to warm up"],
  seconds: ["20", "the steady writer overwrites keys for this long, and then until a snapshot is complete"],
  hurry: [false, "kvraft does not throttle that snapshot, which shortens it up to seven times, and may save memory"],
  restarts: ["1", "the time of a restart is the median of this many"],
} as const;

const options = beginBenchmark(OPTIONS, NOTES);
const possible = NAMES.filter((name) => !options.ttl || name !== "etcd");
const names = chosen("systems", options.systems ?? possible.join(), NAMES);
const sizes = options.keys.split(",").map(Number);
const restarts = Number(options.restarts);

/** Returns the figures by their names. If the run fails, they are those up to the failure. */
async function run(name: keyof typeof SYSTEMS, keys: number): Promise<Map<string, string>> {
  const figures = new Map<string, string>();
  const sample = Math.min(Number(options.sample), Math.floor(keys / 2));
  const steadyPace = options.hurry ? "hurry" : "throttle";
  const plan: Plan = {
    keys,
    sample,
    hasTtl: options.ttl,
    steadyMs: Number(options.seconds) * 1000,
    steadyPace,
    restarts,
  };
  await using system = await SYSTEMS[name](options.dir);
  try {
    for await (const [what, found] of measure(system, plan)) {
      figures.set(what, found);
      if (found !== "") console.error(`  ${what}: ${found}`);
    }
  } catch (error) {
    console.error(`  failed: ${String(error)}`);
    process.exitCode = 1;
  }
  return figures;
}

async function main(): Promise<void> {
  const describeHost = watchHost();
  const header = [""];
  const runs: Map<string, string>[] = [];
  for (const keys of sizes) {
    for (const name of names) {
      header.push(`${name}, ${grouped(keys)} ${options.ttl ? "TTL keys" : "keys"}`);
      console.error(header.at(-1));
      runs.push(await run(name, keys));
    }
  }
  const labels = new Set(runs.flatMap((figures) => [...figures.keys()]));
  const rows = Array.from(labels, (what) => [what, ...runs.map((figures) => figures.get(what) ?? "failed")]);
  console.log(`${markdownTable([header, ...rows])}\n\n${describeHost()}`);
}

if (![...sizes, Number(options.sample)].every((count) => Number.isInteger(count) && count > 1)) {
  refuse("--keys and --sample must be whole numbers above 1");
}
if (!(Number(options.seconds) >= 0)) refuse(`--seconds must be 0 or more, not "${options.seconds}"`);
if (!(Number.isInteger(restarts) && restarts > 0)) refuse(`--restarts must be 1 or more, not "${options.restarts}"`);
if (names.includes("redis") && !hasRedis()) refuse("install redis-server, or leave redis out of --systems");
if (names.includes("etcd")) {
  if (options.ttl) refuse("etcd has leases instead of a TTL for each key; leave it out of --systems");
  if (!(await hasEtcd())) refuse(`install ${PACKAGES}, or leave etcd out of --systems`);
}
await main();
