import { expect, test } from "vitest";

import { EntryType } from "../../consensus/index.js";
import { WIRE, type Accept } from "../../paxos/core/index.js";
import { prepareOf, type PaxosClusterOptions } from "../harness/core/paxos-cluster.js";
import { ChangingCluster } from "../harness/core/paxos-members.js";

test("a proposer that missed two changes cannot overwrite a value with the promises of an old majority", () => {
  const cluster = ChangingCluster.founded(3, 5, { config: { preVote: false } });
  cluster.change(0, [0, 1, 2], [3, 4]);
  cluster.settle(0, 1, 3, 4);
  cluster.change(0, [0, 1, 2, 3], [4]);
  cluster.settle(0, 1, 3, 4);
  cluster.change(0, [0, 1, 2, 3, 4]);
  cluster.settle(0, 1, 3, 4);
  cluster.proposeTo(0, [3, 4], "X");
  cluster.crash(0);
  // Servers 1 and 2 are a majority of the first members, and neither has voted for X.
  cluster.silence();
  cluster.tick(2);
  cluster.carry(2, 1);
  expect(cluster.leader()).toBe(null);
  // The refusal has made server 2 learn the members, so its next phase 1 needs a server that has X.
  expect(cluster.voters(2)).toEqual([0, 1, 2, 3, 4]);
  cluster.elect(2, [1, 3]);
  cluster.commit(2, "Y");
  expect(cluster.commands(2)).toEqual(["X", "Y"]);
});

const ONE_LEARNER = [[0, 1, 2], [3]] as const;

/** Servers 0 to 2 vote, and server 3 is a learner. All of them know that. */
function withLearner(options: PaxosClusterOptions = {}): ChangingCluster {
  const cluster = ChangingCluster.founded(3, 4, options);
  cluster.change(0, ...ONE_LEARNER);
  cluster.settle(0, 1, 2, 3);
  return cluster;
}

test("members wait until everything before them is chosen, and no command follows them in their ballot", () => {
  const cluster = ChangingCluster.founded(3, 4);
  cluster.propose(0, "a");
  cluster.change(0, ...ONE_LEARNER);
  expect([cluster.vote(0, 2), cluster.propose(0, "b")]).toEqual(["-", 0]);
  expect(() => cluster.change(0, [0, 1])).toThrow(expect.objectContaining({ code: "MEMBERS_BUSY" }));
  cluster.deliver({ to: 1 });
  cluster.deliver({ from: 1 });
  expect([cluster.core(0).state.log.typeAt(2), cluster.propose(0, "b")]).toEqual([EntryType.members, 0]);
  cluster.deliverAll();
  cluster.commit(0, "c");
  for (const n of cluster.all) expect(cluster.commands(n)).toEqual(["a", "c"]);
});

test("the old members choose the new ones, which then promise a new ballot", () => {
  const cluster = withLearner();
  const ballot = cluster.ballot(0);
  cluster.change(0, [0, 1, 2, 3]);
  cluster.carry(0, 3);
  expect(cluster.voters(0)).toEqual([0, 1, 2]);
  // Two of three choose the entry, but two of four cannot elect.
  cluster.carry(0, 1);
  expect([cluster.voters(0), cluster.leader()]).toEqual([[0, 1, 2, 3], null]);
  cluster.carry(0, 3);
  expect(cluster.leader()).toBe(0);
  expect(cluster.ballot(0)).toBeGreaterThan(ballot);
  expect(cluster.count({ type: "learn", from: 1 })).toBe(0);
});

test("a held change is forgotten with the leadership", () => {
  const cluster = ChangingCluster.founded(3, 4);
  cluster.propose(0, "a");
  cluster.change(0, ...ONE_LEARNER);
  cluster.stepDown(0);
  cluster.drop();
  cluster.elect(0);
  cluster.commit(0, "b");
  expect([cluster.commands(0), cluster.core(0).state.membersIndex]).toEqual([["a", "b"], 0]);
});

test("phase 1 that finds members among holes proposes nothing behind them", () => {
  const cluster = withLearner();
  // Only server 0 votes for the members in instance 2.
  cluster.change(0, [0, 1, 2, 3]);
  cluster.drop();
  // Server 1 knows nothing of them. Its command in instance 2 is lost, and a majority votes for the one in instance 3.
  cluster.elect(1, [2]);
  cluster.proposeTo(1, [], "lost");
  cluster.proposeTo(1, [2], "behind");
  cluster.crash(1);
  cluster.stepDown(0);
  cluster.silence();
  cluster.tick(2);
  cluster.until(
    () => cluster.core(2).state.isLeader(),
    () => cluster.deliver({ with: 2, where: ({ from, to }) => from === 0 || to === 0 }),
  );
  const { first, entries } = cluster.mail.map(({ message }) => message as Accept).find((m) => m.entries?.length > 0)!;
  expect([first, ...entries.map(({ type }) => type)]).toEqual([2, EntryType.members]);
  expect(cluster.propose(2, "refused")).toBe(0);
  cluster.deliverAll();
  cluster.commit(2, "later");
  expect([cluster.voters(2), cluster.commands(2)]).toEqual([
    [0, 1, 2, 3],
    ["behind", "later"],
  ]);
});

