// Measures how long writes stop when the leader fails, beside etcd.

import { constants } from "node:os";
import { setTimeout as sleep } from "node:timers/promises";

import type { KvClient } from "../../server/index.js";
import { compileLoad, EtcdCluster, type Gap } from "./etcd/cluster.js";
import { grouped, percentile } from "./figures.js";
import { isLeader } from "./nodes.js";
import type { Package } from "./package.js";

const LIMIT_MS = 30_000;

const FAULTS = { killed: constants.signals.SIGKILL, frozen: constants.signals.SIGSTOP };
/** The pause before each failover. A restarted node has three such pauses to catch up, as the clusters take turns. */
const PAUSE_MS = 1000;

/** Yields a table of the gaps of kvraft's Clerk, of the Go client on kvraft's etcd port, and of that client on etcd. */
export async function* compareFailovers(
  { script, connect }: Package,
  folder: string,
  rounds: number,
  hasTls: boolean,
): AsyncIterable<string[]> {
  const program = await compileLoad(folder);
  await using native = await EtcdCluster.start(folder, program, script, hasTls);
  await using port = await EtcdCluster.start(folder, program, script, hasTls);
  await using etcd = await EtcdCluster.start(folder, program, undefined, hasTls);
  await using client = connect(native.clientOptions);
  const clusters = [native, port, etcd];
  yield ["the leader is", "Clerk", "etcd port", "etcd"];
  for (const [fault, signal] of Object.entries(FAULTS)) {
    const gaps = clusters.map((): number[] => []);
    for (let round = 0; round < rounds; round++) {
      for (const [i, cluster] of clusters.entries()) {
        await sleep(PAUSE_MS);
        const { leader, ms } = await (cluster === native ? gapOf(client, native, signal) : cluster.failOver(signal));
        gaps[i]?.push(ms);
        await cluster.restart(leader);
      }
    }
    yield [fault, ...gaps.map(describeGaps)];
  }
}

/** Times a write that begins right after the signal, until a watch has reported it too. failover.go does the same. */
async function gapOf(client: KvClient, { pids }: EtcdCluster, signal: number): Promise<Gap> {
  const { clerk } = client;
  const limits = { timeoutMs: LIMIT_MS };
  let revision = 0;
  await clerk.put("failover", "before", { ...limits, onRevision: (made) => (revision = made) });
  const changes = clerk.watch("failover", { from: revision + 1 })[Symbol.asyncIterator]();
  const change = changes.next();
  const leader = (await client.status(limits)).find(({ status }) => status !== null && isLeader(status))?.id as number;
  process.kill(pids[leader - 1] as number, signal);
  const begun = performance.now();
  await Promise.all([clerk.put("failover", "after", limits), change]);
  const ms = performance.now() - begun;
  await changes.return?.();
  return { leader, ms };
}

function describeGaps(gaps: readonly number[]): string {
  const [median, min, max] = [0.5, 0, 1].map((part) => grouped(percentile(gaps, part)));
  return `${median} ms (${min} to ${max})`;
}
