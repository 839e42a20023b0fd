// @module-tag quick

import { describe, expect, test } from "vitest";

import type { InstallSnapshot } from "../../raft/core/index.js";
import type { FollowerProgress } from "../../raft/core/progress.js";
import { SnapshotBlob, concatBytes } from "../../runtime/index.js";
import { CoreCluster } from "../harness/core/core-cluster.js";
import { appendEntries, bytes, entriesFrom, installSnapshot, terms } from "../harness/core/core-messages.js";
import type { Packet } from "../harness/core/core-packets.js";

const STATE = new Uint8Array(1000).map((_, i) => i);
/** Three chunks may be in flight at a time. */
const CHUNKS = { config: { snapshotChunkBytes: 100, maxInflightBytes: 300 } };
const TO_1 = { to: 1, type: "installSnapshot" } as const;

/** Leader 0 has committed ten entries with server 2 and put them into a snapshot; server 1 is empty and was away. */
function behind(data: Uint8Array = STATE, options: { config: object } = CHUNKS): CoreCluster {
  const cluster = new CoreCluster(3, options);
  cluster.elect(0, [2]);
  cluster.mail = [];
  for (let i = 1; i <= 10; i++) cluster.propose(0, `x${i}`);
  cluster.deliverAll({ with: 2 });
  cluster.mail = [];
  cluster.sent.length = 0;
  expect(cluster.compact(0, data)).toBe(true);
  return cluster;
}

/** Runs until the leader turns to the snapshot: its first chunk is in flight. */
function firstChunk(cluster: CoreCluster): Packet {
  for (let heartbeat = 0; heartbeat < 20; heartbeat++) {
    const [chunk] = cluster.take(TO_1);
    if (chunk !== undefined) return chunk;
    if (cluster.mail.length === 0) cluster.tick(0);
    cluster.deliver();
  }
  throw new Error("no snapshot is sent");
}

const progress = (cluster: CoreCluster): FollowerProgress => cluster.core(0).state.progressOf(1)!;
const offsets = (packets: readonly Packet[]): number[] =>
  packets.map(({ message }) => (message as InstallSnapshot).offset);

/** One round trip: the chunks, their answers, and the chunks that these make room for. */
function next(cluster: CoreCluster, packets: readonly Packet[]): Packet[] {
  for (const packet of packets) cluster.arrive(packet);
  cluster.deliver({ from: 1, type: "installSnapshotReply" });
  return cluster.take(TO_1);
}

/** The follower has the first 400 bytes. Those from 400, 500 and 600 on are in flight to it. */
function midTransfer(cluster: CoreCluster): Packet[] {
  const packets = next(cluster, next(cluster, [firstChunk(cluster)]));
  expect(offsets(packets)).toEqual([400, 500, 600]);
  return packets;
}

/** The state that the follower has got. */
const stateOf = (cluster: CoreCluster): Uint8Array => concatBytes(cluster.core(1).state.snapshot!.data.parts);

