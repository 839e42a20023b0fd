// @module-tag quick

import { describe, expect, test } from "vitest";

import { RefusedMessageError, type RequestVoteReply } from "../../raft/core/index.js";
import { CoreCluster } from "../harness/core/core-cluster.js";
import { appendEntries, appendReply, requestVote, terms } from "../harness/core/core-messages.js";
import { SEED, seedsOf } from "../harness/runner/depth.js";

const granted = (reply: unknown): boolean => (reply as RequestVoteReply).granted;

describe("election timers (§5.2)", () => {
  test("timeouts are random within their bounds, and chosen anew each time", () => {
    const cluster = new CoreCluster(3, { config: { electionTimeoutMinMs: 300, electionTimeoutMaxMs: 450 } });
    const drawn = new Set<number>();
    for (let i = 0; i < 200; i++) {
      cluster.restart(0);
      const timeout = cluster.core(0).deadline() - cluster.now;
      expect(timeout).toBeGreaterThanOrEqual(300);
      expect(timeout).toBeLessThan(450);
      drawn.add(timeout);
    }
    expect(drawn.size).toBeGreaterThan(190);
    expect(Math.max(...drawn) - Math.min(...drawn)).toBeGreaterThan(130);
  });

  test("timeouts spread out after four failed elections on a slow disk, up to a limit and until a leader is known", () => {
    const syncMs = 3000;
    const config = { preVote: false, electionTimeoutMinMs: 300, electionTimeoutMaxMs: 450 };
    const cluster = new CoreCluster(3, { config, seed: SEED });
    const { state } = cluster.core(0);
    const drawTimeout = (): number => {
      state.resetElectionTimer();
      return state.electionDeadline - cluster.now;
    };
    /** Starts an election that gets no reply. Returns the range of the timeouts that may follow, in syncs. */
    const spreadAfterElection = (): number => {
      cluster.holdDisk(0);
      cluster.now = state.electionDeadline;
      cluster.tick(0);
      cluster.now += syncMs;
      cluster.releaseDisk(0);
      const timeouts = Array.from({ length: 500 }, drawTimeout);
      expect(Math.min(...timeouts)).toBeGreaterThan(syncMs);
      return Math.round((Math.max(...timeouts) - Math.min(...timeouts)) / syncMs);
    };
    // Each server that times out during a candidate's sync splits the vote, so a range of one sync can fail for
    // minutes.
    expect(Array.from({ length: 9 }, spreadAfterElection)).toEqual([1, 1, 1, 1, 2, 4, 8, 8, 8]);
    cluster.ask(0, appendEntries({ term: state.term, leader: 1 }));
    expect(drawTimeout()).toBeLessThan(450);
    expect(spreadAfterElection()).toBe(1);
  });

  test("an append or a granted vote resets the election timer, and a denied vote does not", () => {
    const cluster = new CoreCluster(3, { disks: [{ log: terms("1") }] });
    const deadline = (): number => cluster.core(0).deadline();
    cluster.now = 400;
    const before = deadline();
    // A candidate without the entry is denied, in however many new terms it asks.
    for (let term = 2; term < 6; term++) expect(granted(cluster.ask(0, requestVote({ term })))).toBe(false);
    expect(cluster.core(0).state.term).toBe(5);
    expect(deadline()).toBe(before);
    expect(granted(cluster.ask(0, requestVote({ term: 6, candidate: 2, lastLogIndex: 1, lastLogTerm: 1 })))).toBe(true);
    expect(deadline()).toBeGreaterThanOrEqual(900);
    cluster.now = 800;
    cluster.ask(0, appendEntries({ term: 6, leader: 2 }));
    expect(deadline()).toBeGreaterThanOrEqual(1300);
    const afterAppend = deadline();
    cluster.now = 1200;
    // An append from a deposed leader does not reset the timer.
    cluster.ask(0, appendEntries({ term: 5, leader: 1 }));
    expect(deadline()).toBe(afterAppend);
  });

  test("a candidate that sees a higher term keeps its election timer running", () => {
    const cluster = new CoreCluster(3, { config: { preVote: false }, disks: [{ log: terms("1") }] });
    const { state } = cluster.core(0);
    cluster.tick(0);
    expect(state.role).toBe("candidate");
    const { electionDeadline } = state;
    cluster.now += 100;
    // Otherwise a candidate whose log is too short to win could keep delaying the others' elections.
    expect(granted(cluster.ask(0, requestVote({ term: state.term + 1 })))).toBe(false);
    expect(state.role).toBe("follower");
    expect(state.electionDeadline).toBe(electionDeadline);
  });

  test("by default a leader sends each follower at most ten heartbeats a second, and at least nine", () => {
    const cluster = new CoreCluster(3);
    cluster.elect(0);
    cluster.sent.length = 0;
    cluster.run(10_000);
    for (const to of [1, 2]) {
      expect(cluster.count({ to, type: "appendEntries" })).toBeLessThanOrEqual(100);
      expect(cluster.count({ to, type: "appendEntries" })).toBeGreaterThanOrEqual(90);
    }
    expect(cluster.sent.length).toBeLessThanOrEqual(400);
    expect(cluster.leader()).toBe(0);
  });

  test.each([3, 5, 7])("of %i servers a new one leads within five seconds of a failure", (size) => {
    const waits: number[] = [];
    for (const seed of seedsOf(40)) {
      const cluster = new CoreCluster(size, { seed });
      cluster.run(5000);
      for (let failures = 0; failures < 2; failures++) {
        const old = cluster.leader()!;
        cluster.crash(old);
        const crashedAt = cluster.now;
        cluster.until(
          () => cluster.leader() !== null,
          () => cluster.run(25),
        );
        waits.push(cluster.now - crashedAt);
        cluster.restart(old);
        cluster.run(300);
      }
    }
    expect(Math.max(...waits)).toBeLessThan(5000);
    expect(waits.reduce((sum, wait) => sum + wait) / waits.length).toBeLessThan(1500);
  });
});