test("a leader whose phase 1 finds its own removal finishes it and then stays out", () => {
  const cluster = ChangingCluster.founded(3, 3);
  cluster.change(0, [0, 1]);
  cluster.deliver({ to: 1 });
  cluster.restart(0);
  cluster.drop();
  cluster.silence();
  cluster.tick(2);
  cluster.deliverAll();
  expect([cluster.voters(2), cluster.leader()]).toEqual([[0, 1], null]);
  cluster.sent.length = 0;
  cluster.run(5000);
  expect(cluster.leader()).not.toBe(null);
  expect(cluster.count({ from: 2 })).toBe(0);
});

test("a candidate that learns new members does not lead with the promises of the old ones", () => {
  const cluster = ChangingCluster.founded(5, 5, { config: { preVote: false } });
  cluster.change(0, [0, 1, 2, 4]);
  cluster.settle(0, 1, 2);
  cluster.silence();
  cluster.until(
    () => cluster.ballot(4) > cluster.ballot(0),
    () => cluster.tick(4),
  );
  cluster.carry(4, 3);
  cluster.carry(4, 1);
  expect([cluster.voters(4), cluster.core(4).state.role]).toEqual([[0, 1, 2, 4], "follower"]);
});

test("an acceptor refuses a proposer with older members, also for a later page, after a restart, and after compaction", () => {
  const cluster = withLearner();
  cluster.commit(0, "a");
  const promise = (fields: object): unknown => {
    cluster.silence();
    return cluster.ask(2, prepareOf({ ballot: 900_001, from: 3, ...fields }));
  };
  for (const disturb of [() => {}, () => cluster.restart(2), () => cluster.compact(2), () => cluster.restart(2)]) {
    disturb();
    expect(promise({})).toMatchObject({ granted: false, membersIndex: 1 });
  }
  expect(promise({ membersIndex: 1 })).toMatchObject({ granted: true });
});

test("a server knows the members after a restart, and the leader counts it only from then on", () => {
  const cluster = ChangingCluster.founded(3, 3);
  cluster.change(0, [0, 1, 2]);
  cluster.deliver({ to: 2 });
  cluster.settle(0, 1);
  const stored = (): number => cluster.core(0).state.progressOf(2)!.matchIndex;
  // Server 2 has a vote in every instance, but does not know that the first is chosen.
  cluster.propose(0, "a");
  cluster.carry(0, 2);
  expect(stored()).toBe(0);
  cluster.holdDisk(2);
  for (let i = 0; i < 2; i++) cluster.settle(0, 1, 2);
  expect([cluster.commitIndex(2), stored()]).toEqual([2, 0]);
  cluster.releaseDisk(2);
  cluster.deliverAll();
  expect(stored()).toBe(2);
  cluster.restart(2);
  expect(cluster.core(2).state.membersIndex).toBe(1);
});

test("a learner's votes choose nothing, and it neither campaigns nor takes over", () => {
  const cluster = withLearner();
  cluster.proposeTo(0, [3], "a");
  expect(cluster.commands(0)).toEqual([]);
  cluster.ask(3, { type: "takeOver", ballot: cluster.ballot(0), sender: 0, seq: 99 });
  for (let i = 0; i < 3; i++) cluster.tick(3);
  expect(cluster.count({ from: 3, type: "prepare" })).toBe(0);
});

test("a joining server asks the leader at the address in its heartbeat, and asks again after a loss", () => {
  const addresses: unknown[] = [];
  const cluster = ChangingCluster.founded(1, 2, {
    watch(n, sight) {
      if (n === 1 && sight.type === "effect" && sight.effect.type === "send") {
        addresses.push(sight.effect.member?.address);
      }
    },
  });
  cluster.commit(0, "a");
  cluster.change(0, [0], [1]);
  cluster.deliver({ to: 1 });
  cluster.lose({ type: "learn" });
  cluster.settle(0, 1);
  expect([cluster.commands(1), addresses]).toEqual([["a"], ["host0", "host0"]]);
  cluster.change(0, [0, 1]);
  cluster.settle(0, 1);
  cluster.sent.length = 0;
  cluster.commit(0, "b");
  expect(cluster.commands(1)).toEqual(["a", "b"]);
  expect(cluster.count({ where: ({ message }) => "leader" in message })).toBe(0);
});

