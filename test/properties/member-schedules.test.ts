// @module-tag slow

import { expect, test } from "vitest";

import {
  EntryType,
  type Member,
  type MemberList,
  MembersBusyError,
  type ReplicaConfig,
} from "../../consensus/index.js";
import { InvalidArgumentError, SeededRandom } from "../../runtime/index.js";
import { beginChange, MemberCluster, PaxosMemberCluster } from "../harness/core/member-cluster.js";
import { Schedule, startOf } from "../harness/core/schedule.js";
import { type AnyCluster as Cluster, HALF_CHANGED } from "../harness/core/starts.js";
import { byDepth, cases, SEED } from "../harness/runner/depth.js";

type MakeCluster = (size: number, first: number, config: Partial<ReplicaConfig>, seed: number) => unknown;

const ENGINES: readonly (readonly [string, MakeCluster])[] = [
  ["Raft", (...args) => new MemberCluster(...args)],
  ["Paxos", (...args) => new PaxosMemberCluster(...args)],
];

const learner = (id: number): Member => ({ id, incarnation: "", address: `host${id}`, isVoter: false });

/** Adds server `id` as a learner if it is missing. Otherwise removes it, or swaps its role. */
function edited(members: readonly Member[], id: number, removes: boolean): readonly Member[] {
  if (!members.some((member) => member.id === id)) return [...members, learner(id)];
  if (removes) return members.filter((member) => member.id !== id);
  return members.map((member) => (member.id === id ? { ...member, isVoter: !member.isVoter } : member));
}

/** Returns a list that differs in one or two servers. It may be an unsafe step, which the leader must refuse. */
function randomList({ generation, members }: MemberList, size: number, random: SeededRandom): MemberList {
  const id = random.int(0, size - 1);
  let next = edited(members, id, random.int(0, 2) === 0);
  if (size > 1 && random.int(0, 2) === 0) next = edited(next, (id + 1) % size, random.int(0, 1) === 0);
  return { generation: Math.max(1, generation + random.int(-1, 1)), members: next };
}

/** Makes each proposal of a schedule also try a change, and tolerates the calls that a leader may refuse. */
function addChanges(cluster: Cluster, random: SeededRandom): { stop(): void } {
  const act = cluster.act.bind(cluster);
  const propose = cluster.propose.bind(cluster);
  cluster.act = (n, what, input) =>
    act(
      n,
      (core) => {
        try {
          what(core);
        } catch (error) {
          if (!(error instanceof MembersBusyError || error instanceof InvalidArgumentError)) throw error;
        }
      },
      input,
    );
  cluster.propose = (n, ...commands) => {
    const next = randomList(cluster.core(n).state.members.list, cluster.all.length, random);
    beginChange(cluster, n, next);
    return propose(n, ...commands);
  };
  return { stop: () => void (cluster.propose = propose) };
}

/** Ends all faults and brings the removed servers back as learners, so that all of them can converge. */
function addEverybody(cluster: Cluster): void {
  cluster.heal();
  for (const n of cluster.all) {
    if (!cluster.isUp(n)) cluster.restart(n);
    cluster.releaseDisk(n);
  }
  for (let round = 0; round < 40; round++) {
    cluster.run(500);
    const leader = cluster.leader();
    if (leader === null) continue;
    const { state } = cluster.core(leader);
    const { generation, members } = state.members.list;
    const missing = cluster.all.filter((id) => !members.some((member) => member.id === id));
    if (missing.length === 0 && !state.isChangingMembers() && state.commitIndex === state.log.lastIndex) return;
    const next = { generation: generation + 1, members: [...members, ...missing.map(learner)] };
    if (missing.length > 0) beginChange(cluster, leader, next);
    cluster.propose(leader, "nudge");
  }
  throw new Error("the members cannot be changed after 20 s without faults");
}

/**
 * Runs schedules with changes of members, and counts those in which the voters changed and those with a checked outage.
 */
function runWithChanges(make: MakeCluster, firstSeed: number, seeds: number) {
  let voterChanges = 0;
  let outages = 0;
  for (let seed = firstSeed; seed < firstSeed + seeds; seed++) {
    const random = new SeededRandom(seed).fork("members");
    try {
      const schedule = new Schedule(
        seed,
        (servers, { config, founders = random.int(1, servers) }) => make(servers, founders, config, seed) as Cluster,
        startOf(seed, [HALF_CHANGED]),
      );
      const { cluster } = schedule;
      const changes = addChanges(cluster, random);
      const first = String(cluster.core(0).state.members.ids);
      schedule.run();
      changes.stop();
      addEverybody(cluster);
      schedule.settle();
      if (String(cluster.core(0).state.members.ids) !== first) voterChanges++;
      outages += schedule.tally.outages;
    } catch (error) {
      (error as Error).message += ` (replay with TEST_SEED=${seed})`;
      throw error;
    }
  }
  return { seeds, voterChanges, outages };
}

test.each(ENGINES)(
  "%s: random schedules of faults with changes of members",
  (_, make) => {
    // The seeds are fixed, because a few others could miss the averages below by chance.
    const { seeds, voterChanges, outages } = runWithChanges(make, 1, cases(100));
    // The schedules must change the voters often, or they could find nothing.
    expect(voterChanges).toBeGreaterThan(seeds / 5);
    expect(outages).toBeGreaterThan(seeds / 5);
  },
  600_000,
);

test.each(ENGINES)(
  "%s: random schedules of new seeds with changes of members",
  { tags: "slow", timeout: 600_000 },
  (_, make) => {
    // By default, these seeds follow the fixed ones above.
    runWithChanges(make, SEED === 1 ? 101 : SEED, byDepth(30, 100));
  },
);

test.each(ENGINES)("%s: the half-done change of members is stored but not committed", (_, make) => {
  const cluster = make(HALF_CHANGED.servers, HALF_CHANGED.founders, {}, 1) as Cluster;
  HALF_CHANGED.reach(cluster, new SeededRandom(SEED));
  const { log } = cluster.core(0).state;
  expect(log.entryAt(log.lastIndex).type).toBe(EntryType.members);
  expect(log.lastIndex).toBe(cluster.oracle.maxCommitted + 1);
});
