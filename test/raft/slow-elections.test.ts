// @module-tag quick

// Without pre-vote, other candidates must not keep a server with a slow disk from leading.

import { describe, expect, test } from "vitest";

import { CoreCluster } from "../harness/core/core-cluster.js";
import { appendEntries, requestVote, terms } from "../harness/core/core-messages.js";
import { SEED } from "../harness/runner/depth.js";

const config = { preVote: false, heartbeatMs: 50, electionTimeoutMinMs: 300, electionTimeoutMaxMs: 450 };

/** Returns three servers, of which only server 0 has an entry. */
const makeCluster = (term = 1): CoreCluster =>
  new CoreCluster(3, { config, seed: SEED, disks: [{ log: terms("1"), term }] });

/** Lets server 0 refuse a candidate of the next term, and holds the sync of that term. */
function refuseCandidate(cluster: CoreCluster): void {
  cluster.holdDisk(0);
  cluster.ask(0, requestVote({ term: cluster.core(0).state.term + 1 }));
}

function drawTimeout(cluster: CoreCluster): number {
  const { state } = cluster.core(0);
  state.resetElectionTimer();
  return state.electionDeadline - state.now;
}

describe("a server that slowly syncs the term of a refused candidate", () => {
  test("keeps its election timer running", () => {
    const cluster = makeCluster();
    const deadline = cluster.core(0).deadline();
    refuseCandidate(cluster);
    cluster.now += 200;
    cluster.releaseDisk(0);
    expect(cluster.core(0).deadline()).toBe(deadline);
  });

  test("campaigns right after the sync if its timer has fired meanwhile", () => {
    const cluster = makeCluster();
    const { state } = cluster.core(0);
    refuseCandidate(cluster);
    cluster.tick(0);
    expect(state.role).toBe("follower");
    const syncedAt = cluster.now;
    cluster.releaseDisk(0);
    cluster.tick(0);
    expect(state.role).toBe("candidate");
    expect(cluster.now).toBeLessThanOrEqual(syncedAt + config.heartbeatMs);
  });

  test("does not spread its timeouts as it would after split votes", () => {
    const syncMs = 3000;
    const cluster = makeCluster();
    for (let i = 0; i < 10; i++) {
      refuseCandidate(cluster);
      cluster.now += syncMs;
      cluster.releaseDisk(0);
    }
    const timeouts = Array.from({ length: 100 }, () => drawTimeout(cluster));
    expect(Math.max(...timeouts)).toBeLessThan(config.electionTimeoutMaxMs + 2 * syncMs);
  });
});

test("a server backs off once it has overtaken three leaders in a row, until it follows one", () => {
  const cluster = makeCluster(10);
  const backsOffAfter = (term: number): boolean => {
    cluster.ask(0, appendEntries({ term, leader: 1 }));
    return drawTimeout(cluster) > config.electionTimeoutMaxMs;
  };
  expect([2, 3, 3, 4, 10].map(backsOffAfter)).toEqual([false, false, false, true, false]);
});

test("a leader does not step down while the only other voter syncs its vote for a transfer", () => {
  const cluster = new CoreCluster(2, { config: { ...config, checkQuorum: true }, seed: SEED }).begin();
  // A slow write tells the leader how much time its successor needs.
  cluster.holdDisk(1);
  cluster.propose(0, "x");
  cluster.run(3000);
  cluster.releaseDisk(1);
  cluster.deliverAll();

  cluster.holdDisk(1);
  cluster.act(0, (core) => core.transfer(cluster.now, 1));
  cluster.run(2000);
  expect(cluster.core(0).state).toMatchObject({ role: "leader", term: 1 });
  cluster.releaseDisk(1);
  cluster.deliverAll();
  expect(cluster.core(1).state).toMatchObject({ role: "leader", term: 2 });
});
