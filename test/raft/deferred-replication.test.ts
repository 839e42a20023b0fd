import { describe, expect, test } from "vitest";

import { CoreCluster, serving } from "../harness/core/core-cluster.js";
import { PaxosCluster } from "../harness/core/paxos-cluster.js";

const followerBatchMs = 20;

/** Proposes one entry and lets no time pass. Returns whether it is committed then. */
function commits(cluster: CoreCluster | PaxosCluster): boolean {
  const index = cluster.propose(0, "x");
  cluster.deliverAll();
  return cluster.commitIndex(0) === index;
}

describe("deferred replication", () => {
  test.each([2, 3, 4, 5, 7])(
    "with %i servers a bare majority replicates immediately, and the others get one batch",
    (size) => {
      const cluster = serving({ followerBatchMs }, size);
      for (let i = 0; i < 10; i++) expect(commits(cluster)).toBe(true);
      cluster.run(followerBatchMs);
      const followers = cluster.all.slice(1);
      expect(followers.map((to) => cluster.count({ to }))).toEqual(followers.map((n) => (n <= size / 2 ? 10 : 1)));
      for (const n of followers) expect(cluster.logTerms(n)).toEqual(cluster.logTerms(0));
    },
  );

  test.each([
    ["the working follower dies", (cluster: CoreCluster) => cluster.crash(1)],
    ["its disk stalls", (cluster: CoreCluster) => cluster.holdDisk(1)],
    ["the leader's disk stalls", (cluster: CoreCluster) => cluster.holdDisk(0)],
  ])("when %s, only one write waits for the batch interval", (_, stall) => {
    const cluster = serving({ followerBatchMs });
    stall(cluster);
    expect(commits(cluster)).toBe(false);
    cluster.run(followerBatchMs);
    expect(cluster.commitIndex(0)).toBe(2);
    for (let i = 0; i < 10; i++) {
      expect(commits(cluster)).toBe(true);
      cluster.run(55);
    }
  });

  test.each([
    ["Raft", () => serving({ followerBatchMs })],
    ["Paxos", () => PaxosCluster.led(3, { config: { followerBatchMs } })],
  ])("%s: reads contact one follower, and switch to the other when it dies", (_, make) => {
    const cluster = make();
    const read = (ms = 0): unknown => {
      const number = cluster.read(0);
      cluster.run(ms);
      return cluster.reads.get(number);
    };
    commits(cluster);
    const index = cluster.commitIndex(0);
    cluster.sent.length = 0;
    expect([read(), read(), cluster.count({ to: 2 })]).toEqual([index, index, 0]);
    cluster.run(followerBatchMs);
    read();
    cluster.crash(1);
    expect([read(followerBatchMs), read(), read()]).toEqual([index, index, index]);
  });

  test("after a quiet moment all followers get the next entry at once", () => {
    const cluster = serving({ followerBatchMs });
    cluster.run(followerBatchMs);
    cluster.crash(1);
    expect(commits(cluster)).toBe(true);
  });

  test("distant followers are never deferred", () => {
    const cluster = new CoreCluster(3, { config: { followerBatchMs } }).begin();
    for (let i = 0; i < 3; i++) {
      cluster.propose(0, "x");
      expect(cluster.mail.map(({ to }) => to)).toEqual([1, 2]);
      cluster.now += 10;
      cluster.deliverAll();
    }
  });

  test("a leadership transfer to a deferred follower is immediate", () => {
    const cluster = serving({ followerBatchMs });
    commits(cluster);
    cluster.act(0, (core) => core.transfer(cluster.now, 2));
    cluster.deliverAll();
    expect(cluster.leader()).toBe(2);
  });

  test("a follower that reads did not need still gets entries at once", () => {
    const cluster = serving({ followerBatchMs });
    cluster.run(followerBatchMs);
    cluster.read(0);
    cluster.deliverAll();
    cluster.holdDisk(1);
    expect(commits(cluster)).toBe(true);
  });

  test("deferral never forces a snapshot", () => {
    const cluster = serving({ followerBatchMs });
    commits(cluster);
    cluster.compact(0);
    cluster.run(followerBatchMs);
    expect([cluster.restores, cluster.core(2).state.log.lastIndex]).toEqual([0, 2]);
  });

  test("when the leader dies, the first timeout starts the election, even on a deferred follower", () => {
    const cluster = serving({ followerBatchMs });
    commits(cluster);
    cluster.crash(0);
    cluster.core(1).state.electionDeadline = cluster.now + 1000;
    cluster.core(2).state.electionDeadline = cluster.now + 550;
    cluster.run(550 + followerBatchMs);
    expect(cluster.leader()).toBe(1);
  });
});
