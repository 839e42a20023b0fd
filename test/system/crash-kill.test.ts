// @module-tag slow

import { setTimeout as sleep } from "node:timers/promises";

import { expect } from "vitest";

import type { EngineName } from "../../server/config/settings.js";
import { crashTest, MAX_RAFT_STATE, type Scene } from "../harness/process/crash-story.js";
import { byDepth, cases } from "../harness/runner/depth.js";

// SIGKILL ends a process between any two instructions, but its writes stay in the page cache, so these tests would pass
// without a single sync. The tests in test/storage cover power loss, on a simulated disk that loses, tears and reorders
// unsynced writes.

type Kind = "leader" | "follower" | "all";

/** The number of rounds of each kind. A round of "all" kills three nodes. */
const SCHEDULES: Readonly<Record<EngineName, Readonly<Record<Kind, number>>>> = {
  raft: { leader: 4, follower: 3, all: 2 },
  paxos: { leader: 3, follower: 2, all: 2 },
};

/** A node restarts immediately, or after a delay of up to this long. */
const MAX_PAUSE_MS = 600;
/** A process is killed again within this time after its start, so that the kill may interrupt its recovery. */
const MAX_RECOVERY_MS = 300;
const AGAIN_PART = 0.2;

async function victimsOf(kind: Kind, { cluster, random }: Scene): Promise<readonly number[]> {
  const { id: leader } = await cluster.leader();
  if (kind === "all") return cluster.ids;
  return [kind === "leader" ? leader : (cluster.others(leader)[random.int(0, 1)] as number)];
}

/** Kills the victims while an operation is in flight. */
async function kill({ cluster, load }: Scene, victims: readonly number[]): Promise<void> {
  if (load.inFlight === 0) await load.begin();
  expect(load.inFlight).toBeGreaterThan(0);
  await cluster.kill(...victims);
}

async function killAndStart(scene: Scene, victims: readonly number[]): Promise<void> {
  const { cluster, random } = scene;
  await kill(scene, victims);
  const isAtOnce = random.next() < 0.5;
  for (const id of victims) {
    if (!isAtOnce) await sleep(random.int(0, MAX_PAUSE_MS));
    if (random.next() >= AGAIN_PART) continue;
    // The node may or may not finish starting before it is killed.
    const starting = Promise.allSettled([cluster.start(id)]);
    await sleep(random.int(0, MAX_RECOVERY_MS));
    await kill(scene, [id]);
    await starting;
  }
  await Promise.all(victims.map((id) => cluster.start(id)));
}

crashTest(
  "repeated SIGKILL of the leader, a follower, or all nodes loses no acknowledged write",
  { limitMs: 270_000, settings: { maxRaftState: MAX_RAFT_STATE } },
  async (scene) => {
    const { engine, load, random } = scene;
    const schedule = Object.entries(SCHEDULES[engine]) as [Kind, number][];
    const kinds = schedule.flatMap(([kind, count]) => Array<Kind>(cases(count)).fill(kind));
    while (kinds.length > 0) {
      const [kind] = kinds.splice(random.int(0, kinds.length - 1), 1) as [Kind];
      await load.progress(random.int(20, byDepth(80, 200)));
      await killAndStart(scene, await victimsOf(kind, scene));
    }
  },
);
