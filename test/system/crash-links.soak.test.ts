import { setTimeout as sleep } from "node:timers/promises";

import type { Random } from "../../runtime/index.js";
import { crashTest, type Scene } from "../harness/process/crash-story.js";

const TIMEOUT_MS = 300;
/** Longer than the longest election timeout, so that a fault has time to take full effect. */
const FAULT_MS = 4 * TIMEOUT_MS;
const ENDURED_TRIES = 3;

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

/**
 * This fault must not depose the leader, which keeps its term. On a busy machine a stalled leader may lose it anyway,
 * so a retry is allowed. A bug that deposes the leader every time still fails.
 */
async function endured(
  { cluster, load, links }: Scene,
  disturb: (leader: number, followers: readonly number[]) => void,
): Promise<void> {
  for (let tries = ENDURED_TRIES; ; tries--) {
    const before = await cluster.leader();
    disturb(before.id, cluster.others(before.id));
    await sleep(FAULT_MS);
    await load.progress();
    links.heal();
    await sleep(FAULT_MS);
    await load.progress();
    const after = await cluster.leader();
    if (after.term === before.term) return;
    if (tries === 1)
      throw new Error(`a disturbed follower deposed the leader ${ENDURED_TRIES} times, to term ${after.term}`);
  }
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
    // An isolated follower disrupts nothing, even when it returns. Nor does a cut link between two followers.
    () => endured(scene, (leader, [follower]) => block(leader, follower as number)),
    () => endured(scene, (_leader, [follower]) => links.isolate(follower as number)),
    () => endured(scene, (_leader, [one, other]) => (block(one!, other!), block(other!, one!))),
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
  { limitMs: 150_000, settings: { timeout: TIMEOUT_MS, maxRaftState: 20_000 } },
  async (scene) => {
    for (const fault of shuffled(faultsOf(scene), scene.random)) await fault();
  },
);
