import { expect, test } from "vitest";

import { RefusedMessageError } from "../../raft/core/index.js";
import { appendEntries, entriesFrom } from "../harness/core/core-messages.js";
import { logs, Story } from "../harness/core/story.js";

test("a shorter append that arrives late does not truncate the log", () => {
  // Leader 0 sends one entry to server 1, and the message is slow; it is sent again with two more.
  const story = Story.led();
  story.propose(0, "a");
  const slow = story.delay({ from: 0, to: 1 });
  story.propose(0, "b", "c");
  story.arriveLate(slow);
  story.carry(0, 1);
  // Server 1 has acknowledged three entries, and with them they are committed.
  story.expectMatch(0, 1, 3);
  story.expectCommitIndex(0, 3);
  // The slow message arrives once more: it ends after the first entry, and that is no reason to cut off the others.
  story.arriveLate(slow);
  story.expectLog(1, "1x3");
});

test("a follower's reply to a heartbeat acknowledges nothing beyond the heartbeat", () => {
  // Server 1 has a tail of an old leader, (3, term 2) and (4, term 2), which nobody else has.
  const story = new Story(3, { disks: logs("1x2", "1x2 2x2", "1x2") });
  story.elect(0, [2]);
  story.drop();
  // The new leader appends entries 3 and 4 of its own; nothing of them arrives anywhere.
  story.propose(0, "x", "y");
  story.drop();
  // An empty heartbeat reaches server 1 and succeeds: both have the entries in front of it.
  story.heartbeat(0);
  const heartbeats = story.deliver({ to: 1 });
  expect(heartbeats.map(({ message }) => message)).toMatchObject([{ entries: [] }]);
  story.deliver({ from: 1 });
  // The leader must not take the length of that log for its match: it counts nothing, and commits nothing.
  expect(story.core(0).state.progressOf(1)!.matchIndex).toBeLessThanOrEqual(2);
  story.expectCommitIndex(0, 0);
  // The entries are sent again in time, and then they are counted.
  story.run(500);
  story.expectLog(1, "1x2 3x2");
  story.expectCommitIndex(0, 4);
});

test("a rejection of an append from an earlier leadership does not rewind the follower's progress", () => {
  // Leader 0 has committed three entries everywhere, and put them into a snapshot; a heartbeat to server 1 is slow.
  const story = Story.led();
  story.commit(0, "a", "b", "c");
  story.compact(0);
  story.heartbeat(0);
  const slow = story.delay({ to: 1 });
  // Leadership goes to server 2 and comes back; server 1 learns of the new term before the slow message arrives.
  story.stepDown(0);
  story.elect(2, [1]);
  story.stepDown(2);
  story.drop();
  story.elect(0, [2]);
  story.drop();
  story.ask(1, appendEntries({ term: 3, leader: 0, prevLogIndex: 9, prevLogTerm: 1 }));
  story.drop();
  // It refuses the message of term 1, in a reply of term 3.
  story.arriveLate(slow);
  expect(story.mail.map(({ message }) => message)).toMatchObject([{ term: 3, success: false, index: 3 }]);
  // Leader 0 does not take that for a reply to what it sent in term 3: it sends nothing from far back.
  story.deliver();
  expect(story.core(0).state.progressOf(1)).toMatchObject({ state: "probe", nextIndex: 4 });
  expect(story.mail).toEqual([]);
});

test("a follower never truncates committed entries", () => {
  // Server 1 knows that two entries are committed.
  const story = Story.led();
  story.commit(0, "a", "b");
  story.expectCommitIndex(1, 2);
  // A message of a later term would put another entry in the place of the second one.
  const overwrite = appendEntries({
    term: 2,
    leader: 2,
    prevLogIndex: 1,
    prevLogTerm: 1,
    entries: entriesFrom(2, "2"),
  });
  expect(() => story.ask(1, overwrite)).toThrow(RefusedMessageError);
  // It is refused loudly, and what is committed is still there, on the disk too.
  story.expectCommitted(1, "a", "b");
  story.restart(1);
  story.expectLog(1, "1x2");
});

test("progress of a voter that is already ahead does not advance the commit index", () => {
  // Of five servers, leader 0 and server 1 have six entries, the others one.
  const story = Story.led(5);
  story.propose(0, "a");
  story.deliverAll();
  story.propose(0, "b", "c", "d", "e", "f");
  story.carry(0, 1);
  story.expectMatch(0, 1, 6);
  // That commits no more than the first: two of five are no majority.
  story.expectCommitIndex(0, 1);
  // Server 1 advances further; what the majority has is the same as before.
  story.propose(0, "g");
  story.carry(0, 1);
  story.expectCommitIndex(0, 1);
  // The third server makes the majority.
  story.carry(0, 3);
  story.expectCommitIndex(0, 7);
});

