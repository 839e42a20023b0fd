import { describe, expect, test } from "vitest";

import { defaultReplicaConfig, encodeMembers, EntryType, makeEntry, Persister } from "../../consensus/index.js";
import { decodeMembers, firstMemberList, type CoreOptions } from "../../consensus/index.js";
import { RaftCore, WIRE, type Request } from "../../raft/core/index.js";
import { encode, SeededRandom } from "../../runtime/index.js";
import { appendEntries, bytes, installSnapshot } from "../harness/core/core-messages.js";
import { listOf, MemberCluster } from "../harness/core/member-cluster.js";
import { SEED } from "../harness/runner/depth.js";

describe("known bugs of membership changes", () => {
  test("S05: a server that does not know of its promotion still votes", () => {
    const cluster = MemberCluster.after(3, 2, "0 1 (2)");
    cluster.change(0, "0 1 2");
    cluster.carry(0, 1);
    cluster.crash(0);
    cluster.drop();
    expect(cluster.membersOf(2)).toBe("0 1 (2)");
    cluster.elect(1, [2]);
    cluster.commit(1, "second");
    expect(cluster.committed(2).at(-1)).toBe("second");
  });

  test("S16: an acknowledgement from an earlier membership of the same server is ignored", () => {
    const cluster = MemberCluster.after(4, 3, "0 1 2 (3)");
    cluster.propose(0, "second");
    cluster.deliver({ to: 3 });
    const late = cluster.delay({ from: 3 });
    cluster.commitChange(0, "0 1 2");
    cluster.change(0, "0 1 2 (3)");
    cluster.arriveLate(late);
    expect(late).toHaveLength(1);
    expect(cluster.core(0).describe().followers.at(-1)).toMatchObject({ id: 3, matchIndex: 0, hasReplied: false });
  });

  test("S27: a new leader commits in its term before a change, so a rival change can never win", () => {
    const cluster = MemberCluster.after(5, 4, "0 1 2 3 (4)");
    cluster.change(0, "0 1 2 3 4");
    cluster.carry(0, 4);
    cluster.crash(0);
    cluster.drop();
    cluster.elect(1, [2, 3]);
    expect(() => cluster.change(1, "1 2 3 (4)")).toThrow("has not committed an entry of its term");
    cluster.propose(1, "own term");
    cluster.carry(1, 2, 3);
    cluster.change(1, "1 2 3 (4)");
    cluster.carry(1, 2);
    cluster.crash(1);
    cluster.drop();
    cluster.restart(0);
    expect(() => cluster.elect(0, [3, 4])).toThrow("does not win");
  });

  test("S30: a lagging server elects and follows a leader that it does not know", () => {
    const cluster = MemberCluster.after(4, 3);
    cluster.crash(2);
    cluster.commitChange(0, "0 1 2 (3)");
    cluster.commitChange(0, "0 1 2 3");
    cluster.crash(0);
    cluster.restart(2);
    expect(cluster.membersOf(2)).toBe("0 1 2");
    cluster.elect(3, [1, 2]);
    cluster.commit(3, "second");
    expect([cluster.membersOf(2), cluster.committed(2).at(-1)]).toEqual(["0 1 2 3", "second"]);
  });

  test("S31: an isolated leader cannot shrink its quorum to itself", () => {
    const cluster = MemberCluster.after(3, 3);
    cluster.isolate(0);
    cluster.change(0, "0 1");
    expect(() => cluster.change(0, "0")).toThrow("the last change is not committed");
    expect(cluster.commitIndex(0)).toBe(1);
  });

  test("S38: a snapshot has the list at its index, and carries it through a transfer and a restart", () => {
    const cluster = MemberCluster.after(5, 3);
    cluster.crash(2);
    cluster.commitChange(0, "0 1 2 (3)");
    cluster.change(0, "0 1 2 (3) (4)", 2);
    cluster.compact(0);
    cluster.restart(2);
    cluster.run(1000);
    cluster.restart(2);
    const { members, snapshot } = cluster.core(2).state;
    expect(snapshot).toMatchObject({ index: 2, members: [0, 1, 2], memberList: listOf("0 1 2 (3)") });
    expect(members.list).toEqual(listOf("0 1 2 (3) (4)", 2));
  });
});

