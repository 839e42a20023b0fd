// The part "routing" of the benchmark `shards`: the same load on a plain cluster, and on an equal cluster that holds
// the shard map and all 64 shards. The two take turns, and the median of the pairs' ratios counts.

import type { Clerk } from "../../../kvraft/index.js";
import { grouped, markdownTable, median, ownCpuMicros, rateOf } from "../figures.js";
import { addressesOf, startNodes, type Nodes } from "../nodes.js";

const KEYS = Array.from({ length: 10_000 }, (_, i) => `user:${i}`);
const VALUE = "x".repeat(100);
const TURN_MS = 1000;
const MAX_CLIENTS = 64;
const LOADS = [
  ["put", MAX_CLIENTS],
  ["get", MAX_CLIENTS],
  ["put", 1],
  ["get", 1],
] as const;

interface Side {
  readonly nodes: Nodes;
  readonly clerks: readonly Clerk[];
}

/** The CPU time is that of the three nodes and the client together. */
async function turn(
  { nodes, clerks }: Side,
  mix: "put" | "get",
  clients: number,
): Promise<{ perSecond: number; cpuMicros: number }> {
  const cpuMicros = (): number => (nodes.cpuMs()?.reduce((sum, ms) => sum + ms) ?? NaN) * 1000 + ownCpuMicros();
  const before = cpuMicros();
  let calls = 0;
  const { perSecond } = await rateOf(clients, TURN_MS, (i) => {
    const clerk = clerks[i] as Clerk;
    const key = KEYS[(++calls * 7919) % KEYS.length] as string;
    return mix === "put" ? clerk.put(key, VALUE) : clerk.get(key);
  });
  return { perSecond, cpuMicros: (cpuMicros() - before) / calls };
}

export async function measureRouting(folder: string, rounds: number): Promise<string> {
  await using plainNodes = await startNodes(folder);
  await using shardedNodes = await startNodes(folder);
  await using plainClient = plainNodes.connect();
  await using shardedClient = shardedNodes.connect();
  await shardedClient.shards.init();
  await shardedClient.shards.join("only", addressesOf(shardedNodes));
  const plain = { nodes: plainNodes, clerks: Array.from({ length: MAX_CLIENTS }, () => plainClient.makeClerk()) };
  const sharded = { nodes: shardedNodes, clerks: Array.from({ length: MAX_CLIENTS }, () => shardedClient.makeClerk()) };
  const rows = [["load", "plain, calls a second", "sharded", "throughput ratio", "CPU time ratio"]];
  for (const [mix, clients] of LOADS) {
    const pairs = [];
    // The first two rounds warm up the compiler.
    for (let round = -2; round < rounds; round++) {
      const isPlainFirst = round % 2 === 0;
      const first = await turn(isPlainFirst ? plain : sharded, mix, clients);
      const second = await turn(isPlainFirst ? sharded : plain, mix, clients);
      if (round >= 0) pairs.push(isPlainFirst ? ([first, second] as const) : ([second, first] as const));
    }
    rows.push([
      `${mix}, ${clients} ${clients === 1 ? "client" : "clients"}`,
      grouped(median(pairs.map(([a]) => a.perSecond))),
      grouped(median(pairs.map(([, b]) => b.perSecond))),
      median(pairs.map(([a, b]) => b.perSecond / a.perSecond)).toFixed(2),
      median(pairs.map(([a, b]) => b.cpuMicros / a.cpuMicros)).toFixed(2),
    ]);
  }
  return markdownTable(rows);
}
