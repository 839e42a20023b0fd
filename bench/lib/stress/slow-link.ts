// The part "slow-link" of the benchmark `stress`: replication over a link with little bandwidth.

import type { Random } from "../../../runtime/index.js";
import type { Clerk } from "../../../kvraft/index.js";
import { countElections, finding, type Finding } from "../goals.js";
import { isLeader, type Nodes } from "../nodes.js";

const TIMEOUT_MS = 60_000;
/** One megabit per second, in bytes per second. */
const MEGABIT = 125_000;

interface Scene {
  readonly megabits: number;
  readonly clients: number;
  readonly valueBytes: number;
  /** The goal, as the minimum fraction of the link's bandwidth, or null if there is none. */
  readonly leastPart: number | null;
}

export const SMALL_VALUES: Scene = { megabits: 20, clients: 256, valueBytes: 16 << 10, leastPart: 0.8 };
export const LARGE_VALUES: Scene = { megabits: 100, clients: 4, valueBytes: 4 << 20, leastPart: null };

/**
 * Measures how well writes use a slow link between two nodes. The third node is down, so every write must cross that
 * link.
 */
export async function measureSlowLink(nodes: Nodes, random: Random, scene: Scene, seconds: number): Promise<Finding[]> {
  const { megabits, clients, valueBytes, leastPart } = scene;
  const links = await nodes.link(random);
  links.changeAll({ bytesPerSecond: megabits * MEGABIT });
  await nodes.beginWithout(3);
  await using client = nodes.connect();
  await nodes.until(client, isLeader);
  const clerks = Array.from({ length: clients }, () => client.makeClerk());
  const { result: puts, elections } = await countElections(nodes, client, () => countPuts(clerks, valueBytes, seconds));
  const part = (puts * valueBytes) / (megabits * MEGABIT * seconds);
  const name = `${clients} clients, values of ${valueBytes >> 10} KB, ${megabits} Mbit/s`;
  const found = `${(part * 100).toFixed(0)} % (${puts} puts)`;
  const [goal, holds] = leastPart === null ? ["", null] : [`at least ${leastPart * 100} %`, part >= leastPart];
  return [
    finding(`${name}: part of the link`, found, goal, holds),
    finding("elections meanwhile", `${elections}`, "0", elections === 0),
  ];
}

/**
 * Lets each clerk put values sequentially. Returns the number that succeed within `seconds`, after a warm-up of a
 * quarter of that.
 */
async function countPuts(clerks: readonly Clerk[], valueBytes: number, seconds: number): Promise<number> {
  const value = "v".repeat(valueBytes);
  const from = performance.now() + seconds * 250;
  const until = from + seconds * 1000;
  let puts = 0;
  const client = async (clerk: Clerk, i: number): Promise<void> => {
    while (performance.now() < until) {
      await clerk.put(`key${i}`, value, { timeoutMs: TIMEOUT_MS });
      const now = performance.now();
      if (now >= from && now < until) puts++;
    }
  };
  await Promise.all(clerks.map(client));
  return puts;
}
