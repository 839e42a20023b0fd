// @module-tag quick

import { describe, expect, test } from "vitest";

import type { AppendEntries, ReplicaConfig } from "../../raft/core/index.js";
import type { FollowerProgress } from "../../raft/core/progress.js";
import { CoreCluster, serving } from "../harness/core/core-cluster.js";
import { appendEntries, appendReply, bytes, entriesFrom, terms } from "../harness/core/core-messages.js";
import type { Packet } from "../harness/core/core-packets.js";

/** Three servers, the first of which leads; nothing is in flight. */
function led(config: Partial<ReplicaConfig> = {}): CoreCluster {
  return new CoreCluster(3, { config }).begin();
}

const progress = (cluster: CoreCluster, of: number): FollowerProgress => cluster.core(0).state.progressOf(of)!;
const appends = (packets: readonly Packet[]): AppendEntries[] =>
  packets.map(({ message }) => message).filter((message) => message.type === "appendEntries");
const sizes = (packets: readonly Packet[]): number[] => appends(packets).map(({ entries }) => entries.length);

describe("replication (§5.3)", () => {
  test("a proposal is sent at once, to all, in parallel with the leader's own write", () => {
    const cluster = led();
    cluster.holdDisk(0);
    expect(cluster.propose(0, "x")).toBe(1);
    expect(cluster.mail.map(({ to }) => to)).toEqual([1, 2]);
    expect(sizes(cluster.mail)).toEqual([1, 1]);
    cluster.deliverAll();
    // The two others are a majority without it.
    expect(cluster.committed(0)).toEqual(["x"]);
    expect(cluster.disk(0).load().entries).toEqual([]);
    cluster.releaseDisk(0);
    cluster.run(100);
    for (const n of cluster.all) expect(cluster.committed(n)).toEqual(["x"]);
  });

  test("what is proposed before a flush is sent in one message", () => {
    const cluster = led();
    for (const command of ["a", "b", "c"]) {
      cluster.act(0, (core) => expect(core.propose(cluster.now, [bytes(command)])).toBeGreaterThan(0));
    }
    cluster.act(0, (core) => core.flush(cluster.now));
    expect(sizes(cluster.mail)).toEqual([3, 3]);
  });

  test("appends are pipelined up to the window; what comes then waits, and is sent together", () => {
    const cluster = led({ maxInflightMessages: 3 });
    for (let i = 0; i < 10; i++) cluster.propose(0, `x${i}`);
    expect(sizes(cluster.mail.filter(({ to }) => to === 1))).toEqual([1, 1, 1]);
    expect(progress(cluster, 1).inflightMessages).toBe(3);
    cluster.deliver({ to: 1 });
    cluster.deliver({ from: 1 });
    expect(sizes(cluster.mail.filter(({ to }) => to === 1))).toEqual([7]);
    cluster.deliverAll();
    expect(cluster.committed(0)).toHaveLength(10);
    expect(progress(cluster, 1)).toMatchObject({
      matchIndex: 10,
      nextIndex: 11,
      inflightMessages: 0,
      inflightBytes: 0,
    });
  });

  test("bytes in flight are limited, but one entry may always go", () => {
    const cluster = led({ maxInflightBytes: 1000, maxAppendBytes: 400 });
    const command = "x".repeat(188); // 200 bytes with what an entry adds.
    for (let i = 0; i < 20; i++) cluster.propose(0, command);
    expect(sizes(cluster.mail.filter(({ to }) => to === 1))).toEqual([1, 1, 1, 1, 1]);
    expect(progress(cluster, 1).inflightBytes).toBe(1000);
    cluster.deliver({ to: 1 });
    cluster.deliver({ from: 1 });
    expect(progress(cluster, 1).inflightBytes).toBeLessThan(1400);
    expect(Math.max(...sizes(cluster.mail.filter(({ to }) => to === 1)))).toBe(2);
    cluster.deliverAll();
    const big = "y".repeat(100_000);
    cluster.propose(0, big, big);
    expect(sizes(cluster.mail.filter(({ to }) => to === 1))).toEqual([1]);
    cluster.deliverAll();
    expect(cluster.committed(2)).toHaveLength(21);
    expect(cluster.commitIndex(0)).toBe(22);
  });

  test("an idle group sends heartbeats that carry nothing", () => {
    const cluster = led();
    cluster.propose(0, "x");
    cluster.run(500);
    cluster.sent.length = 0;
    cluster.run(1000);
    expect(Math.max(...sizes(cluster.sent))).toBe(0);
  });
});

