// @module-tag slow

import assert from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";

import type { Random } from "../../runtime/index.js";
import { crashTest, MAX_RAFT_STATE, type Scene } from "../harness/process/crash-story.js";
import { until } from "../harness/waiting.js";

const TIMEOUT_MS = 300;
/** Longer than the longest election timeout, so that a fault has time to take full effect. */
const FAULT_MS = 4 * TIMEOUT_MS;
/** An election timeout that no stall of a busy machine reaches. */
const STEADY_TIMEOUT_MS = 4000;

/** The leader cannot work, so another node takes over. The old leader steps down even if it receives no message. */
async function deposed({ cluster, load, links }: Scene, cut: (leader: number) => void): Promise<void> {
  const { id, term } = await cluster.leader();
  cut(id);
  cluster.leaderTaken(id);
  await cluster.leader(term);
  await cluster.until(id, "no longer believes that it leads", ({ role, term: now }) => role !== "leader" || now > term);
  await load.progress();
  links.heal();
  await load.progress();
}

/** Leadership may change under this fault, but clients must keep making progress. */
async function worked(
  { cluster, load, links }: Scene,
  disturb: (leader: number, followers: readonly number[]) => void,
): Promise<void> {
  const { id } = await cluster.leader();
  disturb(id, cluster.others(id));
  await sleep(FAULT_MS);
  await load.progress();
  links.heal();
  await load.progress();
}

function faultsOf(scene: Scene): readonly (() => Promise<void>)[] {
  const { links, cluster, random } = scene;
  const block = (from: number, to: number): void => links.change(from, to, { isBlocked: true });
  return [
    () => deposed(scene, (leader) => links.isolate(leader)),
    () => deposed(scene, (leader) => links.refuse(leader)),
    // If the leader cannot send, the followers get no heartbeat. If it cannot receive, it gets no acknowledgement.
    () => deposed(scene, (leader) => cluster.others(leader).forEach((other) => block(leader, other))),
    () => deposed(scene, (leader) => cluster.others(leader).forEach((other) => block(other, leader))),
    () => worked(scene, () => links.changeAll({ delayMs: random.int(5, 30), jitterMs: random.int(0, 40) })),
    () => worked(scene, (leader, [follower]) => links.change(leader, follower!, { bytesPerSecond: 2000 })),
    () => worked(scene, (leader, [follower]) => links.change(follower!, leader, { bytesPerSecond: 500 })),
    async () => {
      for (let i = 0; i < 6; i++) {
        links.resetAll();
        await sleep(random.int(0, TIMEOUT_MS));
      }
      await scene.load.progress();
    },
  ];
}

function shuffled<T>(items: readonly T[], random: Random): T[] {
  const left = [...items];
  return items.map(() => left.splice(random.int(0, left.length - 1), 1)[0] as T);
}

crashTest(
  "links are cut in both directions and in one, delayed, slowed down and reset: service continues",
  { limitMs: 150_000, settings: { electionTimeout: TIMEOUT_MS, maxRaftState: MAX_RAFT_STATE } },
  async (scene) => {
    for (const fault of shuffled(faultsOf(scene), scene.random)) await fault();
  },
);

/** Waits until all nodes follow one leader. If two campaign at once, the first winner may lead only for a moment. */
function settledLeader(cluster: Scene["cluster"]) {
  return until(10 * STEADY_TIMEOUT_MS, "all nodes follow one leader", async () => {
    const leader = await cluster.leader();
    const groups = await Promise.all(cluster.runningIds.map((id) => cluster.statusOf(id)));
    return groups.every((group) => group?.leader === leader.id && group.term === leader.term) && leader;
  });
}

// A leader rightly steps down if it or its last follower stalls for an election timeout. So only the disturbed follower
// has a short timeout here: it soon calls for an election, and nothing else can explain a new term.
crashTest(
  "a follower that is cut off does not depose the leader, even when it returns",
  { settings: { electionTimeout: STEADY_TIMEOUT_MS, heartbeatInterval: TIMEOUT_MS / 5, maxRaftState: MAX_RAFT_STATE } },
  async ({ cluster, links, load }) => {
    const leader = await settledLeader(cluster);
    const [follower, other] = cluster.others(leader.id) as [number, number];
    await cluster.terminate(follower);
    await cluster.start(follower, "--election-timeout", String(TIMEOUT_MS));
    const catchUp = async (): Promise<void> => {
      const { commitIndex } = await cluster.until(leader.id, "replies", () => true);
      await cluster.until(follower, "catches up", (group) => group.commitIndex >= commitIndex);
    };
    const block = (from: number, to: number): void => links.change(from, to, { isBlocked: true });
    const faults = [
      () => block(leader.id, follower),
      () => links.isolate(follower),
      () => (block(follower, other), block(other, follower)),
    ];
    await catchUp();
    for (const fault of faults) {
      fault();
      await sleep(FAULT_MS);
      await load.progress();
      links.heal();
      await catchUp();
      await load.progress();
      await cluster.until(follower, "is still in the first term", ({ term }) => term === leader.term);
      assert.deepEqual(await cluster.leader(), leader);
    }
  },
);