describe("taking a snapshot (§7)", () => {
  test("drops the log up to it, in memory and on the disk; what comes after stays", () => {
    const cluster = new CoreCluster(1);
    cluster.elect(0);
    for (const command of ["a", "b", "c"]) cluster.propose(0, command);
    cluster.oracle.given({ index: 2, term: 1, data: bytes("ab") });
    cluster.act(0, (core) => expect(core.compact(cluster.now, 2, new SnapshotBlob([bytes("ab")]))).toBe(true));
    const { snapshot, entries: rows } = cluster.disk(0).load();
    expect(snapshot).toMatchObject({ index: 2, metadata: [1, [0]] });
    expect(rows).toHaveLength(1);
    expect(cluster.committed(0)).toEqual(["c"]);
    expect(cluster.core(0).state.log).toMatchObject({ lastIncludedIndex: 2, lastIncludedTerm: 1, lastIndex: 3 });
    cluster.restart(0);
    expect(cluster.core(0).state).toMatchObject({ commitIndex: 2, durableIndex: 3 });
    expect(cluster.appliedIndex(0)).toBe(2);
    cluster.elect(0);
    expect(cluster.propose(0, "d")).toBe(4);
    expect(cluster.committed(0)).toEqual(["c", "d"]);
  });

  test("an older snapshot is ignored, and one beyond the commit index is an error", () => {
    const cluster = new CoreCluster(3);
    cluster.elect(0);
    cluster.propose(0, "a");
    cluster.run(100);
    cluster.propose(0, "b");
    expect(() => cluster.core(0).compact(cluster.now, 2, new SnapshotBlob([STATE]))).toThrow(
      "ahead of the commit index 1",
    );
    expect(cluster.compact(0)).toBe(true);
    expect(cluster.compact(0)).toBe(false);
    cluster.act(0, (core) => expect(core.compact(cluster.now, 0, new SnapshotBlob([STATE]))).toBe(false));
  });
});

