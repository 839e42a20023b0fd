import { expect } from "vitest";

import { openFront, type FrontOptions } from "../../../etcd/index.js";
import { SLICE_WORK } from "../../../runtime/index.js";
import type { Memory } from "../../../transport/index.js";
import { EtcdNodes } from "../../harness/process/etcd-nodes.js";
import { stallFreeRuntime } from "../../harness/process/stalls.js";
import { mostWorkPerTurn } from "../../harness/turns.js";
import { SECRET } from "../etcd-scene.js";
import { CLUSTER_ID, Walk } from "./walk.js";

/** Walks a node in this process, and checks its counted bytes and work after each flood. */
export async function countedWalk({ isSharded = false, names = /./ }): Promise<void> {
  let memory!: Memory;
  let longestLine = 0;
  const log = (details: object, text: string): void =>
    void (longestLine = Math.max(longestLine, text.length + JSON.stringify(details).length));
  const openEtcdFront = (options: FrontOptions) => {
    memory = options.memory;
    return openFront(options);
  };
  const cluster = await EtcdNodes.start(1, {
    clusterId: CLUSTER_ID,
    secret: SECRET,
    logger: { debug: log, info: log, warn: log, error: log },
    // The heap is said to be so small that a few inputs fill the budgets for requests and responses.
    runtime: { ...stallFreeRuntime(), heapBytes: 2 << 20 },
    maxStateBytes: 64 << 20,
    openEtcdFront,
  });
  const [node] = cluster.nodes.addresses;
  const walk = await Walk.prepare({ node: node!, etcdPort: cluster.port(1), isSharded, runtime: stallFreeRuntime() });
  await walk.fill(2000, 40_000);
  const { calls, requests, responses } = memory;
  const excesses: string[] = [];
  await walk.oneByOne(40_000, 4, names, async (name, act) => {
    const work = await mostWorkPerTurn(act, { isSimulated: false });
    if (work > 4 * SLICE_WORK) excesses.push(`${name}: ${work} units of work in one turn`);
    if (longestLine > 1000) excesses.push(`${name}: a log line of ${longestLine} characters`);
    longestLine = 0;
    for (const [budget, { peak, limit }] of Object.entries({ calls, requests, responses })) {
      expect(peak, `${budget}, after ${name}`).toBeLessThanOrEqual(1.25 * limit);
    }
  });
  expect(excesses).toEqual([]);
  // Only the etcd port reserves responses.
  for (const { peak, limit } of isSharded ? [requests] : [requests, responses]) expect(peak).toBeGreaterThan(limit / 2);
  const heldBy = (user: string): number[] => [calls, requests, responses].map((shares) => shares.heldBy(user));
  await expect.poll(() => ["reader", "writer", "stranger 127.0.0.1"].flatMap(heldBy)).toEqual(Array(9).fill(0));
}
