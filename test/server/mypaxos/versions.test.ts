// @module-tag slow
// From cluster version 6 on, each item of a batch gets its result as it was when the callback returned it.
import { describe, expect, test } from "vitest";

import { ENGINE_NAMES } from "../../../server/config/settings.js";
import { CallbackMachine, type BatchResults, type Command } from "../../../server/mypaxos/callback.js";
import { Internal } from "../../../runtime/index.js";
import { NO_LIMITS } from "../../../service/internal.js";
import type { NodeCluster } from "../../../tools/sweep/nodes/index.js";
import { withNodes } from "../../harness/sim/node-story.js";
import { bytesOf, textOf } from "./virtual-group.js";

const GROUP = "group-1";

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
async function start(cluster: NodeCluster, id: number): Promise<void> {
  if (cluster.running.some((node) => node.id === id)) cluster.crash(id);
  await cluster.start(id, { stateMachines: { [GROUP]: new CallbackMachine(1, counter()) } });
}

const groupOf = (cluster: NodeCluster, id: number) => cluster.node(id).status().groups[GROUP]!;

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
    "are copies after a restart from a snapshot",
    story(async (cluster) => {
      await Promise.all(cluster.ids.map((id) => start(cluster, id)));
      await expectBatch(cluster, [1, 2]);
      await cluster.runtime.clock.sleep(1000);
      for (const node of cluster.running) await node.snapshot(GROUP);
      await cluster.runtime.clock.sleep(1000);
      for (const id of cluster.ids) await start(cluster, id);
      for (const id of cluster.ids) expect(groupOf(cluster, id).snapshotIndex).toBeGreaterThan(0);
      await expectBatch(cluster, [3, 4]);
    }),
  );
});

test("the replay of a log at version 5 gives each item the last item's result, as the release did that wrote it", () => {
  const machine = new CallbackMachine(1, counter());
  machine[Internal.onClusterVersion](5);
  const results = machine.apply([bytesOf("a"), bytesOf("b")], { index: 2, term: 1, rules: 1, limits: NO_LIMITS });
  expect(results).toMatchObject([[{ count: 2 }], [{ count: 2 }]]);
});
