import { expect, test } from "vitest";

import {
  type Member,
  type MemberList,
  MembersBusyError,
  type Message,
  type ReplicaConfig,
  type ReplicaCore,
  type RequestMessage,
} from "../../consensus/index.js";
import { InvalidArgumentError, SeededRandom } from "../../runtime/index.js";
import type { EngineCluster } from "../harness/core/engine-cluster.js";
import { beginChange, MemberCluster, PaxosMemberCluster } from "../harness/core/member-cluster.js";
import { Schedule } from "../harness/core/schedule.js";
import type { SteppedState } from "../harness/core/stepped-engine.js";
import { cases, SEED } from "../harness/runner/depth.js";

type Cluster = EngineCluster<RequestMessage, Message, ReplicaCore<RequestMessage, Message, SteppedState>>;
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

test.each(ENGINES)(
  "%s: random schedules of faults with changes of members",
  (_, make) => {
    const seeds = Number(process.env["FUZZ_SEEDS"] ?? cases(100));
    let voterChanges = 0;
    for (let seed = SEED; seed < SEED + seeds; seed++) {
      const random = new SeededRandom(seed).fork("members");
      const schedule = new Schedule(
        seed,
        (servers, { config }) => make(servers, random.int(1, servers), config, seed) as Cluster,
      );
      const { cluster } = schedule;
      try {
        const changes = addChanges(cluster, random);
        const first = String(cluster.core(0).state.members.ids);
        schedule.run();
        changes.stop();
        addEverybody(cluster);
        schedule.settle();
        if (String(cluster.core(0).state.members.ids) !== first) voterChanges++;
      } catch (error) {
        (error as Error).message += ` (seed ${seed})`;
        throw error;
      }
    }
    // The schedules must change the voters often, or they could find nothing.
    expect(voterChanges).toBeGreaterThan(seeds / 5);
  },
  600_000,
);