describe("losses", () => {
  test("the first reported loss is retried immediately, and later ones at each heartbeat", () => {
    const cluster = led();
    cluster.propose(0, "x");
    cluster.drop({ to: 2 });
    expect(cluster.lose({ to: 1 })).toHaveLength(1);
    expect(sizes(cluster.mail.filter(({ to }) => to === 1))).toEqual([1]);
    expect(cluster.lose({ to: 1 })).toHaveLength(1);
    expect(cluster.mail).toEqual([]);
    cluster.tick(0);
    expect(sizes(cluster.mail.filter(({ to }) => to === 1))).toEqual([1]);
    cluster.deliverAll();
    expect(cluster.committed(0)).toEqual(["x"]);
    // A reply resets the failure count.
    cluster.propose(0, "y");
    expect(cluster.lose({ to: 1 })).toHaveLength(1);
    expect(sizes(cluster.mail.filter(({ to }) => to === 1))).toEqual([1]);
  });

  test("a dead server gets no more than a message at each heartbeat and one more, however much is proposed", () => {
    const cluster = led();
    cluster.crash(2);
    for (let heartbeat = 0; heartbeat < 50; heartbeat++) {
      for (let i = 0; i < 20; i++) {
        cluster.propose(0, "x");
        cluster.lose({ to: 2 });
        cluster.deliverAll({ with: 1 });
      }
      cluster.tick(0);
    }
    // Until the first loss is known the window is open; then it is shut.
    expect(cluster.count({ to: 2 })).toBeLessThan(50 * 2 + 5);
    expect(cluster.commitIndex(0)).toBe(1000);
  });

  test("a follower that missed one message of many gets what is missing, and no more than twice", () => {
    const cluster = led();
    for (let i = 0; i < 10; i++) cluster.propose(0, `x${i}`);
    cluster.drop({ to: 2 });
    const [first, ...rest] = cluster.take({ to: 1 });
    for (const packet of rest) cluster.arrive(packet);
    expect(first).toBeDefined();
    cluster.deliverAll();
    expect(cluster.commitIndex(0)).toBe(10);
    expect(sizes(cluster.sent.filter(({ to }) => to === 1)).reduce((sum, size) => sum + size)).toBeLessThanOrEqual(30);
  });
});

describe("repeated and reordered messages: no storms", () => {
  const COMMANDS = 100;

  function flood(config: Partial<ReplicaConfig>, disturb: (packets: Packet[]) => Packet[]): CoreCluster {
    const cluster = led(config);
    for (let i = 0; i < COMMANDS; i++) {
      cluster.propose(0, `x${i}`);
      if (i % 10 === 9) for (const packet of disturb(cluster.take())) cluster.arrive(packet);
    }
    for (let i = 0; i < 1000 && cluster.mail.length > 0; i++) {
      for (const packet of disturb(cluster.take())) cluster.arrive(packet);
    }
    expect(cluster.mail).toEqual([]);
    expect(cluster.commitIndex(0)).toBe(COMMANDS);
    for (const of of [1, 2]) expect(progress(cluster, of)).toMatchObject({ state: "replicate", matchIndex: COMMANDS });
    return cluster;
  }

  test("in order and without loss, each append takes one request and one reply", () => {
    expect(flood({}, (packets) => packets).sent.length).toBe(COMMANDS * 4);
  });

  test("each message arrives twice: no message more is sent by the leader", () => {
    const cluster = flood({}, (packets) => packets.flatMap((packet) => [packet, packet]));
    expect(cluster.count({ from: 0 })).toBe(COMMANDS * 2);
  });

  test("everything arrives in reverse", () => {
    const cluster = flood({}, (packets) => packets.toReversed());
    expect(cluster.count({ from: 0 })).toBeLessThan(COMMANDS * 2 * 2);
  });

  test("reversed, twice, in a narrow window", () => {
    const cluster = flood({ maxInflightMessages: 4 }, (packets) =>
      packets.toReversed().flatMap((packet) => [packet, packet]),
    );
    expect(cluster.count({ from: 0 })).toBeLessThan(COMMANDS * 2 * 2);
  });

  test("stale replies move no index back", () => {
    const cluster = led();
    cluster.propose(0, "a");
    cluster.deliverAll();
    cluster.propose(0, "b");
    cluster.deliverAll();
    const { seq } = cluster.sent.find(({ from }) => from === 0)!;
    cluster.sent.length = 0;
    cluster.answer(0, 1, appendReply({ seq, index: 1 }));
    cluster.answer(0, 1, appendReply({ seq, success: false, index: 1 }));
    cluster.answer(0, 1, appendReply({ seq, success: false, index: 2 }));
    expect(progress(cluster, 1)).toMatchObject({ state: "replicate", matchIndex: 2, nextIndex: 3 });
    expect(cluster.sent).toEqual([]);
  });

  test("entries are appended only after a matching entry, and a conflicting tail is truncated", () => {
    const disks = [{}, {}, { log: [1, 2, 2, 2] }];
    const cluster = new CoreCluster(3, { disks });
    const entries = entriesFrom(2, "3");
    expect(cluster.ask(2, appendEntries({ term: 3, prevLogIndex: 2, prevLogTerm: 1, entries }))).toMatchObject({
      success: false,
    });
    expect(cluster.logTerms(2)).toEqual([1, 2, 2, 2]);
    expect(cluster.ask(2, appendEntries({ term: 3, prevLogIndex: 1, prevLogTerm: 1, entries }))).toMatchObject({
      success: true,
      index: 2,
    });
    expect(cluster.logTerms(2)).toEqual([1, 3]);
    cluster.restart(2);
    expect(cluster.logTerms(2)).toEqual([1, 3]);
  });
});