describe("sending a snapshot (figure 13)", () => {
  test("the first chunk goes alone, then as many at a time as fit into the window, and the log goes on after them", () => {
    const cluster = behind();
    const first = firstChunk(cluster);
    expect(first.message).toMatchObject({ offset: 0, size: 1000, lastIncludedIndex: 10, lastIncludedTerm: 1 });
    expect(cluster.mail).toEqual([]);
    let packets = next(cluster, [first]);
    expect(offsets(packets)).toEqual([100, 200, 300]);
    // Each answer makes room for one more.
    const [second, ...others] = packets as [Packet, ...Packet[]];
    packets = next(cluster, [second]);
    expect(offsets(packets)).toEqual([400]);
    packets = next(cluster, [...others, ...packets]);
    expect(offsets(packets)).toEqual([500, 600, 700]);
    expect(cluster.core(1).state.commitIndex).toBe(0);
    packets = next(cluster, packets);
    expect(offsets(packets)).toEqual([800, 900]);
    expect(next(cluster, packets)).toEqual([]);
    expect(cluster.core(1).state).toMatchObject({ commitIndex: 10, snapshot: { index: 10 } });
    expect(stateOf(cluster)).toEqual(STATE);
    expect(cluster.appliedIndex(1)).toBe(10);
    expect(progress(cluster)).toMatchObject({ state: "replicate", matchIndex: 10, inflightMessages: 0 });
    cluster.propose(0, "y");
    cluster.run(200);
    expect(cluster.committed(1)).toEqual(["y"]);
  });

  test("a snapshot without a byte arrives all the same", () => {
    const cluster = behind(new Uint8Array(0));
    expect(firstChunk(cluster).message).toMatchObject({ offset: 0, size: 0 });
    cluster.run(500);
    expect(cluster.appliedIndex(1)).toBe(10);
  });

  test("a snapshot that fills its last chunk exactly has no empty one after it", () => {
    const cluster = behind(STATE.slice(0, 200));
    cluster.run(500);
    expect(cluster.appliedIndex(1)).toBe(10);
    expect(cluster.count(TO_1)).toBe(2);
  });

  test("of several chunks only the lost one is sent again", () => {
    const cluster = behind();
    const [lost, ...others] = midTransfer(cluster) as [Packet, ...Packet[]];
    expect(next(cluster, others)).toEqual([]);
    expect(cluster.core(1).state.incomingSnapshot?.received).toBe(400);
    cluster.tellLoss(lost);
    const again = cluster.take(TO_1);
    expect(offsets(again)).toEqual([400]);
    expect(offsets(next(cluster, again))).toEqual([700, 800, 900]);
  });

  test("if replies are lost, the follower reports the chunks it already has", () => {
    const cluster = behind();
    for (const packet of midTransfer(cluster)) cluster.arrive(packet);
    expect(cluster.lose({ from: 1, type: "installSnapshotReply" })).toHaveLength(3);
    const again = cluster.take(TO_1);
    expect(offsets(again)).toEqual([400]);
    expect(offsets(next(cluster, again))).toEqual([700, 800, 900]);
  });

  test("chunks and replies that vanish unreported are sent again within half an election timeout", () => {
    const cluster = behind();
    firstChunk(cluster);
    const lostAt = cluster.now;
    cluster.until(
      () => cluster.appliedIndex(1) === 10,
      () => {
        cluster.tick(0);
        cluster.deliverAll();
      },
    );
    expect(cluster.now - lostAt).toBeLessThanOrEqual(400);
  });

  test("repeated chunks and replies send nothing twice", () => {
    const cluster = behind();
    let packets = [firstChunk(cluster)];
    for (let i = 0; i < 20 && packets.length > 0; i++) {
      for (const packet of packets) for (let copy = 0; copy < 3; copy++) cluster.arrive(packet);
      const answers = cluster.take({ from: 1, type: "installSnapshotReply" });
      for (const answer of [...answers, ...answers.toReversed()]) cluster.arrive(answer);
      packets = cluster.take(TO_1);
      expect(packets.length).toBeLessThanOrEqual(3);
    }
    expect(cluster.appliedIndex(1)).toBe(10);
    expect(cluster.count(TO_1)).toBe(10);
  });

  test("chunks and replies in any order make the same snapshot, and nothing is sent twice", () => {
    const cluster = behind();
    let packets = [firstChunk(cluster)];
    while (packets.length > 0) {
      for (const packet of packets.toReversed()) cluster.arrive(packet);
      for (const answer of cluster.take({ from: 1, type: "installSnapshotReply" }).toReversed()) cluster.arrive(answer);
      packets = cluster.take(TO_1);
    }
    expect(stateOf(cluster)).toEqual(STATE);
    expect(cluster.count(TO_1)).toBe(10);
  });

  test("a follower that crashes in between starts over, and the leader finds out", () => {
    const cluster = behind();
    const packets = midTransfer(cluster);
    cluster.restart(1);
    const again = next(cluster, packets);
    expect(offsets(again)).toEqual([0]);
    // It has kept nothing of what came too early by more than a window.
    expect(offsets(next(cluster, again))).toEqual([100, 200, 300]);
    cluster.run(1000);
    expect(stateOf(cluster)).toEqual(STATE);
  });

  test("a new leader starts over with its own snapshot; chunks of two leaders are never mixed", () => {
    const cluster = behind();
    const packets = midTransfer(cluster);
    cluster.run(0);
    cluster.compact(2, STATE.toReversed());
    cluster.stepDown(0);
    cluster.mail = [];
    cluster.elect(2);
    cluster.run(2000);
    expect(cluster.appliedIndex(1)).toBe(10);
    for (const packet of packets) cluster.arrive(packet); // The old leader's: of no use any more.
    expect(stateOf(cluster)).toEqual(STATE.toReversed());
  });

  test("the leader goes on and takes another snapshot while the first is in flight", () => {
    const cluster = behind();
    const packets = midTransfer(cluster);
    cluster.propose(0, "later");
    cluster.deliverAll({ with: 2 });
    expect(cluster.compact(0, STATE.toReversed())).toBe(true);
    // It goes on with the first, and gets what came later from the log.
    expect(next(cluster, packets).map(({ message }) => message)).toMatchObject([
      { lastIncludedIndex: 10, offset: 700 },
      { lastIncludedIndex: 10, offset: 800 },
      { lastIncludedIndex: 10, offset: 900 },
    ]);
    cluster.run(1000);
    expect(cluster.appliedIndex(1)).toBe(11);
    expect(progress(cluster).state).toBe("replicate");
    cluster.propose(0, "last");
    cluster.run(200);
    expect(cluster.committed(1).at(-1)).toBe("last");
  });

  test("a follower that is down gets one chunk at each heartbeat, no more", () => {
    const cluster = behind();
    const chunk = firstChunk(cluster);
    cluster.crash(1);
    // The leader learns of the crash from the first losses.
    cluster.tellLoss(chunk);
    cluster.lose({ to: 1 });
    cluster.sent.length = 0;
    for (let i = 0; i < 20; i++) {
      cluster.tick(0);
      for (let loss = 0; loss < 5; loss++) cluster.lose({ to: 1 });
      cluster.deliverAll({ with: 2 });
    }
    expect(cluster.count({ to: 1 })).toBe(20);
  });

  test("heartbeats reach a follower that is being sent a snapshot, and keep it quiet", () => {
    const cluster = behind();
    firstChunk(cluster);
    const before = cluster.core(1).state.electionDeadline;
    // Each timeout is random, so only a heartbeat at the last moment is sure to postpone the deadline.
    cluster.tick(0);
    cluster.now = before - 1;
    cluster.deliver({ to: 1, type: "appendEntries" });
    expect(cluster.core(1).state.electionDeadline).toBeGreaterThan(before);
  });
});