test("until the members change, messages have the fields of cluster version 1", () => {
  const cluster = new ChangingCluster(3);
  cluster.elect(0, [1]);
  cluster.proposeTo(0, [1], "a");
  cluster.compact(0);
  cluster.settle(0, 1, 2);
  const sizes = Object.fromEntries(cluster.sent.map(({ message }) => [message.type, WIRE.encode(message).length]));
  expect(sizes).toEqual({ prepare: 6, prepareReply: 7, accept: 7, acceptReply: 7, learn: 6, learnReply: 4 });
  const { message } = cluster.sent.find((packet) => packet.message.type === "learnReply")!;
  expect(WIRE.encode(message)[3]).toHaveLength(7);
});

// ---- bugs that other implementations had

test("a server that has not learned of its promotion promises all the same", () => {
  const cluster = ChangingCluster.founded(2, 3);
  cluster.change(0, [0, 1], [2]);
  cluster.settle(0, 1, 2);
  cluster.change(0, [0, 1, 2]);
  cluster.settle(0, 1);
  cluster.crash(0);
  expect(cluster.voters(2)).toEqual([0, 1]);
  cluster.elect(1, [2]);
  cluster.commit(1, "a");
  expect(cluster.commands(2)).toEqual(["a"]);
});

test("a vote from before a server was removed and added again does not count", () => {
  const cluster = withLearner();
  cluster.propose(0, "a");
  cluster.deliver({ to: 3 });
  const late = cluster.delay({ from: 3 });
  cluster.change(0, [0, 1, 2]);
  cluster.settle(0, 1, 2);
  cluster.change(0, ...ONE_LEARNER);
  cluster.settle(0, 1, 2);
  cluster.arriveLate(late);
  expect(cluster.core(0).state.progressOf(3)).toMatchObject({ matchIndex: 0, hasReplied: false });
});

test("of two changes by two leaders, the one that was not chosen never takes effect", () => {
  const cluster = ChangingCluster.founded(4, 5);
  cluster.change(0, [0, 1, 2, 3], [4]);
  cluster.settle(0, 1, 2, 3, 4);
  cluster.change(0, [0, 1, 2, 3, 4]);
  cluster.settle(0, 4);
  cluster.restart(0);
  cluster.elect(1, [2, 3]);
  cluster.change(1, [1, 2, 3]);
  cluster.settle(1, 2, 3);
  cluster.proposeTo(1, [2], "a");
  // Servers 0, 3 and 4 would be a majority of the first change.
  expect(() => cluster.elect(0, [3, 4])).toThrow("does not win");
  cluster.run(5000);
  for (const n of [1, 2, 3]) expect([cluster.voters(n), cluster.commands(n)]).toEqual([[1, 2, 3], ["a"]]);
});

test("a lagging server follows a leader that it has never heard of", () => {
  const cluster = ChangingCluster.founded(3, 4);
  cluster.crash(2);
  cluster.change(0, ...ONE_LEARNER);
  cluster.settle(0, 1, 3);
  cluster.change(0, [0, 1, 2, 3]);
  cluster.settle(0, 1, 3);
  cluster.crash(0);
  cluster.restart(2);
  cluster.elect(3, [1, 2]);
  cluster.commit(3, "a");
  expect([cluster.voters(2), cluster.commands(2)]).toEqual([[0, 1, 2, 3], ["a"]]);
});

test("an isolated leader cannot shrink its quorum", () => {
  const cluster = ChangingCluster.founded(2, 2);
  cluster.isolate(0);
  cluster.change(0, [0]);
  cluster.run(5000);
  expect([cluster.voters(0), cluster.commitIndex(0), cluster.leader()]).toEqual([[0, 1], 0, null]);
});

test("a snapshot brings the members at its index, and the index of their entry", () => {
  const cluster = ChangingCluster.founded(3, 4);
  cluster.crash(2);
  cluster.change(0, ...ONE_LEARNER);
  cluster.settle(0, 1);
  cluster.proposeTo(0, [1], "a");
  const { list } = cluster.core(0).state.members;
  // These members are in the log when the snapshot is taken, but are not chosen.
  cluster.change(0, [0, 1, 2]);
  cluster.compact(0);
  cluster.drop();
  cluster.restart(2);
  cluster.tick(0);
  cluster.drop({ type: "accept", where: ({ message }) => (message as Accept).entries.length > 0 });
  cluster.deliverAll({ where: ({ message }) => message.type !== "acceptReply" });
  for (const n of [2, 3]) {
    cluster.restart(n);
    expect(cluster.core(n).state).toMatchObject({ members: { list }, membersIndex: 1, commitIndex: 2 });
  }
});