test("the completed write of an entry that was replaced meanwhile makes nothing durable", () => {
  // Three successive leaders write indexes 1 and 2 of server 0, faster than its disk can follow.
  const story = new Story(3);
  story.holdDisk(0);
  for (const [term, leader] of [
    [1, 1],
    [2, 2],
    [3, 1],
  ] as const) {
    story.ask(0, appendEntries({ term, leader, entries: entriesFrom(1, `${term}x2`) }));
  }
  expect(story.heldWrites(0)).toHaveLength(3);
  // The first write completes, then the second. The entries of both have been replaced.
  for (const durableIndex of [0, 0, 2]) {
    story.releaseDisk(0, 1);
    expect(story.core(0).state.durableIndex).toBe(durableIndex);
  }
  // Only the third leader is answered that its entries are there.
  const answers = story.mail.map(({ message }) => message);
  expect(answers.filter(({ term }) => term === 3)).toMatchObject([{ success: true, index: 2 }]);
});

test("a late completion of an earlier write does not lower the durable index", () => {
  // A server without peers has two commands in flight to the disk.
  const story = Story.led(1);
  story.holdDisk(0);
  story.propose(0, "a");
  story.propose(0, "b");
  const [first, second] = story.heldWrites(0).map(({ write }) => write);
  // The disk says that everything up to the second is done; then, late, that the first is.
  story.releaseDisk(0);
  story.act(0, (core) => core.step(story.now, { type: "persisted", write: first! }));
  // What is durable stays so: both are committed, and so is the next.
  expect(story.core(0).state).toMatchObject({ durableWrite: second, durableIndex: 2 });
  story.propose(0, "c");
  story.expectCommitted(0, "a", "b", "c");
});

test("an entry is never persisted before its term", () => {
  for (const reachedDisk of [0, 1]) {
    // Server 2 is sent an entry of term 5, and crashes after none or one of its writes.
    const story = new Story(3);
    story.holdDisk(2);
    story.ask(2, appendEntries({ term: 5, leader: 0, entries: entriesFrom(1, "5") }));
    story.crash(2, reachedDisk);
    story.restart(2);
    story.expectLog(2, reachedDisk === 0 ? "" : "5");
    expect(story.core(2).state.term).toBe(reachedDisk === 0 ? 0 : 5);
    // A leader of term 1 puts its own entry there only where that of term 5 never was.
    const old = story.ask(2, appendEntries({ term: 1, leader: 1, entries: entriesFrom(1, "1") }));
    expect(old).toMatchObject({ success: reachedDisk === 0 });
    story.expectLog(2, reachedDisk === 0 ? "1" : "5");
  }
});

test("an append is acknowledged only once it is durable", () => {
  // Server 2 receives nothing, and the disk of server 1 is slow.
  const story = Story.led();
  story.holdDisk(1);
  story.propose(0, "x");
  story.drop({ to: 2 });
  // The append arrives at server 1, twice; nothing is said and nothing committed before the write is done.
  const [append] = story.delay({ to: 1 });
  story.arriveLate([append!, append!]);
  story.carry(0, 1);
  // Nor is a heartbeat answered that speaks of it.
  expect(story.ask(1, appendEntries({ leader: 0, prevLogIndex: 1, prevLogTerm: 1 }))).toBeNull();
  story.expectCommitIndex(0, 0);
  expect(story.count({ from: 1 })).toBe(0);
  // Server 1 crashes, and comes back without the entry: nobody was promised it.
  story.crash(1);
  story.restart(1);
  story.expectLog(1, "");
  // Sent again and written, it is committed.
  story.run(500);
  story.expectCommitted(0, "x");
});

test("replication resumes after a whole window of appends is silently lost", () => {
  // The window holds four messages, ten commands arrive, and everything in flight is lost silently.
  const story = Story.led(3, { config: { maxInflightMessages: 4 } });
  for (let i = 1; i <= 10; i++) story.propose(0, `x${i}`);
  story.drop();
  const lostAt = story.now;
  // Heartbeats go on, and what gets no answer for half an election timeout is sent again.
  story.until(
    () => story.commitIndex(0) === 10,
    () => {
      story.heartbeat(0);
      story.deliverAll();
    },
  );
  expect(story.now - lostAt).toBeLessThanOrEqual(350);
});

test("a commit index beyond the follower's log commits the entries that it has, without a crash", () => {
  // Leader 0 commits ten entries with server 2; server 1 has none of them.
  const story = Story.led();
  story.drop();
  for (let i = 1; i <= 10; i++) story.propose(0, `x${i}`);
  story.carry(0, 2);
  story.drop();
  story.expectCommitIndex(0, 10);
  // A heartbeat tells it that ten are committed.
  story.heartbeat(0);
  const [heartbeat] = story.deliver({ to: 1 });
  expect(heartbeat!.message).toMatchObject({ leaderCommit: 10, prevLogIndex: 0, entries: [] });
  // It goes on with none, and then, with the entries, has all ten.
  story.expectCommitIndex(1, 0);
  story.run(500);
  story.expectCommitIndex(1, 10);
});