describe("a follower that has lost acknowledged entries", () => {
  test("is reported and gets them again, while a merely late reply changes nothing", () => {
    const cluster = led();
    for (const command of ["a", "b", "c"]) cluster.propose(0, command);
    cluster.run(200);
    const refuse = (seq: number): void => {
      const refusal = { term: 1, seq, readContext: 0, success: false, index: 3, hintIndex: 0, hintTerm: 0 };
      const message = { type: "appendEntriesReply", ...refusal } as const;
      cluster.act(0, (core) => core.step(cluster.now, { type: "reply", from: 1, message }));
    };
    const { matchSeq } = cluster.core(0).state.progressOf(1)!;
    refuse(matchSeq);
    expect(cluster.amnesias).toEqual([]);
    expect(cluster.core(0).state.progressOf(1)).toMatchObject({ matchIndex: 3 });
    cluster.sent.length = 0;
    refuse(matchSeq + 1);
    expect(cluster.amnesias).toEqual([[1, 3]]);
    expect(cluster.sent.at(-1)).toMatchObject({ to: 1, message: { prevLogIndex: 0 } });
    cluster.run(200);
    expect(cluster.core(0).state.progressOf(1)).toMatchObject({ state: "replicate", matchIndex: 3 });
  });
});

test("an append that overtook another one is sent again, even if its refusal arrives last", () => {
  const cluster = serving({ lossyNetwork: false }, 2);
  cluster.propose(0, "a");
  const last = cluster.propose(0, "b");
  for (const to of [1, 0]) for (const packet of cluster.take({ to }).toReversed()) cluster.arrive(packet);
  cluster.deliverAll();
  expect(cluster.commitIndex(0)).toBe(last);
});

// A probe that holds the large entry waits for its own reply. After a smaller probe, the leader is pipelining again.
test.each([
  ["probe", 1 << 20],
  ["replicate", 1000],
])("in state %s, late refusals of large appends that were resent cause no further copies", (state, maxAppendBytes) => {
  const cluster = serving({ lossyNetwork: false, maxAppendBytes }, 2);
  for (const command of ["a", "b", "c"]) cluster.propose(0, command);
  const last = cluster.propose(0, "d".repeat(100_000));
  for (const packet of cluster.take({ to: 1 }).toReversed()) cluster.arrive(packet);
  const [d, c, b, a] = cluster.take({ to: 0 });
  for (const answer of [b, a]) cluster.arrive(answer!);
  expect(progress(cluster, 1).state).toBe(state);
  cluster.sent.length = 0;
  for (const refusal of [c, d]) cluster.arrive(refusal!);
  expect(cluster.sent).toEqual([]);
  cluster.deliverAll();
  expect(cluster.commitIndex(0)).toBe(last);
});

test("a rejection halves a large window, and acknowledgements widen it again", () => {
  const cluster = new CoreCluster(2, { config: { maxInflightMessages: 64, maxAppendBytes: 1 } }).begin();
  for (let i = 0; i < 400; i++) cluster.propose(0, "x");
  const windows = [progress(cluster, 1).inflightMessages];
  // The first append is lost, so the follower rejects the others.
  cluster.mail.shift();
  while (cluster.mail.length > 0) {
    for (const packet of cluster.take()) cluster.arrive(packet);
    windows.push(progress(cluster, 1).inflightMessages);
  }
  expect([...new Set(windows)].slice(0, 3)).toEqual([64, 1, 33]);
  expect(windows.slice(windows.indexOf(33))).toContain(64);
  expect(cluster.committed(0)).toHaveLength(400);
});

test("a lost probe is sent again although the follower has answered a heartbeat since", () => {
  const cluster = new CoreCluster(2, { config: { lossyNetwork: false, preVote: false }, disks: [{ log: terms("1") }] });
  cluster.tick(0);
  cluster.deliver({ type: "requestVote" });
  cluster.deliver({ type: "requestVoteReply" });
  cluster.tick(0);
  const [probe, heartbeat] = cluster.take({ to: 1 });
  // The leader repeats a lost request at once the first time, and after that only with its next heartbeat.
  cluster.tellLoss(probe!);
  expect(cluster.lose({ to: 1 })).toHaveLength(1);
  cluster.arrive(heartbeat!);
  cluster.deliverAll();
  cluster.run(500);
  expect(cluster.logTerms(1)).toEqual(cluster.logTerms(0));
});
