// The starting states of random schedules: states that take many rare steps to reach, and in which a mistake does harm
// soon. Each is reached by running the cores, so that it exists for every engine and the oracle knows what is committed
// in it.

import type { Message, ReplicaCore, RequestMessage } from "../../../consensus/core/index.js";
import type { SeededRandom } from "../../../runtime/index.js";
import type { EngineStory } from "./engine-story.js";
import { beginChange, listOf } from "./member-cluster.js";
import type { SteppedState } from "./stepped-engine.js";

export type AnyCluster = EngineStory<RequestMessage, Message, ReplicaCore<RequestMessage, Message, SteppedState>>;

export interface Start {
  readonly name: string;
  readonly servers: number;
  /** The number of bootstrapped members. Default: all servers. */
  readonly founders?: number;
  /** Brings a new cluster into the state. */
  reach(cluster: AnyCluster, random: SeededRandom): void;
}

/** Server 0 has the leader's log of the paper's Figure 7, and servers 1 to 6 have those of followers (a) to (f). */
export const FIGURE_7: Start = {
  name: "Figure 7",
  servers: 7,
  reach(cluster) {
    lead(cluster, 0, "123456", ["123456", "123456", "123456"]);
    lead(cluster, 6, "012345", ["", "", ""]);
    lead(cluster, 6, "012345", ["", "", "", "", ""]);
    lead(cluster, 5, "01234", ["01234", "0134", "", ""]);
    lead(cluster, 0, "1234", ["134", "134"]);
    lead(cluster, 3, "0124", ["014", "014", "04", ""]);
    lead(cluster, 4, "01256", ["", ""]);
  },
};

/** The paper's Figure 8 as (c) begins: server 0 leads again, and has yet to replicate its entry of an earlier term. */
export const FIGURE_8: Start = {
  name: "Figure 8",
  servers: 5,
  reach(cluster) {
    lead(cluster, 0, "1234", ["1234"]);
    lead(cluster, 0, "1234", ["1"]);
    lead(cluster, 4, "23", [""]);
    elect(cluster, 0, "123");
  },
};

/** Server 2 has uncommitted entries of an old term, and the others have compacted the entries that replace them. */
export const BEHIND_SNAPSHOT: Start = {
  name: "a follower behind a snapshot",
  servers: 3,
  reach(cluster, random) {
    // The stale entries end before the snapshot in some runs, and after it in others.
    lead(cluster, 2, "01", ["01", ...Array<string>(random.int(0, 6)).fill("")]);
    lead(cluster, 0, "1", ["1", "1", "1", "1"]);
    cluster.tick(0);
    cluster.carry(0, 1);
    for (const n of [0, 1]) cluster.compact(n);
    // A running server may retain compacted entries for a lagging one.
    cluster.crashAll();
    cluster.restartAll();
  },
};

/**
 * The leader has begun to promote a learner or to remove a voter, and at most one other server has stored the change.
 */
export const HALF_CHANGED: Start = {
  name: "a half-done change of members",
  servers: 5,
  founders: 4,
  reach(cluster, random) {
    lead(cluster, 0, "123", ["123", "123"]);
    beginChange(cluster, 0, listOf("0 1 2 3 (4)"));
    cluster.run(2000);
    const leader = cluster.leader();
    if (leader !== 0) throw new Error(`server ${leader} has taken over without a fault`);
    beginChange(cluster, 0, listOf(random.int(0, 1) === 0 ? "0 1 2 3 4" : "0 1 2 (4)"));
    cluster.carry(0, random.int(0, 4));
    cluster.drop();
    if (random.int(0, 1) === 0) cluster.restart(0);
  },
};

/**
 * Elects `leader`, which then appends one entry for each element of `copies` and sends it to the servers named there.
 * A string names servers by one digit each. A no-op of the new leader counts as the first entry.
 */
function lead(cluster: AnyCluster, leader: number, voters: string, copies: readonly string[]): void {
  const before = cluster.core(leader).state.log.lastIndex;
  elect(cluster, leader, voters);
  const { state } = cluster.core(leader);
  for (const [i, followers] of copies.entries()) {
    if (i > 0 || state.log.lastIndex === before) cluster.propose(leader, `${i} of term ${state.term}`);
    cluster.carry(leader, ...serversOf(followers));
    // The leader may defer the entry for followers that its quorum does not need.
    cluster.now += cluster.config.followerBatchMs;
    if (cluster.core(leader).deadline() <= cluster.now) cluster.tick(leader);
    cluster.carry(leader, ...serversOf(followers));
  }
}

/** Restarts all servers and elects `n`. Unlike `cluster.elect`, it delivers nothing that `n` sends as the leader. */
function elect(cluster: AnyCluster, n: number, voters: string): void {
  cluster.crashAll();
  cluster.restartAll();
  const among = [n, ...serversOf(voters)];
  const step = (): void => {
    const at = cluster.mail.findIndex(({ from, to }) => among.includes(from) && among.includes(to));
    if (at >= 0) return cluster.arriveLate(cluster.mail.splice(at, 1));
    cluster.silence();
    cluster.tick(n);
  };
  cluster.until(() => cluster.core(n).state.isLeader(), step);
}

function serversOf(digits: string): number[] {
  return Array.from(digits, Number);
}