describe("a leader", () => {
  test.each([
    ["0 1 2 3 4", 2, "the voters may differ by one server at most"],
    ["0 1 3", 2, "the voters may differ by one server at most"],
    ["0 1 2:new", 2, "the voters may differ by one server at most"],
    ["1 2", 2, "cannot remove itself"],
    ["0 1 (2:old)", 2, "cannot become a learner"],
    ["0 1 2", 1, "generation 1 is older"],
    ["0 1 2", 0, "the generation must be a positive integer"],
    ["0 1 2 (2)", 2, "distinct ids"],
    ["(0)", 2, "at least one member must be a voter"],
  ])("refuses to go from 0 1 2 (3) (4) to %s of generation %i", (notation, generation, reason) => {
    const cluster = MemberCluster.after(5, 3);
    cluster.change(0, "0 1 2:old (3) (4)", 2);
    cluster.deliverAll();
    expect(() => cluster.change(0, notation, generation)).toThrow(reason);
    expect(cluster.core(0).state.log.lastIndex).toBe(2);
  });

  test("changes nothing during a transfer", () => {
    const cluster = MemberCluster.after(3, 3);
    cluster.act(0, (core) => void core.transfer(cluster.now, 1));
    expect(() => cluster.change(0, "0 2")).toThrow("leadership is being transferred");
  });

  test("sends a removed server nothing more", () => {
    const cluster = MemberCluster.after(3, 3);
    cluster.sent.length = 0;
    cluster.commitChange(0, "0 1");
    expect(cluster.count({ to: 2 })).toBe(0);
  });

  test("keeps the progress of those who stay, and starts anew with a new incarnation", () => {
    const cluster = MemberCluster.after(4, 3, "0 1 2 (3:old)");
    const { state } = cluster.core(0);
    const before = state.followers;
    cluster.change(0, "0 1 2 (3:new)");
    expect(state.followers.map((progress, i) => progress === before[i])).toEqual([true, true, false]);
  });

  test("grows from a lone voter, and then needs the second one", () => {
    const cluster = MemberCluster.after(2, 1, "0 (1)", "0 1");
    cluster.propose(0, "second");
    expect(cluster.commitIndex(0)).toBe(3);
    cluster.deliverAll();
    expect(cluster.commitIndex(0)).toBe(4);
  });
});

describe("learners", () => {
  /** Only the learners answer leader 0. */
  function withLearnersAlone(): MemberCluster {
    const cluster = MemberCluster.after(4, 2, "0 1 (2) (3)");
    cluster.crash(1);
    return cluster;
  }

  test("receive entries but commit none", () => {
    const cluster = withLearnersAlone();
    cluster.commit(0, "second");
    expect([cluster.core(2).state.log.lastIndex, cluster.commitIndex(0)]).toEqual([3, 2]);
  });

  test("confirm no read", () => {
    const cluster = withLearnersAlone();
    const read = cluster.read(0);
    cluster.deliverAll();
    expect(cluster.reads.get(read)).toBe("waiting");
  });

  test("do not keep a leader in office, and never campaign", () => {
    const cluster = withLearnersAlone();
    cluster.run(5000);
    expect(cluster.leader()).toBeNull();
    expect(cluster.count({ from: 2, type: "requestVote" }) + cluster.count({ to: 2, type: "requestVote" })).toBe(0);
    expect(cluster.core(2).describe()).toMatchObject({ leader: null, members: [0, 1], learners: [2, 3] });
  });

  test("cannot take over", () => {
    const cluster = withLearnersAlone();
    cluster.commit(0, "second");
    const leader = cluster.core(0);
    expect(() => leader.transfer(cluster.now, 2)).toThrow("server 2 is a learner");
    leader.transfer(cluster.now);
    expect(leader.state.transferTarget).toBe(1);
    cluster.ask(2, { type: "timeoutNow", term: 1, leader: 0, seq: 99 });
    expect(cluster.core(2).state.role).toBe("follower");
  });

  test("do not make the leader defer a voter that the quorum needs", () => {
    const cluster = new MemberCluster(4, 2, { followerBatchMs: 50 }).begin();
    cluster.commit(0, "first");
    cluster.commitChange(0, "0 1 (2) (3)");
    cluster.propose(0, "second");
    cluster.carry(0, 2, 3);
    for (const follower of cluster.core(0).state.followers) follower.deferred = null;
    cluster.carry(0, 1);
    expect(cluster.core(0).state.progressOf(1)?.deferred).toBeNull();
  });
});

