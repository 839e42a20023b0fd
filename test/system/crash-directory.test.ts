// @module-tag slow

import { rmSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";

import { expect } from "vitest";

import { crashTest, type Scene } from "../harness/process/crash-story.js";
import { byDepth } from "../harness/runner/depth.js";
import { within } from "../harness/waiting.js";

const TIMEOUT_MS = 300;
const END_MS = 60_000;

async function startLate({ cluster, load }: Scene): Promise<void> {
  await cluster.kill(3);
  await load.progress(byDepth(50, 200));
  expect(await cluster.statusOf(3)).toBeUndefined();
  const { id: leader } = await cluster.leader();
  const { commitIndex } = await cluster.until(leader, "tells its status", () => true);
  await cluster.start(3);
  await cluster.until(3, "has caught up", ({ appliedIndex }) => appliedIndex >= commitIndex);
  // Node 3 must count towards the majority, so kill one of the others.
  await cluster.kill(1);
  await load.progress();
  await cluster.start(1);
}

async function wipe({ cluster, load }: Scene): Promise<void> {
  const { id: leader, term } = await cluster.leader();
  const [wiped, other] = cluster.others(leader) as [number, number];
  await load.progress();
  // Two nodes suffice for progress, and a node that its peers have never met would count as new.
  await cluster.until(wiped, "has joined", ({ appliedIndex }) => appliedIndex > 0);
  await cluster.kill(wiped);
  rmSync(cluster.dataOf(wiped), { recursive: true });
  for (let attempt = 1; attempt <= 2; attempt++) {
    const refused = cluster.launch(wiped);
    expect(await within(END_MS, "the wiped node ends", refused.ended)).toBe(5);
    expect(refused.errors).toMatch(/"code":"DATA_LOST"/);
    expect(refused.errors).toMatch(/node \d knows this node with different data.*must not vote.*--replace-lost-data/);
  }
  // A vote from the wiped node could elect a node that has missed writes. Killing the leader leaves only one intact
  // node.
  await cluster.kill(leader);
  const forgetful = cluster.launch(wiped);
  await within(END_MS, "the wiped node ends", forgetful.ended);
  const { acknowledged } = load;
  await sleep(4 * TIMEOUT_MS);
  expect(load.acknowledged).toBe(acknowledged);
  await cluster.start(leader);
  await load.progress();

  await cluster.start(wiped, "--replace-lost-data");
  await cluster.until(
    wiped,
    "has a copy and votes again",
    ({ members, ...group }) =>
      group.term >= term &&
      members !== undefined &&
      members.generation > 0 &&
      members.members.every(({ isVoter }) => isVoter),
  );
  await cluster.kill(other);
  await load.progress();
  // The peers know the node by its new incarnation, so it restarts without the flag.
  await cluster.start(other);
  await cluster.kill(wiped);
  await cluster.start(wiped);
}

// server/simulated/node/group/failover.test.ts shows that the two do not wait for the third.
crashTest(
  "two nodes work while the third is down from the beginning, and it catches up when it starts",
  { settings: { electionTimeout: TIMEOUT_MS } },
  startLate,
);

crashTest(
  "a node with a wiped data directory is refused at every start, until the operator requests a copy",
  { settings: { electionTimeout: TIMEOUT_MS }, limitMs: 200_000 },
  wipe,
);
