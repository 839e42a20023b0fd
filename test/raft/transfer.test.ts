// @module-tag quick

import { describe, expect, test } from "vitest";

import { CoreCluster, serving } from "../harness/core/core-cluster.js";

function transfer(cluster: CoreCluster, target?: number): boolean {
  let started = false;
  cluster.act(0, (core) => (started = core.transfer(cluster.now, target)));
  return started;
}

/** Time goes on, and no TimeoutNow arrives. */
function untilGivenUp(cluster: CoreCluster): void {
  cluster.until(
    () => cluster.transfers.length > 0,
    () => {
      cluster.tick(0);
      cluster.drop({ type: "timeoutNow" });
      cluster.deliverAll();
    },
  );
}

describe("leadership transfer (dissertation §3.10)", () => {
  test("an up-to-date target campaigns immediately, bypasses stickiness and wins the next term", () => {
    const cluster = serving();
    expect(transfer(cluster, 2)).toBe(true);
    expect(cluster.mail.map(({ to, message }) => [to, message.type])).toEqual([[2, "timeoutNow"]]);
    const { now } = cluster;
    cluster.deliverAll();
    expect(cluster.now).toBe(now);
    expect(cluster.core(2).state).toMatchObject({ role: "leader", term: 2 });
    expect(cluster.core(0).state).toMatchObject({ role: "follower", leader: 2 });
    expect(cluster.transfers).toEqual([true]);
  });

  test("the target's own vote is durable before it asks for others", () => {
    const cluster = serving();
    transfer(cluster, 2);
    cluster.holdDisk(2);
    cluster.deliver();
    expect(cluster.mail.map(({ message }) => message.type)).toEqual(["timeoutNowReply"]);
    cluster.releaseDisk(2);
    cluster.deliverAll();
    expect(cluster.leader()).toBe(2);
  });

  test.each([4, 5])("of %i servers, the former leader lets a target win that needs a slow voter", (size) => {
    const cluster = serving({ preVote: false }, size);
    const slow = cluster.all.slice(2);
    const syncSlowly = (): void => {
      for (const n of slow) cluster.holdDisk(n);
      cluster.run(3000);
      for (const n of slow) cluster.releaseDisk(n);
      cluster.deliverAll();
    };
    cluster.propose(0, "x");
    syncSlowly();
    transfer(cluster, 1);
    cluster.deliver({ type: "timeoutNow" });
    cluster.carry(1, 0);
    expect(cluster.core(0).state.electionDeadline - cluster.now).toBeGreaterThan(6000);
    syncSlowly();
    expect(cluster.leader()).toBe(1);
    expect(cluster.count({ from: 0, type: "requestVote" })).toBe(0);
  });

  test("a slow voter that the target does not need leaves the former leader's timer as it is", () => {
    const cluster = serving({}, 4);
    cluster.holdDisk(3);
    cluster.propose(0, "x");
    cluster.run(3000);
    cluster.releaseDisk(3);
    cluster.deliverAll();
    transfer(cluster, 1);
    cluster.deliver({ type: "timeoutNow" });
    cluster.carry(1, 0);
    expect(cluster.core(0).state.role).toBe("follower");
    expect(cluster.core(0).state.electionDeadline - cluster.now).toBeLessThanOrEqual(1000);
  });

  test("without a target the follower with the longest log takes over", () => {
    const cluster = serving();
    cluster.propose(0, "x");
    cluster.deliverAll({ with: 2 });
    cluster.drop();
    transfer(cluster);
    cluster.deliverAll();
    expect(cluster.leader()).toBe(2);
  });

  test("without a target, a follower that does not reply is never picked", () => {
    const cluster = serving({ checkQuorum: false });
    cluster.isolate(1);
    cluster.isolate(2);
    cluster.run(1500);
    expect(cluster.core(0).state.role).toBe("leader");
    expect(transfer(cluster)).toBe(false);
  });

  test("a preferred successor that does not catch up is replaced, and writes go on meanwhile", () => {
    const cluster = serving();
    cluster.holdDisk(2);
    cluster.propose(0, "x");
    cluster.deliverAll();
    cluster.act(0, (core) => core.transfer(cluster.now, undefined, { preferred: [2] }));
    expect(cluster.core(0).state.transferTarget).toBe(2);
    expect(cluster.propose(0, "y")).toBe(3);
    cluster.run(900);
    expect(cluster.leader()).toBe(1);
  });

  test("a target with a slow disk gets the time for its vote, although its entries were resent during the sync", () => {
    const syncMs = 3000;
    const cluster = serving({ lossyNetwork: true });
    cluster.holdDisk(2);
    cluster.propose(0, "x");
    cluster.run(syncMs);
    cluster.releaseDisk(2);
    cluster.deliverAll();

    cluster.holdDisk(2);
    transfer(cluster, 2);
    cluster.run(syncMs);
    expect(cluster.transfers).not.toContain(false);
    cluster.releaseDisk(2);
    cluster.deliverAll();
    expect(cluster.core(2).state).toMatchObject({ role: "leader", term: 2 });
    expect(cluster.transfers).toEqual([true]);
  });

  test("a target that is behind catches up first", () => {
    const cluster = serving();
    cluster.propose(0, "x");
    cluster.propose(0, "y");
    const appends = cluster.take({ to: 2 });
    transfer(cluster, 2);
    expect(cluster.count({ type: "timeoutNow" })).toBe(0);
    cluster.arrive(appends[0]!);
    cluster.deliver({ from: 2 });
    expect(cluster.count({ type: "timeoutNow" })).toBe(0);
    cluster.arrive(appends[1]!);
    cluster.deliver({ from: 2 });
    expect(cluster.count({ type: "timeoutNow" })).toBe(1);
    cluster.deliverAll();
    expect(cluster.leader()).toBe(2);
    cluster.propose(2, "z");
    cluster.run(200);
    expect(cluster.committed(0)).toEqual(["first", "x", "y", "z"]);
  });

  test("a target that needs a snapshot gets it first", () => {
    const cluster = new CoreCluster(3, { config: { snapshotChunkBytes: 10 } });
    cluster.elect(0, [1]);
    for (let i = 0; i < 5; i++) cluster.propose(0, `x${i}`);
    cluster.deliverAll({ with: 1 });
    cluster.drop();
    cluster.compact(0, new Uint8Array(100));
    transfer(cluster, 2);
    cluster.run(400);
    expect(cluster.leader()).toBe(2);
    expect(cluster.appliedIndex(2)).toBe(5);
  });

  test("proposals are refused during a transfer, and accepted again if it fails", () => {
    const cluster = serving();
    transfer(cluster, 2);
    expect(cluster.propose(0, "x")).toBe(0);
    const startedAt = cluster.now;
    untilGivenUp(cluster);
    expect(cluster.now - startedAt).toBe(1000);
    expect(cluster.transfers).toEqual([false]);
    expect(cluster.core(0).state.role).toBe("leader");
    expect(cluster.propose(0, "x")).toBe(2);
    cluster.deliverAll();
    expect(cluster.commitIndex(0)).toBe(2);
  });

  test("a lost TimeoutNow is repeated at heartbeat pace", () => {
    const cluster = serving();
    transfer(cluster, 2);
    expect(cluster.lose({ type: "timeoutNow" })).toHaveLength(1);
    expect(cluster.count({ type: "timeoutNow" })).toBe(1);
    cluster.tick(0);
    expect(cluster.count({ type: "timeoutNow" })).toBe(2);
    cluster.deliverAll();
    expect(cluster.leader()).toBe(2);
  });

  test("a new transfer supersedes the current one", () => {
    const cluster = serving();
    transfer(cluster, 1);
    cluster.drop();
    transfer(cluster, 2);
    expect(cluster.transfers).toEqual([false]);
    cluster.deliverAll();
    expect(cluster.leader()).toBe(2);
    expect(cluster.transfers).toEqual([false, true]);
  });

  test("a TimeoutNow that arrives in a later term, or twice, does nothing", () => {
    const cluster = serving();
    transfer(cluster, 2);
    const [late] = cluster.take({ type: "timeoutNow" });
    cluster.stepDown(0);
    expect(cluster.transfers).toEqual([false]);
    cluster.elect(1);
    cluster.deliverAll();
    cluster.arrive(late!);
    expect(cluster.core(2).state).toMatchObject({ role: "follower", term: 2, leader: 1 });
    cluster.run(1000);
    expect(cluster.leader()).toBe(1);
    const again = serving();
    transfer(again, 2);
    const [twice] = again.take({ type: "timeoutNow" });
    again.arrive(twice!);
    again.deliverAll();
    again.arrive(twice!);
    again.deliverAll();
    expect(again.core(2).state).toMatchObject({ role: "leader", term: 2 });
  });

  test("reads asked for during a transfer are answered or lost, and never stale", () => {
    for (const leaseReads of [false, true]) {
      const cluster = serving({ leaseReads });
      transfer(cluster, 2);
      const answered = cluster.read(0);
      cluster.deliverAll({ type: "appendEntries" });
      cluster.deliver({ type: "appendEntriesReply" });
      expect(cluster.reads.get(answered)).toBe(1);
      const lost = cluster.read(0);
      cluster.deliver({ type: "timeoutNow" });
      cluster.deliver({ type: "requestVote" });
      expect(cluster.reads.get(lost)).toBe("lost");
    }
  });

  test("only a leader with followers can transfer, and only to a follower", () => {
    const cluster = serving();
    let started = true;
    cluster.act(1, (core) => (started = core.transfer(cluster.now, 2)));
    expect(started).toBe(false);
    expect(() => transfer(cluster, 7)).toThrow("server 7 is not a follower of server 0");
    expect(() => transfer(cluster, 0)).toThrow("server 0 is not a follower of server 0");
    const single = new CoreCluster(1);
    single.elect(0);
    expect(transfer(single)).toBe(false);
  });
});