describe("a joining server", () => {
  const named = (notation: string) => [makeEntry(1, EntryType.members, encodeMembers(listOf(notation)))];

  function campaignsAfter(options: Partial<CoreOptions>, message?: Request): boolean {
    const rest = {
      config: defaultReplicaConfig,
      random: new SeededRandom(SEED),
      stored: new Persister().load(),
      now: 0,
    };
    const core = new RaftCore({ me: 0, members: [0], incarnation: "new", isJoining: true, ...rest, ...options });
    if (message !== undefined) core.step(0, { type: "request", request: 1, message });
    core.step(0, { type: "persisted", write: core.state.lastWrite });
    core.step(core.deadline(), { type: "tick" });
    return core.state.role !== "follower";
  }

  test("campaigns only once its log names its incarnation as a voter", () => {
    expect(campaignsAfter({})).toBe(false);
    expect(campaignsAfter({ isJoining: () => true })).toBe(false);
    expect(campaignsAfter({}, installSnapshot({ lastIncludedIndex: 9, members: [0, 1] }))).toBe(false);
    const after = (notation: string): boolean => campaignsAfter({}, appendEntries({ entries: named(notation) }));
    expect(["0 1", "0:old 1", "(0:new) 1", "0:new 1"].map(after)).toEqual([false, false, false, true]);
    expect(campaignsAfter({ isJoining: false }, appendEntries({ entries: named("0:old 1") }))).toBe(false);
    expect(campaignsAfter({ isJoining: () => false })).toBe(true);
  });

  test("may take a snapshot before it has members, and a first member that receives it keeps its own", () => {
    const cluster = MemberCluster.after(4, 3);
    cluster.crash(2);
    cluster.commit(0, "second");
    cluster.change(0, "0 1 2 (3)");
    cluster.deliver({ to: 3 });
    cluster.carry(0, 3);
    cluster.compact(3, bytes("early"));
    cluster.restart(3);
    expect(cluster.core(3).state.snapshot).toMatchObject({ index: 2, members: [] });
    expect(cluster.membersOf(3)).toBe("0 1 2 (3)");
    cluster.restart(2);
    const early = installSnapshot({ leader: 0, lastIncludedIndex: 2, members: [], data: bytes("early"), size: 5 });
    cluster.ask(2, WIRE.decodeRequest("installSnapshot", WIRE.encode(early)));
    cluster.restart(2);
    expect([cluster.core(2).state.snapshotIndex, cluster.membersOf(2)]).toEqual([2, "0 1 2"]);
  });
});

describe("the form of a list", () => {
  test("of generation 0 is its ids, as in cluster version 1", () => {
    expect(encodeMembers(firstMemberList([2, 0]))).toEqual(encode([2, 0]));
    expect(decodeMembers(encode([2, 0]))).toEqual(firstMemberList([2, 0]));
    expect(WIRE.encode(installSnapshot({}))).toHaveLength(9);
  });

  test("of a later generation survives the wire", () => {
    const message = installSnapshot({ memberList: listOf("0:a 1 (2:c)", 7) });
    expect(WIRE.decodeRequest("installSnapshot", WIRE.encode(message))).toEqual(message);
  });

  test.each([[[1, []]], [[0, [[0, "", "", true]]]], [[1, [null]]], [[1, [[0, 5, "", true]]]], [[1, [[0, "", ""]]]]])(
    "is refused if it is %j",
    (packed) => expect(() => decodeMembers(encode(packed))).toThrow(expect.objectContaining({ code: "BAD_MESSAGE" })),
  );
});

test("a server believes that it is removed only from a server that has passed the entry that added it", () => {
  const cluster = MemberCluster.after(4, 3, "0 1 2", "0 1 2 (3)");
  const { memberHistory, commitIndex } = cluster.core(3).state;
  const without = (generation: number) => listOf("0 1 2", generation);
  expect(memberHistory.provesRemoval(without(1), 2, commitIndex)).toBe(false);
  expect(memberHistory.provesRemoval(without(1), 4, commitIndex)).toBe(true);
  // While its own entry is not known to be committed, only a newer generation shows that it will not be added again.
  expect([1, 2].map((generation) => memberHistory.provesRemoval(without(generation), 4, 0))).toEqual([false, true]);
});
