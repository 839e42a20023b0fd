// @module-tag slow

import { setTimeout as sleep } from "node:timers/promises";

import { beforeEach, expect } from "vitest";

import type { EngineName } from "../../server/config/settings.js";
import { transportLimits } from "../../transport/limits/limits.js";
import { needs } from "../harness/platform.js";
import { crashTest, MAX_RAFT_STATE, type Scene } from "../harness/process/crash-story.js";

beforeEach(() => needs("signals"));

const TIMEOUT_MS = 300;
/** Long enough for all other nodes to start an election. */
const SHORT_PAUSE_MS = 3 * TIMEOUT_MS;
/** Long enough for all other nodes to close their idle connections to the paused node. */
const LONG_PAUSE_MS = transportLimits.idleMs.defaultValue + 1000;
const KEY = "the leader's";
const READS = 5;
/**
 * The time that a read gets after the old leader resumes. As a follower it never replies, and its client knows no other
 * node.
 */
const READ_MS = 600;

/**
 * Pauses the leader until a successor has overwritten a key, while reads queue up in the old leader's socket. On
 * resuming, it may see either the reads or the new term first. With `isCutOff` it sees only the reads, and still
 * believes that it leads. It must never reply with the stale value.
 */
async function pauseLeader(scene: Scene, pauseMs: number, isCutOff: boolean): Promise<void> {
  const { cluster, load, random, links } = scene;
  const old = await cluster.leader();
  await using insider = cluster.connect([old.id]);
  await insider.ready();
  await using outsider = cluster.connect(cluster.others(old.id));
  const readers = Array.from({ length: READS }, () => load.newProcess());
  await load.get(insider, readers[0] as number, KEY, READ_MS);

  cluster.running(old.id).signal("SIGSTOP");
  if (isCutOff) links.isolate(old.id);
  cluster.leaderTaken(old.id);
  const pausedAt = performance.now();
  const { term } = await cluster.leader(old.term);
  await load.progress();
  // Only this test writes the key, so any other value is stale.
  const value = `of term ${term}`;
  expect(await load.put(outsider, load.newProcess(), KEY, value)).toBe(true);
  const reads = Promise.all(readers.map((process) => load.get(insider, process, KEY, pauseMs + READ_MS)));
  await sleep(Math.max(0, pauseMs + random.int(0, TIMEOUT_MS) - (performance.now() - pausedAt)));
  cluster.running(old.id).signal("SIGCONT");
  for (const found of await reads) expect([null, value]).toContain(found);
  links.heal();

  await cluster.until(old.id, `has learned of term ${term}`, (group) => group.term >= term);
  await load.progress();
}

/** Pauses all followers. The leader can commit nothing, and must not serve reads from its local state. */
async function pauseFollowers({ cluster, load }: Scene): Promise<void> {
  const { id } = await cluster.leader();
  const stopped = cluster.others(id);
  for (const each of stopped) cluster.running(each).signal("SIGSTOP");
  await cluster.until(id, "hears nobody and leads no longer", ({ role }) => role !== "leader");
  const { acknowledged } = load;
  await sleep(SHORT_PAUSE_MS);
  expect(load.acknowledged).toBe(acknowledged);
  for (const each of stopped) cluster.running(each).signal("SIGCONT");
  await load.progress();
}

interface Pause {
  readonly pauseMs: number;
  readonly isCutOff: boolean;
}

const SHORT: readonly Pause[] = [true, false].map((isCutOff) => ({ pauseMs: SHORT_PAUSE_MS, isCutOff }));
/** A long pause only adds reconnections, which do not depend on the engine, so one engine covers it. */
const PAUSES: Readonly<Record<EngineName, readonly Pause[]>> = {
  raft: [...SHORT, { pauseMs: LONG_PAUSE_MS, isCutOff: false }],
  paxos: SHORT,
};

crashTest(
  "a leader stopped with SIGSTOP steps down when it continues, and answers no read with old values",
  { limitMs: 150_000, settings: { electionTimeout: TIMEOUT_MS, maxRaftState: MAX_RAFT_STATE } },
  async (scene) => {
    for (const { pauseMs, isCutOff } of PAUSES[scene.engine]) await pauseLeader(scene, pauseMs, isCutOff);
    await pauseFollowers(scene);
  },
);
