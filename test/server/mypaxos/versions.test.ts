// From cluster version 6 on, each item of a batch gets its result as it was when the callback returned it.
import { describe, expect, test } from "vitest";

import { ENGINE_NAMES } from "../../../server/config/settings.js";
import { CallbackMachine, type BatchResults, type Command } from "../../../server/mypaxos/callback.js";
import { CLUSTER_VERSION } from "../../../service/internal.js";
import type { NodeCluster } from "../../../tools/sweep/nodes/index.js";
import { withNodes } from "../../harness/sim/node-story.js";
import { bytesOf, textOf } from "./virtual-group.js";

const GROUP = "group-1";
const HELD = { maxClusterVersion: 5 };

/** A counter whose result is its own state, with the count in a field, in an array and in bytes. */
function counter() {
  const state = { count: 0, steps: [] as number[], bytes: new Uint8Array(1) };
  const add = (): typeof state => {
    state.steps.push(++state.count);
    state.bytes[0] = state.count;
    return state;
  };
  const restore = (snapshot: Uint8Array): void => {
    state.count = state.steps.length = 0;
    while (state.count < Number(textOf(snapshot))) add();
  };
  return { apply: add, snapshot: () => bytesOf(String(state.count)), restore };
}

/** Starts or restarts a node with a fresh counter. */
async function start(cluster: NodeCluster, id: number, settings = {}): Promise<void> {
  if (cluster.running.some((node) => node.id === id)) cluster.crash(id);
  await cluster.start(id, { stateMachines: { [GROUP]: new CallbackMachine(1, counter()) }, ...settings });
}

const groupOf = (cluster: NodeCluster, id: number) => cluster.node(id).status().groups[GROUP]!;
const untilVersion = (cluster: NodeCluster, version: number) =>
  cluster.until(() => cluster.running.every(({ id }) => groupOf(cluster, id).clusterVersion === version));

/** Submits a batch of two items on the group's leader, and expects the counter's states at these counts. */
async function expectBatch(cluster: NodeCluster, counts: readonly number[]): Promise<void> {
  const leader = await cluster.leader(GROUP);
  const results = await leader.rsm<Command, BatchResults>(GROUP).submit([bytesOf("a"), bytesOf("b")]);
  const stateAt = (count: number) => ({
    count,
    steps: Array.from({ length: count }, (_, i) => i + 1),
    bytes: Uint8Array.of(count),
  });
  expect(results).toEqual(counts.map((count) => [stateAt(count)]));
}

describe.each([
  ["without a key/value group", ENGINE_NAMES[0], []],
  ["beside a key/value group", ENGINE_NAMES[1], ["kv"]],
] as const)("the results of a callback's batch, %s (%s)", (_, engine, groups) => {
  const story = (tell: (cluster: NodeCluster) => Promise<void>) => () =>
    withNodes(tell, { settings: { engine, groups } });

  test(
    "are copies from a new cluster's first call on",
    story(async (cluster) => {
      await Promise.all(cluster.ids.map((id) => start(cluster, id)));
      await expectBatch(cluster, [1, 2]);
    }),
  );

  test(
    "are the last item's while one node holds version 5, and copies once the group has risen without a call",
    story(async (cluster) => {
      await Promise.all(cluster.ids.map((id) => start(cluster, id, HELD)));
      await expectBatch(cluster, [2, 2]);
      for (const id of [1, 2]) await start(cluster, id);
      await cluster.runtime.clock.sleep(5000);
      await expectBatch(cluster, [4, 4]);
      await start(cluster, 3);
      await untilVersion(cluster, CLUSTER_VERSION);
      await expectBatch(cluster, [5, 6]);
    }),
  );

  test.each([
    [5, [4, 4]],
    [6, [3, 4]],
  ])("follow version %i of a restored snapshot, whatever the nodes hold", (maxClusterVersion, counts) =>
    story(async (cluster) => {
      await Promise.all(cluster.ids.map((id) => start(cluster, id, { maxClusterVersion })));
      await (await cluster.leader(GROUP)).rsm(GROUP).submit([bytesOf("a"), bytesOf("b")]);
      await untilVersion(cluster, maxClusterVersion);
      for (const node of cluster.running) await node.snapshot(GROUP);
      await cluster.runtime.clock.sleep(1000);
      for (const id of cluster.ids) await start(cluster, id, HELD);
      for (const id of cluster.ids) expect(groupOf(cluster, id).snapshotIndex).toBeGreaterThan(0);
      await expectBatch(cluster, counts);
    })(),
  );
});