describe("installing a snapshot (figure 13, follower's side)", () => {
  const snapshot = { lastIncludedIndex: 5, lastIncludedTerm: 2, data: bytes("five") };

  function follower(log: string, term = 3): CoreCluster {
    const cluster = new CoreCluster(3, { disks: [{ log: terms(log), term }] });
    cluster.oracle.given({ index: 5, term: 2, data: bytes("five") });
    return cluster;
  }

  test("step 6: if the log goes on with the same history, the rest stays", () => {
    const cluster = follower("1x3 2x4 3");
    expect(cluster.ask(0, installSnapshot({ term: 3, ...snapshot }))).toMatchObject({ done: true });
    expect(cluster.logTerms(0)).toEqual([2, 2, 3]);
    expect(cluster.core(0).state).toMatchObject({ commitIndex: 5, durableIndex: 8 });
    expect(cluster.appliedIndex(0)).toBe(5);
    expect(cluster.disk(0).load().entries).toHaveLength(3);
  });

  test("step 7: otherwise all of it goes, on the disk too", () => {
    for (const log of ["1x8", "1x3 3x5", "1x4", ""]) {
      const cluster = follower(log);
      cluster.ask(0, installSnapshot({ term: 3, ...snapshot }));
      expect(cluster.core(0).state.log).toMatchObject({ lastIncludedIndex: 5, lastIncludedTerm: 2, lastIndex: 5 });
      expect(cluster.core(0).state.durableIndex).toBe(5);
      expect(cluster.disk(0).load().entries).toEqual([]);
      cluster.restart(0);
      expect(cluster.core(0).state).toMatchObject({ commitIndex: 5, durableIndex: 5, log: { lastIndex: 5 } });
    }
  });

  test("a snapshot behind the commit index is acknowledged and ignored", () => {
    const cluster = behind();
    cluster.run(1000);
    cluster.propose(0, "y");
    cluster.run(200);
    const { log } = cluster.core(1).state;
    for (const lastIncludedIndex of [0, 3, 10, 11]) {
      const stale = installSnapshot({ leader: 0, lastIncludedIndex, lastIncludedTerm: 1, data: bytes("old") });
      expect(cluster.ask(1, stale)).toMatchObject({ done: true, lastIncludedIndex });
    }
    expect(log).toMatchObject({ lastIncludedIndex: 10, lastIndex: 11 });
    expect(stateOf(cluster)).toEqual(STATE);
    expect(cluster.appliedIndex(1)).toBe(11);
  });

  test("a snapshot says nothing about the leader's commit index, so it does not refresh the measure of lag", () => {
    const cluster = follower("1", 2);
    const heartbeat = (leaderCommit) => cluster.ask(0, appendEntries({ term: 2, leaderCommit }));
    heartbeat(1);
    const heardAt = cluster.now;

    cluster.run(100);
    expect(cluster.ask(0, installSnapshot({ ...snapshot, term: 2 }))).toMatchObject({ done: true });
    expect(cluster.core(0).leaderCommit()).toEqual({ index: 5, at: heardAt });

    heartbeat(9);
    expect(cluster.core(0).leaderCommit()).toEqual({ index: 9, at: heardAt + 100 });
  });

  test("if a snapshot is the first message after a start, the leader's commit index is unknown", () => {
    const cluster = follower("1", 2);
    expect(cluster.ask(0, installSnapshot({ ...snapshot, term: 2 }))).toMatchObject({ done: true });
    expect(cluster.core(0).leaderCommit()).toBeNull();
  });

  test("a snapshot from a deposed leader is ignored", () => {
    const cluster = follower("");
    const reply = cluster.ask(0, installSnapshot({ term: 2, ...snapshot }));
    expect(reply).toMatchObject({ term: 3, done: false });
    expect(cluster.core(0).state).toMatchObject({ commitIndex: 0, incomingSnapshot: null });
  });

  test("it is acknowledged, and handed to the service, only once it is durable", () => {
    const cluster = follower("1");
    cluster.holdDisk(0);
    expect(cluster.ask(0, installSnapshot({ term: 3, ...snapshot }))).toBeNull();
    expect(cluster.appliedIndex(0)).toBe(0);
    // Entries after it may come meanwhile; they wait for it.
    cluster.ask(0, appendEntries({ term: 3, prevLogIndex: 5, prevLogTerm: 2, entries: entriesFrom(6, "3") }));
    expect(cluster.core(0).state.durableIndex).toBe(0);
    cluster.releaseDisk(0, 1);
    expect(cluster.appliedIndex(0)).toBe(5);
    expect(cluster.core(0).state.durableIndex).toBe(5);
    cluster.releaseDisk(0);
    expect(cluster.core(0).state.durableIndex).toBe(6);
    expect(cluster.count({ from: 0, type: "installSnapshotReply" })).toBe(1);
  });

  test("a crash before or after the write leaves the old log or the snapshot, never a mixture", () => {
    for (const kept of [0, 1, 2]) {
      const cluster = follower("1x8");
      cluster.holdDisk(0);
      cluster.ask(0, installSnapshot({ term: 3, ...snapshot }));
      cluster.ask(0, appendEntries({ term: 3, prevLogIndex: 5, prevLogTerm: 2, entries: entriesFrom(6, "3") }));
      cluster.crash(0, kept);
      cluster.restart(0);
      const { log, commitIndex } = cluster.core(0).state;
      expect([commitIndex, log.lastIncludedIndex, log.lastIndex]).toEqual(
        [
          [0, 0, 8],
          [5, 5, 5],
          [5, 5, 6],
        ][kept],
      );
    }
  });

  test("appends that reach back into the snapshot are taken from where it ends", () => {
    const cluster = follower("");
    cluster.ask(0, installSnapshot({ term: 3, ...snapshot }));
    const append = (prevLogIndex: number, notation: string): unknown =>
      cluster.ask(
        0,
        appendEntries({
          term: 3,
          prevLogIndex,
          prevLogTerm: prevLogIndex === 0 ? 0 : 1,
          entries: entriesFrom(prevLogIndex + 1, notation),
        }),
      );
    expect(append(0, "1x2")).toMatchObject({ success: true, index: 5 });
    expect(append(2, "1 2")).toMatchObject({ success: true, index: 5 });
    expect(append(2, "1 2 2")).toMatchObject({ success: true, index: 5 });
    expect(cluster.core(0).state.log.lastIndex).toBe(5);
    expect(append(3, "2 2 2 3")).toMatchObject({ success: true, index: 7 });
    expect(cluster.logTerms(0)).toEqual([2, 3]);
    expect(append(0, "1x3 2x3")).toMatchObject({ success: true, index: 6 });
    expect(cluster.logTerms(0)).toEqual([2, 3]);
  });
});
