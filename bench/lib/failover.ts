import type { Clerk } from "../../kvraft/index.js";
import { percentile } from "./figures.js";
import { isLeader, type Nodes } from "./nodes.js";

export interface Failover {
  readonly kills: number;
  /** The time from the SIGKILL until the first write that began after it succeeds. */
  readonly minMs: number;
  readonly medianMs: number;
  readonly maxMs: number;
  readonly allMs: readonly number[];
}

const LIMIT_MS = 30_000;

/**
 * Kills the leader repeatedly, and times the next write each time. The killed node is restarted once that write has succeeded.
 */
export async function measureFailover(nodes: Nodes, kills: number): Promise<Failover> {
  const times: number[] = [];
  await nodes.startAll();
  await using client = nodes.connect();
  const { clerk } = client;
  for (let i = 0; i < kills; i++) {
    // Kill the leader only when all nodes are running and have caught up.
    await clerk.put("key", "before", { timeoutMs: LIMIT_MS });
    await nodes.until(client, (status) => isLeader(status) && haveAll(status.groups["kv"]!));
    const { id } = await nodes.until(client, isLeader);
    const ended = nodes.kill(id);
    times.push(await timeOfWrite(clerk));
    await ended;
    await nodes.start(id);
  }
  const [minMs, medianMs, maxMs] = [0, 0.5, 1].map((part) => percentile(times, part)) as [number, number, number];
  return { kills, minMs, medianMs, maxMs, allMs: times };
}

async function timeOfWrite(clerk: Clerk): Promise<number> {
  const begun = performance.now();
  await clerk.put("key", "after", { timeoutMs: LIMIT_MS });
  return performance.now() - begun;
}

interface Group {
  readonly lastIndex: number;
  readonly followers: readonly { readonly matchIndex: number }[];
}

function haveAll({ lastIndex, followers }: Group): boolean {
  return followers.every(({ matchIndex }) => matchIndex === lastIndex);
}
