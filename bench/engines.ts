/**
 * Compares Raft and Paxos under the same key/value servers, clients, network and disks. It counts the messages between
 * servers and measures the clients' latencies, for the table in docs/learn/paxos-and-raft.md. Time is virtual, so every
 * machine gets the same result.
 */

import type { Clerk, MakeLog } from "../kvraft/index.js";
import { makePaxos } from "../paxos/index.js";
import { makeRaft } from "../raft/index.js";
import { simulate, type SimRuntime } from "../sim/index.js";
import { EngineCluster } from "./lib/engine-cluster.js";
import { median, percentile } from "./lib/figures.js";

const SERVERS = 3;
const SEEDS = 40;
const OPERATIONS = 300;

const text = (value: number): string => (value >= 100 ? value.toFixed(0) : value.toFixed(1)).replace(/\.0$/, "");

const latencies = (values: readonly number[]): string =>
  `${text(median(values))} / ${text(percentile(values, 0.99))} ms`;

interface Setup {
  readonly seed?: number;
  readonly servers?: number;
}

function setup<T>(
  engine: MakeLog,
  tell: (cluster: EngineCluster) => Promise<T>,
  { seed = 1, servers = SERVERS }: Setup = {},
): Promise<T> {
  return simulate({ seed }, (runtime: SimRuntime) => tell(new EngineCluster(runtime, engine, servers)));
}

/** Runs `tell` after the first election and a first write, which also opens the client's session. */
function settled<T>(
  engine: MakeLog,
  tell: (cluster: EngineCluster, clerk: Clerk) => Promise<T>,
  options?: Setup,
): Promise<T> {
  const begin = async (cluster: EngineCluster): Promise<T> => {
    await cluster.leader();
    const clerk = cluster.clerk();
    await clerk.put("k", "first");
    await cluster.runtime.clock.sleep(1000);
    return tell(cluster, clerk);
  };
  return setup(engine, begin, options);
}

/** Runs operations sequentially, and formats their message count and latencies. */
async function oneByOne(cluster: EngineCluster, operation: () => Promise<unknown>): Promise<string> {
  const times: number[] = [];
  const { messages } = await cluster.costOf(async () => {
    for (let i = 0; i < OPERATIONS; i++) times.push((await cluster.costOf(operation)).ms);
  });
  return `${text(messages / OPERATIONS)} messages; ${latencies(times)}`;
}

const writes = (cluster: EngineCluster, clerk: Clerk): Promise<string> => oneByOne(cluster, () => clerk.put("k", "v"));

/** Runs a scenario once per seed, and formats the distribution of its results. */
const overSeeds = async (
  engine: MakeLog,
  tell: (cluster: EngineCluster, clerk: Clerk) => Promise<number>,
): Promise<string> => {
  const times: number[] = [];
  for (let seed = 1; seed <= SEEDS; seed++) times.push(await settled(engine, tell, { seed }));
  return latencies(times);
};

/** Kills the leader, and returns the time until the next write succeeds. */
async function failover(cluster: EngineCluster, clerk: Clerk): Promise<number> {
  cluster.kill(await cluster.leader());
  const { ms } = await cluster.costOf(() => clerk.put("k", "after"));
  return ms;
}

const ROWS: Readonly<Record<string, (engine: MakeLog) => Promise<string>>> = {
  "first election and first write, messages in all": (engine) =>
    setup(engine, async (cluster) => {
      const { messages } = await cluster.costOf(async () => cluster.clerk().put("k", "v"));
      return `${messages} messages`;
    }),
  "a write, one at a time": (engine) => settled(engine, writes),
  "a write, one at a time, 5 servers": (engine) => settled(engine, writes, { servers: 5 }),
  "a write, 64 clients at once": (engine) =>
    settled(engine, async (cluster) => {
      const clerks = Array.from({ length: 64 }, () => cluster.clerk());
      await Promise.all(clerks.map((clerk) => clerk.put("k", "v")));
      const times: number[] = [];
      const { messages } = await cluster.costOf(() =>
        Promise.all(
          clerks.map(async (clerk) => {
            for (let i = 0; i < 20; i++) times.push((await cluster.costOf(() => clerk.put("k", "v"))).ms);
          }),
        ),
      );
      return `${text(messages / times.length)} messages; ${latencies(times)}`;
    }),
  "a linearizable read, one at a time": (engine) =>
    settled(engine, (cluster, clerk) => oneByOne(cluster, () => clerk.get("k"))),
  "a write, one at a time, 10 % of all messages lost": (engine) =>
    settled(engine, (cluster, clerk) => {
      const { network } = cluster.cluster;
      network.conditions = { ...network.conditions, loss: 0.1 };
      return writes(cluster, clerk);
    }),
  "a second without work": (engine) =>
    settled(engine, async (cluster) => {
      const { messages } = await cluster.costOf(() => cluster.runtime.clock.sleep(10_000));
      return `${text(messages / 10)} messages`;
    }),
  "the leader's machine is lost: until the next write is answered": (engine) => overSeeds(engine, failover),
  "the same, and one of the two that are left lags by 1,000 writes": (engine) =>
    overSeeds(engine, async (cluster, clerk) => {
      const leader = await cluster.leader();
      const lagging = (leader + 1) % SERVERS;
      cluster.cluster.cut(cluster.cluster.linksOf(lagging));
      const puts = Array.from({ length: 1000 }, () => clerk.put("k", "v"));
      await Promise.all(puts);
      cluster.cluster.network.healAll();
      return failover(cluster, clerk);
    }),
  "a server comes back after 5,000 writes: until it has them": (engine) =>
    settled(engine, async (cluster, clerk) => {
      const leader = await cluster.leader();
      const away = (leader + 1) % SERVERS;
      cluster.kill(away);
      for (let i = 0; i < 50; i++) await Promise.all(Array.from({ length: 100 }, () => clerk.put("k", "v")));
      const goal = cluster.appliedBy(leader);
      const { bytes, messages, ms } = await cluster.costOf(async () => {
        cluster.cluster.machine(away).start();
        await cluster.until(() => cluster.appliedBy(away) >= goal);
      });
      return `${messages} messages, ${Math.round(bytes / 1024)} KiB; ${text(ms)} ms`;
    }),
};

/** Measures all rows, and returns the table as Markdown. */
async function engineTable(): Promise<string> {
  const lines = ["| | Raft | Paxos |", "| --- | --- | --- |"];
  for (const [what, measure] of Object.entries(ROWS)) {
    lines.push(`| ${what} | ${await measure(makeRaft)} | ${await measure(makePaxos)} |`);
  }
  return lines.join("\n");
}

console.log(await engineTable());
