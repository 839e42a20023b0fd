// @module-tag quick

import { describe, expect, test } from "vitest";

import type { RequestVoteReply } from "../../raft/core/index.js";
import { CoreCluster } from "../harness/core/core-cluster.js";
import { appendEntries, requestVote } from "../harness/core/core-messages.js";

const granted = (reply: unknown): boolean => (reply as RequestVoteReply).granted;
const term = (cluster: CoreCluster, n: number): number => cluster.core(n).state.term;

describe("pre-vote (dissertation §9.6)", () => {
  test("a partitioned server rejoins in its old term without disrupting the leader", () => {
    const cluster = new CoreCluster(3);
    cluster.elect(0);
    cluster.isolate(2);
    cluster.run(60_000);
    expect(cluster.core(2).state.role).not.toBe("leader");
    expect(term(cluster, 2)).toBe(1);
    cluster.heal();
    cluster.run(5000);
    expect(cluster.all.map((n) => term(cluster, n))).toEqual([1, 1, 1]);
    expect(cluster.leader()).toBe(0);
    expect(cluster.core(2).state.leader).toBe(0);
  });

  test("a partitioned server backs off its requests between two elections", () => {
    const cluster = new CoreCluster(3);
    cluster.elect(0);
    cluster.isolate(2);
    cluster.sent.length = 0;
    cluster.run(60_000);
    // An election timeout takes a second at most: some 60 to 120 of them, and each asks two others.
    const asked = cluster.count({ from: 2, type: "requestVote" });
    expect(asked).toBeGreaterThan(100);
    expect(asked).toBeLessThan(800);
  });

  test("without pre-vote, a partitioned server's term grows and its return deposes the leader", () => {
    const cluster = new CoreCluster(3, { config: { preVote: false } });
    cluster.elect(0);
    cluster.isolate(2);
    cluster.run(60_000);
    expect(term(cluster, 2)).toBeGreaterThan(50);
    cluster.heal();
    cluster.run(5000);
    expect(term(cluster, 0)).toBeGreaterThan(50);
    expect(cluster.leader()).not.toBeNull();
  });

  test("a pre-vote changes no term, vote, disk or timer on either side", () => {
    const cluster = new CoreCluster(3);
    const writes = (n: number): number => cluster.core(n).state.lastWrite;
    const deadline = cluster.core(1).deadline();
    cluster.tick(0);
    expect(cluster.core(0).state).toMatchObject({ role: "precandidate", term: 0, votedFor: null });
    cluster.deliver({ to: 1 });
    expect(cluster.take({ from: 1 }).map(({ message }) => granted(message))).toEqual([true]);
    expect(cluster.core(1).state).toMatchObject({ role: "follower", term: 0, votedFor: null });
    expect(cluster.core(1).deadline()).toBe(deadline);
    expect([writes(0), writes(1)]).toEqual([0, 0]);
    // It promises nothing: another may have the same answer.
    expect(granted(cluster.ask(1, requestVote({ candidate: 2, preVote: true })))).toBe(true);
  });

  test("a leader whose follower went on to a later term gets that term back, and the group goes on", () => {
    const cluster = new CoreCluster(3, { disks: [{}, {}, { term: 7 }] });
    cluster.elect(0, [0, 1]);
    expect(term(cluster, 0)).toBe(1);
    cluster.run(5000);
    expect(cluster.leader()).not.toBeNull();
    expect(cluster.all.map((n) => term(cluster, n))).toEqual([8, 8, 8]);
  });

  test("a pre-candidate that learns of a leader follows it", () => {
    const cluster = new CoreCluster(3);
    cluster.tick(0);
    cluster.ask(0, appendEntries({ term: 1 }));
    expect(cluster.core(0).state).toMatchObject({ role: "follower", leader: 1, term: 1 });
    cluster.deliverAll();
    expect(cluster.core(0).state).toMatchObject({ role: "follower", term: 1 });
  });
});

describe("leader stickiness (§4.2.3)", () => {
  test("a follower with a live leader refuses votes and pre-votes, and keeps its term", () => {
    const cluster = new CoreCluster(3);
    cluster.elect(0);
    for (const preVote of [true, false]) {
      for (const n of [0, 1]) {
        const reply = cluster.ask(n, requestVote({ term: 9, candidate: 2, preVote, lastLogIndex: 9, lastLogTerm: 8 }));
        expect(reply).toMatchObject({ granted: false, term: 1 });
        expect(term(cluster, n)).toBe(1);
      }
    }
    expect(cluster.leader()).toBe(0);
  });

  test("stickiness lasts exactly the minimum election timeout", () => {
    const cluster = new CoreCluster(3);
    cluster.elect(0);
    const heardAt = cluster.core(1).state.lastLeaderContact;
    cluster.now = heardAt + 499;
    expect(granted(cluster.ask(1, requestVote({ term: 2, candidate: 2 })))).toBe(false);
    cluster.now = heardAt + 500;
    expect(granted(cluster.ask(1, requestVote({ term: 2, candidate: 2 })))).toBe(true);
  });

  test("a transfer target is not refused", () => {
    const cluster = new CoreCluster(3);
    cluster.elect(0);
    expect(granted(cluster.ask(1, requestVote({ term: 2, candidate: 2, transfer: true })))).toBe(true);
  });

  test("a leader that stepped down grants votes immediately", () => {
    const cluster = new CoreCluster(3);
    cluster.elect(0);
    cluster.stepDown(0);
    expect(granted(cluster.ask(0, requestVote({ term: 2, candidate: 2 })))).toBe(true);
  });
});

describe("check-quorum (dissertation §6.2)", () => {
  test("a leader that is cut off steps down within an election timeout and a heartbeat", () => {
    const cluster = new CoreCluster(5);
    cluster.elect(0);
    cluster.run(1000);
    const cutAt = cluster.now;
    cluster.isolate(0);
    cluster.until(
      () => !cluster.core(0).state.isLeader(),
      () => cluster.run(10),
    );
    expect(cluster.now - cutAt).toBeLessThanOrEqual(1110);
    expect(cluster.core(0).state.term).toBe(1);
    cluster.run(3000);
    expect(cluster.leader()).not.toBeNull();
  });

  test("contact with a minority is not enough, with a majority it is", () => {
    const cluster = new CoreCluster(5);
    cluster.elect(0);
    for (const n of [3, 4]) cluster.crash(n);
    cluster.run(5000);
    expect(cluster.core(0).state.role).toBe("leader");
    cluster.crash(2);
    cluster.run(1200);
    expect(cluster.core(0).state.role).not.toBe("leader");
  });

  test("a leader that can receive but not send is replaced", () => {
    const cluster = new CoreCluster(3);
    cluster.elect(0);
    for (const n of [1, 2]) cluster.cut(0, n);
    cluster.run(5000);
    const next = cluster.leader()!;
    expect(next).not.toBe(0);
    expect(cluster.core(0).state).toMatchObject({ role: "follower", leader: next });
  });

  test("without check-quorum, a partitioned leader keeps leading its term", () => {
    const cluster = new CoreCluster(3, { config: { checkQuorum: false } });
    cluster.elect(0);
    cluster.isolate(0);
    cluster.run(10_000);
    expect(cluster.core(0).state).toMatchObject({ role: "leader", term: 1 });
    expect(cluster.leader()).not.toBe(0);
  });
});