describe("votes", () => {
  test("a log is up to date by its last term first, then by its length", () => {
    const cases = [
      ["2x3", 3, 2, true],
      ["2x3", 2, 3, true],
      ["2x3", 9, 1, false],
      ["2x3", 2, 2, false],
      ["2x3", 4, 2, true],
      ["", 0, 0, true],
      ["1", 0, 0, false],
    ] as const;
    for (const [log, lastLogIndex, lastLogTerm, expected] of cases) {
      for (const preVote of [true, false]) {
        const cluster = new CoreCluster(3, { disks: [{ log: terms(log) }] });
        const reply = cluster.ask(0, requestVote({ term: 5, lastLogIndex, lastLogTerm, preVote }));
        expect(granted(reply), `[${log}] asked by (${lastLogIndex}, term ${lastLogTerm})`).toBe(expected);
      }
    }
  });

  test("a server votes once per term, and repeats its vote for a retried request", () => {
    const cluster = new CoreCluster(3);
    expect(granted(cluster.ask(0, requestVote({ candidate: 1 })))).toBe(true);
    expect(granted(cluster.ask(0, requestVote({ candidate: 2 })))).toBe(false);
    expect(granted(cluster.ask(0, requestVote({ candidate: 1, seq: 2 })))).toBe(true);
    expect(granted(cluster.ask(0, requestVote({ candidate: 2, term: 2 })))).toBe(true);
    expect(granted(cluster.ask(0, requestVote({ candidate: 1, term: 1 })))).toBe(false);
  });

  test("term and vote are one write, and survive a restart", () => {
    const cluster = new CoreCluster(3);
    cluster.holdDisk(0);
    expect(cluster.ask(0, requestVote({ term: 7, candidate: 1 }))).toBeNull();
    expect(cluster.heldWrites(0).map((write) => write.hardState)).toEqual([[7, 1]]);
    cluster.releaseDisk(0);
    cluster.restart(0);
    expect(cluster.core(0).state.term).toBe(7);
    expect(granted(cluster.ask(0, requestVote({ term: 7, candidate: 2 })))).toBe(false);
    expect(granted(cluster.ask(0, requestVote({ term: 7, candidate: 1 })))).toBe(true);
  });

  test("a candidate counts its own vote and requests others only once it is durable", () => {
    for (const size of [1, 3]) {
      const cluster = new CoreCluster(size, { config: { preVote: false } });
      cluster.holdDisk(0);
      cluster.tick(0);
      expect(cluster.sent).toEqual([]);
      expect(cluster.core(0).state.role).toBe("candidate");
      cluster.releaseDisk(0);
      cluster.deliverAll();
      expect(cluster.core(0).state.role).toBe("leader");
    }
  });

  test("replies to an earlier campaign do not count in a later one", () => {
    const cluster = new CoreCluster(5, { config: { preVote: false } });
    cluster.tick(0);
    const late = cluster.take({ from: 0, type: "requestVote" });
    for (const packet of late) cluster.arrive(packet);
    const votes = cluster.take({ to: 0, type: "requestVoteReply" });
    expect(votes).toHaveLength(4);
    cluster.now = cluster.core(0).state.electionDeadline;
    cluster.tick(0);
    expect(cluster.core(0).state).toMatchObject({ role: "candidate", term: 2 });
    for (const packet of votes) cluster.arrive(packet);
    expect(cluster.core(0).state.role).toBe("candidate");
    cluster.deliverAll();
    expect(cluster.core(0).state).toMatchObject({ role: "leader", term: 2 });
  });

  test("half the servers are no majority", () => {
    const cluster = new CoreCluster(4, { config: { preVote: false } });
    cluster.tick(0);
    cluster.deliverAll({ with: 0, where: ({ from, to }) => from === 1 || to === 1 });
    expect(cluster.core(0).state.role).toBe("candidate");
    cluster.deliverAll({ with: 0, where: ({ from, to }) => from === 2 || to === 2 });
    expect(cluster.core(0).state.role).toBe("leader");
  });

  test("vote requests are retried with backoff, and only to servers that have not replied", () => {
    const cluster = new CoreCluster(5, { config: { preVote: false, electionTimeoutMinMs: 900 } });
    cluster.tick(0);
    cluster.deliver({ to: 1 });
    cluster.deliver({ to: 0 });
    cluster.drop();
    cluster.sent.length = 0;
    const begun = cluster.now;
    for (let i = 0; i < 3; i++) cluster.tick(0);
    expect(cluster.sent.map(({ to }) => to)).toEqual([2, 3, 4, 2, 3, 4, 2, 3, 4]);
    expect(cluster.now - begun).toBeCloseTo(700, 6);
    expect(cluster.core(0).state.term).toBe(1);
    for (const packet of cluster.take({ to: 2 })) cluster.arrive(packet);
    cluster.deliverAll({ to: 0 });
    expect(cluster.core(0).state.role).toBe("leader");
  });

  test("a split vote is retried until a candidate wins", () => {
    const cluster = new CoreCluster(4, { config: { preVote: false } });
    cluster.now = 1000;
    for (const n of cluster.all) cluster.act(n, (core) => core.step(1000, { type: "tick" }));
    expect(cluster.all.map((n) => cluster.core(n).state.role)).toEqual(new Array(4).fill("candidate"));
    cluster.run(4000);
    expect(cluster.leader()).not.toBeNull();
  });
});

