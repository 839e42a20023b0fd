// @module-tag slow

import { describe, expect, test } from "vitest";

import { DEFAULT_ENGINE, ENGINE_NAMES, type EngineName } from "../../../../server/config/settings.js";
import { Exit } from "../../../../tools/cli/outside.js";
import type { Program } from "../../../../tools/launcher/index.js";
import { addresses } from "../../../harness/process/nodes.js";
import { Operator, STEP_MS } from "../../../harness/process/operator.js";
import { FEW_HEARTBEATS, ProcessCluster } from "../../../harness/process/process-cluster.js";
import { SteadyClient } from "../../../harness/process/steady-client.js";
import { byDepth } from "../../../harness/runner/depth.js";
import { testVariants } from "../../../harness/runner/variants.js";
import { until, within } from "../../../harness/waiting.js";

const MACHINES = 9;
/** With this log limit, new nodes catch up from a snapshot. */
const MAX_RAFT_STATE = byDepth(1200, 4000);
const LIMIT_MS = 300_000;

async function expectRemoved(node: Program): Promise<void> {
  expect(await within(STEP_MS, "a removed node exits", node.ended), node.errors).toBe(Exit.removed);
  expect(node.errors).toContain("removed from the cluster");
}

async function changeEveryMachine(cluster: ProcessCluster, client: SteadyClient): Promise<void> {
  const operator = new Operator(cluster, client);
  await client.start();

  await operator.prepare(2, 3, 4, 5);
  await operator.add(2);
  await operator.add(3);
  await operator.add(4, () => operator.crashLeader());
  await operator.add(5, () => operator.crash(5));

  // The only node that the client and the other nodes were told about goes first.
  const first = cluster.retire(1);
  await operator.prepare(6, 7);
  await operator.replace(1, 6, () => operator.crashLeader(1));

  // A dead machine is replaced while another one fails, and later returns.
  await cluster.kill(2);
  await operator.replace(2, 7, () => operator.crashLeader());
  const second = operator.launch(2);

  // A node gets a new disk, and keeps its id.
  await cluster.kill(3);
  cluster.wipe(3);
  await operator.prepare(3, 8, 9);
  await operator.replace(3, 3, () => operator.crashLeader());
  await Promise.all([first, second].map(expectRemoved));

  // All nodes that stay are killed at once, in the middle of a change.
  const fourth = cluster.retire(4);
  await operator.replace(4, 8, async () => {
    await cluster.kill(3, 5, 6, 7, 8);
    await operator.start(3, 5, 6, 7, 8);
  });
  await operator.settled();
  const fifth = cluster.retire(5);
  await operator.replace(5, 9);

  const third = cluster.retire(3);
  await operator.remove(3, () => operator.crashLeader(3));
  const { id: leader } = await until(STEP_MS, "a member leads", async () =>
    (await operator.settled()).members.find(({ leads }) => leads.length > 0),
  );
  const last = cluster.retire(leader);
  await operator.remove(leader);
  await Promise.all([third, fourth, fifth, last].map(expectRemoved));

  const { members, failuresTolerated } = await operator.settled();
  expect(members.map(({ id }) => id)).toEqual([6, 7, 8, 9].filter((id) => id !== leader));
  expect(failuresTolerated).toBe(1);
  await using other = cluster.connect(operator.voters);
  await client.finish(other);
}

/** The full story starts over twenty nodes for each engine. This one starts two. */
async function changeOneMachine(cluster: ProcessCluster, client: SteadyClient): Promise<void> {
  const operator = new Operator(cluster, client);
  await Promise.all([client.start(), operator.prepare(2)]);
  await operator.add(2);
  const first = cluster.retire(1);
  await operator.remove(1);
  await expectRemoved(first);
  await using other = cluster.connect(operator.voters);
  await client.finish(other);
}

async function withSteadyClient(engine: EngineName, change: typeof changeOneMachine): Promise<void> {
  const nodes = await addresses(MACHINES);
  const cluster = new ProcessCluster({
    links: { nodes, addressesFor: (id) => nodes.filter((node) => node.id === id) },
    settings: { ...FEW_HEARTBEATS, engine, maxRaftState: MAX_RAFT_STATE },
  });
  await cluster.start(1);
  await cluster.terminate(1);
  await cluster.start(1, "--join", "--nodes", cluster.listOf(1, 2));
  const client = new SteadyClient(cluster.addressOf(1));
  try {
    const story = change(cluster, client);
    await within(LIMIT_MS, "the whole story", Promise.race([story, cluster.broken, client.failed]));
    await cluster.stop();
  } catch (error) {
    if (error instanceof Error) error.message += `\nafter ${client.appended} appends; ${cluster.keep()}`;
    throw error;
  }
}

describe("a client with one address keeps its appends, watch and lock", { timeout: LIMIT_MS + STEP_MS }, () => {
  testVariants(ENGINE_NAMES)("while every machine is replaced (%s)", (engine) =>
    withSteadyClient(engine, changeEveryMachine),
  );

  test("while one machine is replaced", () => withSteadyClient(DEFAULT_ENGINE, changeOneMachine));
});
