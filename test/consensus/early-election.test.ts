// @module-tag quick

// A hint that the leader's process has died starts an election early. A wrong hint must do no harm.

import { describe, expect, test } from "vitest";

import { Internal } from "../../runtime/index.js";
import { CoreCluster } from "../harness/core/core-cluster.js";
import { PaxosCluster } from "../harness/core/paxos-cluster.js";
import { SEED, seedsOf } from "../harness/runner/depth.js";

describe.each([
  ["Raft", CoreCluster],
  ["Paxos", PaxosCluster],
])("%s", (_engine, Cluster) => {
  /** Server 0 leads, and has just sent a heartbeat. */
  function start({ size = 3, seed = SEED, ...config } = {}) {
    const cluster = new Cluster(size, { seed, config }).begin();
    cluster.commit(0, "first");
    return cluster;
  }

  function hint(cluster, servers, { about = 0, since = cluster.now } = {}): void {
    for (const n of servers) cluster.act(n, (core) => core[Internal.suspectLeader](cluster.now, about, since));
  }

  const statesOf = (cluster) => cluster.all.filter((n) => cluster.isUp(n)).map((n) => cluster.core(n).state);
  const leadersOf = (cluster) => statesOf(cluster).flatMap((state) => (state.isLeader() ? state.me : []));

  test.each([3, 5])("%i servers replace a dead leader within 25 ms", (size) => {
    for (const seed of seedsOf(20)) {
      const cluster = start({ size, seed });
      cluster.crash(0);
      hint(cluster, cluster.all.slice(1));
      cluster.run(25);
      expect(leadersOf(cluster)).toHaveLength(1);
    }
  });

  test.each([100, 350])("a server asks again if the other's hint is %i ms late, and has a shorter log", (lateMs) => {
    const cluster = start();
    cluster.propose(0, "second");
    cluster.carry(0, 1);
    cluster.crash(0);
    cluster.mail = [];
    hint(cluster, [1]);
    cluster.run(lateMs);
    expect(leadersOf(cluster)).toEqual([]);
    hint(cluster, [2]);
    cluster.run(lateMs > 250 ? 50 : 25);
    expect(leadersOf(cluster)).toHaveLength(1);
    cluster.commit(leadersOf(cluster)[0], "third");
    expect(cluster.committed(2)).toContain("second");
  });

  test("a server that refuses a late candidate leaves it time to win with other votes", () => {
    const cluster = start({ size: 5 });
    cluster.propose(0, "second");
    cluster.carry(0, 1);
    cluster.crash(0);
    cluster.mail = [];
    hint(cluster, [1, 2]);
    cluster.run(350);
    hint(cluster, [3, 4]);
    cluster.tick(3);
    cluster.carry(3, 1);
    expect(cluster.core(1).deadline()).toBeGreaterThan(cluster.now + 10);
  });

  test("two servers that ask at the same moment do not split the vote", () => {
    const cluster = start();
    cluster.crash(0);
    hint(cluster, [1, 2]);
    cluster.tick(2);
    cluster.tick(1);
    cluster.deliverAll();
    expect(leadersOf(cluster)).toEqual([1]);
  });

  test("two of five servers do not both campaign, if the one with the lower id has the shorter log", () => {
    const cluster = start({ size: 5 });
    cluster.propose(0, "second");
    cluster.carry(0, 2);
    cluster.crash(0);
    cluster.mail = [];
    hint(cluster, [1, 2, 3, 4]);
    cluster.tick(1);
    cluster.tick(2);
    cluster.carry(1, 2);
    cluster.carry(2, 1);
    expect(statesOf(cluster).filter(({ role }) => role === "precandidate")).toHaveLength(1);
    cluster.deliverAll();
    expect(leadersOf(cluster)).toHaveLength(1);
  });

  test.each([3, 5])("a minority of %i servers cannot depose a working leader", (size) => {
    const cluster = start({ size });
    const { term } = cluster.core(0).state;
    const rejected = cluster.all.slice(1, (size + 1) / 2);
    for (const n of rejected) cluster.cut(0, n);
    hint(cluster, rejected);
    cluster.run(2000);
    expect(leadersOf(cluster)).toEqual([0]);
    expect(new Set(statesOf(cluster).map((state) => state.term))).toEqual(new Set([term]));
  });

  test("the leader's next message ends the suspicion, and the same hint is void afterwards", () => {
    const cluster = start();
    const since = cluster.now;
    hint(cluster, [1, 2]);
    cluster.now += 1;
    cluster.propose(0, "second");
    cluster.deliverAll();
    hint(cluster, [1, 2], { since });
    cluster.run(90);
    expect(leadersOf(cluster)).toEqual([0]);
  });

  test.each([
    ["about a follower", {}, 2],
    ["with lease reads", { leaseReads: true }, 0],
    ["without pre-vote", { preVote: false }, 0],
  ])("a hint %s changes nothing", (_name, config, about) => {
    const cluster = start(config);
    const deadline = cluster.core(1).deadline();
    hint(cluster, [1], { about });
    expect(cluster.core(1).deadline()).toBe(deadline);
    expect(cluster.core(1).state.leaderIsAlive()).toBe(true);
  });

  test("beside a server that gets no hint, the election timer fires when it would have", () => {
    const cluster = start();
    const { electionDeadline } = cluster.core(1).state;
    cluster.crash(0);
    hint(cluster, [1]);
    cluster.run(400);
    expect(leadersOf(cluster)).toEqual([]);
    expect(cluster.core(1).state.electionDeadline).toBe(electionDeadline);
    expect(cluster.core(1).state.earlyElection.dueAt).toBe(Infinity);
  });

  test("an election that the timer begins after the early pre-votes have failed has the reason timeout", () => {
    const cluster = start();
    const { state } = cluster.core(1);
    cluster.crash(0);
    cluster.cut(1, 2);
    hint(cluster, [1]);
    cluster.run(400);
    expect(state[Internal.electionReason]).toBe("leader_crashed");
    cluster.run(state.electionDeadline - cluster.now + 1);
    expect(state[Internal.electionReason]).toBe("timeout");
  });

  test("a candidate with a slow disk is not interrupted", () => {
    const cluster = start();
    cluster.crash(0);
    cluster.holdDisk(1);
    cluster.holdDisk(2);
    hint(cluster, [1, 2]);
    cluster.run(400);
    const [candidate, ...others] = statesOf(cluster).filter(({ role }) => role === "candidate");
    expect(others).toEqual([]);
    cluster.releaseDisk(1);
    cluster.releaseDisk(2);
    cluster.deliverAll();
    expect(leadersOf(cluster)).toEqual([candidate.me]);
  });
});