describe("terms and roles", () => {
  test("a leader steps down on a higher term in any message", () => {
    const tell: ((cluster: CoreCluster) => unknown)[] = [
      (cluster) => cluster.answer(0, 1, { type: "timeoutNowReply", term: 9 }),
      (cluster) =>
        cluster.answer(0, 1, { type: "requestVoteReply", term: 9, requestTerm: 1, preVote: false, granted: false }),
      (cluster) => cluster.answer(0, 1, appendReply({ term: 9, success: false })),
      (cluster) =>
        cluster.answer(0, 1, {
          type: "installSnapshotReply",
          term: 9,
          seq: 1,
          lastIncludedIndex: 1,
          offset: 0,
          done: false,
        }),
      (cluster) => cluster.ask(0, appendEntries({ term: 9 })),
      (cluster) => cluster.ask(0, requestVote({ term: 9, transfer: true })),
    ];
    for (const how of tell) {
      const cluster = new CoreCluster(3, { disks: [{}, { term: 9 }, {}] });
      cluster.elect(0, [0, 2]);
      how(cluster);
      expect(cluster.core(0).state).toMatchObject({ role: "follower", term: 9 });
    }
  });

  test("a message with a stale term changes nothing, and the reply carries the current term", () => {
    const cluster = new CoreCluster(3, { disks: [{ log: terms("1 4"), term: 5 }] });
    const reply = cluster.ask(0, appendEntries({ term: 4, prevLogIndex: 0, entries: [], leaderCommit: 2 }));
    expect(reply).toMatchObject({ term: 5, success: false, readContext: 0 });
    expect(cluster.logTerms(0)).toEqual([1, 4]);
    expect(cluster.core(0).state).toMatchObject({ leader: null, commitIndex: 0 });
  });

  test("a message from a second leader of the same term throws", () => {
    const cluster = new CoreCluster(3);
    cluster.elect(0);
    expect(() => cluster.ask(0, appendEntries({ term: 1, leader: 1 }))).toThrow(RefusedMessageError);
    expect(cluster.core(0).state.role).toBe("leader");
  });

  test("stepDown gives up leadership at once, and does not campaign again for an election timeout", () => {
    const cluster = new CoreCluster(3);
    cluster.elect(0);
    const { now } = cluster;
    cluster.stepDown(0);
    expect(cluster.core(0).state).toMatchObject({ role: "follower", term: 1, leader: null });
    expect(cluster.core(0).deadline() - now).toBeGreaterThanOrEqual(1500);
    cluster.run(5000);
    expect(cluster.leader()).not.toBe(0);
    // On a follower it does nothing.
    const deadline = cluster.core(0).deadline();
    cluster.stepDown(0);
    expect(cluster.core(0).deadline()).toBe(deadline);
  });

  test("each new term is announced, also to a candidate that campaigns again", () => {
    const cluster = new CoreCluster(3, { config: { preVote: false } });
    for (let campaign = 1; campaign <= 3; campaign++) {
      cluster.now = cluster.core(0).state.electionDeadline;
      cluster.tick(0);
      expect(cluster.core(0).state.term).toBe(campaign);
      expect(cluster.stateChanges[0], `announced in term ${campaign}`).toBeGreaterThanOrEqual(campaign);
    }
    cluster.restart(1);
    cluster.ask(1, appendEntries({ term: 5, leader: 2 }));
    const before = cluster.stateChanges[1]!;
    cluster.ask(1, appendEntries({ term: 5, leader: 2 }));
    expect(cluster.stateChanges[1]).toBe(before);
  });
});
