// @module-tag quick
// When a leader on a lossy network resends entries. The test plays the network between the leader and one follower.

import { describe, expect, test } from "vitest";

import { serving } from "../harness/core/core-cluster.js";
import { PaxosCluster } from "../harness/core/paxos-cluster.js";

const LARGE = "x".repeat(16_000);
const hasEntries = ({ message }) => message.entries?.length > 0;

/**
 * Lets heartbeats pass for `ms`, and keeps all entries from arriving. Returns the times of the copies, and the packets
 * that it has kept.
 */
function delayEntries(cluster, ms, { isSilent = false } = {}) {
  const beganAt = cluster.now;
  const kept = cluster.take({ to: 1 });
  const copiesAt = [];
  while (cluster.now < beganAt + ms) {
    cluster.tick(0);
    const packets = cluster.take({ to: 1 });
    for (const packet of packets) if (!isSilent && !hasEntries(packet)) cluster.arrive(packet);
    cluster.deliverAll({ to: 0 });
    const copies = [...packets, ...cluster.take({ to: 1 })].filter(hasEntries);
    if (copies.length > 0) copiesAt.push(cluster.now - beganAt);
    kept.push(...copies);
  }
  return { gaps: copiesAt.map((at, i) => Math.round(at - (copiesAt[i - 1] ?? 0))), kept };
}

function deliver(cluster, { kept }) {
  for (const packet of kept) cluster.arrive(packet);
  cluster.deliverAll();
}

describe.each([
  ["Raft", (config = {}) => serving(config, 2)],
  ["Paxos", (config) => PaxosCluster.led(2, { config })],
])("%s", (_, make) => {
  const proposing = (command, config) => {
    const cluster = make(config);
    cluster.tick(0);
    cluster.deliverAll();
    cluster.propose(0, command);
    return cluster;
  };

  test("resends a small entry at a fixed interval", () => {
    expect(delayEntries(proposing("x"), 1500).gaps).toEqual([300, 300, 300, 300, 300]);
  });

  test("resends a large entry once, and then backs off from the time that a thin link needs", () => {
    const { gaps, kept } = delayEntries(proposing(LARGE), 8500);
    expect(gaps).toEqual([300, 1300, 2300, 4300]);
    expect(kept).toHaveLength(1 + gaps.length);
  });

  test("does not back off for a silent follower, whose link may be cut", () => {
    const cluster = proposing(LARGE, { checkQuorum: false });
    expect(delayEntries(cluster, 1200, { isSilent: true }).gaps).toEqual([300, 300, 300, 300]);
  });

  test("keeps its backoff until a large entry has been acknowledged quickly", () => {
    const cluster = proposing(LARGE);
    const copiesOfNextEntry = () => {
      cluster.propose(0, LARGE);
      const delayed = delayEntries(cluster, 1000);
      deliver(cluster, delayed);
      return delayed.gaps.length;
    };
    deliver(cluster, delayEntries(cluster, 1000));
    cluster.propose(0, "small");
    cluster.deliverAll();
    expect(copiesOfNextEntry()).toBe(0);
    cluster.propose(0, LARGE);
    cluster.deliverAll();
    expect(copiesOfNextEntry()).toBe(1);
  });

  test("does not keep its backoff after a loss that one copy has repaired", () => {
    const cluster = proposing(LARGE);
    const { kept } = delayEntries(cluster, 300);
    deliver(cluster, { kept: kept.slice(1) });
    cluster.propose(0, LARGE);
    expect(delayEntries(cluster, 1000).gaps).toEqual([300]);
  });

  test("sends a heartbeat beside resent entries, so that a slow disk does not cost it its quorum", () => {
    const cluster = proposing("x", { heartbeatMs: 100, electionTimeoutMinMs: 200, electionTimeoutMaxMs: 400 });
    cluster.holdDisk(1);
    cluster.deliverAll();
    for (let heartbeat = 0; heartbeat < 10; heartbeat++) {
      cluster.tick(0);
      cluster.deliverAll({ to: 1 });
      expect(cluster.deliver({ from: 1 })).toHaveLength(1);
    }
    expect(cluster.leader()).toBe(0);
  });
});
