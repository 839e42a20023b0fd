// The lab tester's suite for MIT 6.824's lab 5B: moves of shards finish although a group or the controller fails.

import { moveShard } from "../../../shards/internal.js";
import type { Lab } from "../lab.js";
import { CONFIG_STORE } from "../shards/client.js";
import { KEYS, ShardCluster } from "../shards/cluster-2025.js";
import { check } from "../shards/config-checks.js";
import { shardOfKey } from "../shards/contract.js";
import { failController } from "../shards/controller-failure.js";
import { GENEROUS_MS, holdsWithin, SILENCE_MS, startTask } from "../shards/waiting.js";
import { Suite } from "../test.js";

export const suite5B = new Suite("5B");

/** Checks that a change waits while a group that it needs is down, and finishes within 2 s of the group's restart. */
async function checkWaitsFor(
  lab: Lab,
  cluster: ShardCluster,
  group: string,
  name: string,
  change: () => Promise<boolean>,
): Promise<void> {
  const { number } = await cluster.admin.query();
  cluster.groups.shutdown(group);
  const changing = startTask(lab, change);
  await lab.sleep(SILENCE_MS);
  check(!changing.isDone(), `${name} returned although group ${group} is down`, "keepsShards");
  const early = `${name} became the current configuration although group ${group} is down`;
  check((await cluster.makeController().query()).number === number, early, "keepsShards");
  cluster.groups.start(group);
  const began = lab.clock.now();
  const late = `${name} did not finish within 2 s after group ${group} was restarted`;
  check(await holdsWithin(lab, 2000, changing.isDone), late, "recovers");
  lab.remark(`${name} finished ${Math.round(lab.clock.now() - began)} ms after the restart (limit: 2000)`);
  check(await changing.result, `${name} returned without effect`);
  await cluster.checkNumber(number + 1);
}

suite5B.test("Join/leave while a shardgrp is down (5B)", async (lab) => {
  const cluster = await ShardCluster.start(lab);
  await cluster.putAll();
  await checkWaitsFor(lab, cluster, "1", "the join of group 2", () => cluster.join(cluster.createGroup()));
  await checkWaitsFor(lab, cluster, "2", "the leave of group 1", () => cluster.leave("1"));
  await cluster.getAll();
});

suite5B.test("recover controller (5B)", async (lab) => {
  const cluster = await ShardCluster.start(lab);
  await cluster.putAll();
  for (let i = 0; i < 5; i++) await failController(lab, cluster, false);
});

// This test is not in the course, whose controllers only ever die while they wait for one group. Here the first
// controller dies after one request, the second after two, and so on, until one finishes its change.
suite5B.test("controller dies after each request, directed (5B)", async (lab) => {
  const cluster = await ShardCluster.start(lab, { maxRaftState: 1 });
  const [key, neighbor] = KEYS.filter((each) => shardOfKey(each) === 0) as [string, string];
  for (const each of [key, neighbor]) await cluster.write(each);
  await cluster.joinNew(1);
  const { shards } = await cluster.admin.query();
  const others = ["1", "2"].map(
    (group) => KEYS.find((each) => shardOfKey(each) === shards.lastIndexOf(group)) as string,
  );
  const writer = cluster.makeClerk();
  for (let allowed = 1; ; allowed++) {
    const config = await cluster.admin.query();
    const doomed = cluster.makeController();
    let requests = 0;
    doomed.client.listeners.push(({ group, server }) => {
      // The search for a leader takes a varying number of requests, so requests to followers are not counted. Otherwise
      // the deaths could skip a step of the move.
      const isFutile = group !== CONFIG_STORE && !cluster.groups.cluster(group).node(server).raft.getState().isLeader;
      if (!isFutile && ++requests === allowed) doomed.client.kill();
    });
    const changing = startTask(lab, () =>
      doomed.changeConfigTo(moveShard(config, 0, config.shards[0] === "1" ? "2" : "1")),
    );
    check(await holdsWithin(lab, GENEROUS_MS, () => changing.isDone() || requests >= allowed), "the change hangs");
    if (changing.isDone()) {
      lab.remark(`the controller died after each of its first ${allowed - 1} requests`);
      return;
    }
    // Writes to other shards of both groups make every server take a snapshot of the half-moved shard.
    for (let i = 0; i < 3; i++) for (const other of others) await cluster.write(other);
    await lab.sleep(200);
    // The shard must survive a restart from those snapshots, and a write to it must not get lost.
    cluster.groups.shutdown("1", "2");
    cluster.groups.start("1", "2");
    const writing = lab.spawn(() => cluster.write(key, 20, writer));
    for (const group of ["1", "2"]) await cluster.groups.cluster(group).leader();
    await lab.sleep(300);
    const successor = await cluster.startController();
    await writing;
    await cluster.getAll();
    successor.client.kill();
  }
});
