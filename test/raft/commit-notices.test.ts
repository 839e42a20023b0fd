// @module-tag slow

import { describe, expect, test } from "vitest";

import { QueryKind } from "../../kvraft/internal.js";
import { serving, type CoreCluster } from "../harness/core/core-cluster.js";
import { MemberCluster } from "../harness/core/member-cluster.js";
import { PaxosCluster } from "../harness/core/paxos-cluster.js";
import { ChangingCluster } from "../harness/core/paxos-members.js";
import { etcdStory } from "../harness/sim/etcd-story.js";

type Cluster = CoreCluster | PaxosCluster;

const config = { followerBatchMs: 20, heartbeatMs: 5000, electionTimeoutMinMs: 20_000, electionTimeoutMaxMs: 40_000 };

function announce(cluster: Cluster): void {
  cluster.act(0, (core) => core.announceCommits(cluster.now, 1000));
  cluster.deliverAll();
}

/** Proposes one entry, and lets `ms` pass. */
function write(cluster: Cluster, ms = 0): void {
  cluster.propose(0, "x");
  cluster.run(ms);
}

/** Proposes an entry while another one is uncommitted. */
function overlap(cluster: Cluster): void {
  cluster.propose(0, "earlier");
  write(cluster);
}

/** Returns the servers that do not know the leader's commit index. */
const behind = (cluster: Cluster): number[] =>
  cluster.all.filter((n) => cluster.commitIndex(n) < cluster.commitIndex(0));

function requestsOf(cluster: Cluster, act: () => void): number {
  const before = cluster.count({ from: 0 });
  act();
  return cluster.count({ from: 0 }) - before;
}

function raftWithLearner(): Cluster {
  return MemberCluster.after(4, 3, "0 1 2 (3)");
}

function paxosWithLearner(): Cluster {
  const cluster = new ChangingCluster(4, { founders: 3 }).begin();
  cluster.change(0, [0, 1, 2], [3]);
  cluster.run(500);
  return cluster;
}

describe.each([
  ["Raft", (): Cluster => serving(config, 5), raftWithLearner],
  ["Paxos", (): Cluster => PaxosCluster.led(5, { config }), paxosWithLearner],
])("commit notices in %s", (_, make, makeWithLearner) => {
  test("followers that are behind are told at once, and only once", () => {
    const cluster = make();
    for (let i = 0; i < 3; i++) write(cluster);
    expect(behind(cluster)).toEqual([1, 2, 3, 4]);
    announce(cluster);
    expect(behind(cluster)).toEqual([]);
    expect(requestsOf(cluster, () => announce(cluster))).toBe(0);
  });

  test("an idle leader follows a commit with one message to each follower", () => {
    const cluster = make();
    announce(cluster);
    for (let i = 0; i < 5; i++) {
      expect(requestsOf(cluster, () => write(cluster))).toBe(8);
      expect(behind(cluster)).toEqual([]);
      expect(requestsOf(cluster, () => cluster.run(30))).toBe(0);
    }
  });

  test("a lone caller's commits are announced at once, however fast it writes, also after one overlap", () => {
    const cluster = make();
    announce(cluster);
    overlap(cluster);
    for (let i = 0; i < 100; i++) {
      write(cluster, 0.5);
      expect(behind(cluster)).toEqual([]);
    }
  });

  test("a busy leader lets its appends carry the commit index, and announces the last commit after 2 ms", () => {
    const cluster = make();
    announce(cluster);
    overlap(cluster);
    // The leader stays busy between the overlaps.
    for (let round = 0; round < 10; round++) {
      overlap(cluster);
      for (let i = 0; i < 10; i++) expect(requestsOf(cluster, () => write(cluster, 0.5))).toBe(4);
    }
    expect(requestsOf(cluster, () => cluster.run(4))).toBe(4);
    expect(behind(cluster)).toEqual([]);
    write(cluster, 2);
    expect(behind(cluster)).toEqual([]);
  });

  test("a slow follower is told when it acknowledges, and gets no notices until then", () => {
    const cluster = make();
    announce(cluster);
    cluster.holdDisk(4);
    const before = cluster.count({ to: 4 });
    for (let i = 0; i < 5; i++) write(cluster, 30);
    expect(cluster.count({ to: 4 }) - before).toBe(5);
    cluster.releaseDisk(4);
    cluster.deliverAll();
    expect(behind(cluster)).toEqual([]);
  });

  test("a learner is told too", () => {
    const cluster = makeWithLearner();
    announce(cluster);
    write(cluster);
    expect(behind(cluster)).toEqual([]);
  });

  test("when the time is over, the leader sends as few messages as if there had been no notices", () => {
    const cluster = make();
    const plain = make();
    announce(cluster);
    const [requests, plainRequests] = [cluster, plain].map((each) => {
      each.run(999);
      for (let i = 0; i < 2; i++) write(each);
      each.run(100);
      return requestsOf(each, () => [0, 0, 0, 30].forEach((ms) => write(each, ms)));
    });
    expect(requests).toBe(plainRequests);
  });
});

test("a Paxos acceptor that was skipped is told to fetch the chosen values", () => {
  const cluster = PaxosCluster.led(3, { config: { ...config, maxInflightMessages: 1 } });
  announce(cluster);
  cluster.holdDisk(2);
  for (let i = 0; i < 3; i++) write(cluster, 30);
  cluster.holdDisk(1);
  cluster.propose(0, "pending");
  cluster.releaseDisk(2, 1);
  cluster.deliverAll();
  expect([cluster.commitIndex(0), cluster.commitIndex(2)]).toEqual([3, 3]);
});

test(
  "after a ReadIndex query, every replica of the store applies a write within milliseconds of the reply",
  etcdStory(async ({ clerk, cluster, replica, runtime }) => {
    const client = clerk();
    await client.put("k", "first");
    await replica(0).query([QueryKind.readIndex]);
    for (let revision = 2; revision < 12; revision++) {
      await client.put("k", "next");
      await runtime.clock.sleep(10);
      expect([0, 1, 2].map((i) => cluster.node(i).store.revision)).toEqual([revision, revision, revision]);
    }
  }),
);
