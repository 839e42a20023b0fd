import { expect, test } from "vitest";

import { PaxosCore } from "../../paxos/core/index.js";
import type { Accept, AcceptReply, Effect, InstanceVote, PrepareReply } from "../../paxos/core/index.js";
import { defaultReplicaConfig, EntryType, makeEntry, type Entry } from "../../consensus/core/index.js";
import { SeededRandom } from "../../runtime/index.js";
import { EMPTY } from "../../storage/index.js";
import { SEED } from "../harness/runner/depth.js";

const value = (term: number, text: string): Entry => makeEntry(term, EntryType.command, new TextEncoder().encode(text));

const textOf = ({ data, type }: Entry): string => (type === EntryType.noop ? "no-op" : new TextDecoder().decode(data));

/** Returns server 0 of `size`, which has just started its first campaign, in ballot 100000. */
class Proposer {
  readonly core: PaxosCore;
  constructor(size = 3, preVote = false, settings = {}) {
    const members = Array.from({ length: size }, (_, i) => i);
    const config = { ...defaultReplicaConfig, preVote, ...settings };
    this.core = new PaxosCore({ me: 0, members, config, random: new SeededRandom(SEED), stored: EMPTY, now: 0 });
    this.core.step(5000, { type: "tick" });
  }

  /** The acceptor `from` promises, and tells of these votes. */
  promise(from: number, votes: readonly InstanceVote[] = [], more: Partial<PrepareReply> = {}): void {
    const ballot = 100_000;
    const message = { ballot, requestBallot: ballot, probe: false, granted: true, commitIndex: 0, votes, next: 0 };
    this.core.step(this.core.state.now, {
      type: "reply",
      from,
      message: { type: "prepareReply", ...message, ...more },
    });
  }

  /** The acceptor `from` has voted in instance 1, in this ballot; `more` may say otherwise. */
  voted(from: number, ballot: number, more: Partial<AcceptReply> = {}): void {
    const message = {
      type: "acceptReply",
      ballot,
      seq: 99,
      readContext: 0,
      first: 1,
      count: 1,
      commitIndex: 0,
      wholeTo: 1,
    } as const;
    this.core.step(this.core.state.now, { type: "reply", from, message: { ...message, ...more } });
  }

  /** All that was written is durable. */
  persisted(): void {
    this.core.step(5000, { type: "persisted", write: this.core.state.lastWrite });
  }

  /** What it asks server 1 to vote for. */
  asked(): { instance: number; text: string }[] {
    this.core.flush(5000);
    const sent = this.core
      .takeEffects()
      .filter(isAccept)
      .map(({ message }) => message);
    return sent.flatMap(({ entries, first }) =>
      entries.map((each, i) => ({ instance: first + i, text: textOf(each) })),
    );
  }
}

function isAccept(effect: Effect): effect is Effect & { message: Accept } {
  return effect.type === "send" && effect.to === 1 && effect.message.type === "accept";
}

const vote = (instance: number, ballot: number, text: string): InstanceVote => ({
  instance,
  ballot,
  entry: value(ballot, text),
});

test("its own promise counts once it is durable", () => {
  const proposer = new Proposer();
  proposer.promise(1);
  expect(proposer.core.state.role).toBe("candidate");
  proposer.persisted();
  expect(proposer.core.state.role).toBe("leader");
});

test("of the votes in an instance, that of the highest ballot is proposed again", () => {
  const proposer = new Proposer(5);
  proposer.persisted();
  proposer.promise(1, [vote(1, 3, "c"), vote(2, 2, "x")]);
  proposer.promise(2, [vote(1, 1, "a"), vote(2, 4, "y")]);
  expect(proposer.asked()).toEqual([
    { instance: 1, text: "c" },
    { instance: 2, text: "y" },
  ]);
});

test("a hole between votes is filled with a no-op, and nothing moves to another instance", () => {
  const proposer = new Proposer();
  proposer.persisted();
  proposer.promise(1, [vote(2, 1, "b"), vote(4, 2, "d")]);
  expect(proposer.asked().map(({ instance, text }) => `${instance}: ${text}`)).toEqual([
    "1: no-op",
    "2: b",
    "3: no-op",
    "4: d",
  ]);
});

test("a promise counts once all of its votes have arrived", () => {
  const proposer = new Proposer();
  proposer.persisted();
  proposer.promise(1, [vote(1, 1, "a")], { next: 2 });
  expect(proposer.core.state.role).toBe("candidate");
  proposer.promise(1, [vote(2, 1, "b")]);
  expect(proposer.asked().map(({ text }) => text)).toEqual(["a", "b"]);
});

test.each([false, true])("a partly received promise is discarded with its ballot, preVote: %s", (preVote) => {
  const proposer = new Proposer(3, preVote);
  proposer.promise(2, [], { ballot: 0, probe: true });
  proposer.promise(1, [vote(1, 1, "a")], { next: 2 });
  // Another server leads for a while, and its chosen values go into a snapshot.
  const entries = [value(100_001, "b"), value(100_001, "c"), value(100_001, "d")];
  const accept = { type: "accept", sender: 1, seq: 1, ballot: 100_001, first: 1, entries, commitIndex: 3 } as const;
  proposer.core.step(5000, { type: "request", request: 1, message: { ...accept, readContext: 0 } });
  proposer.persisted();
  proposer.core.takeEffects();
  proposer.core.step(20_000, { type: "tick" });
  const asked = proposer.core.takeEffects().flatMap((effect) => (effect.type === "send" ? [effect.message] : []));
  // An acceptor refuses a candidate that would need its snapshot. This server does not need it.
  expect(asked).toMatchObject([1, 2].map(() => ({ type: "prepare", probe: preVote, from: 4 })));
});

test("its own vote counts once it is durable", () => {
  const proposer = new Proposer();
  proposer.persisted();
  proposer.promise(1, [vote(1, 1, "a")]);
  proposer.voted(1, 100_000);
  expect(proposer.core.state.commitIndex).toBe(0);
  proposer.persisted();
  expect(proposer.core.state.commitIndex).toBe(1);
});

test("a leader that is refused steps down", () => {
  const proposer = new Proposer();
  proposer.persisted();
  proposer.promise(1);
  expect(proposer.core.state.role).toBe("leader");
  proposer.voted(1, 200_001, { count: 0 });
  expect(proposer.core.state).toMatchObject({ role: "follower", term: 200_001, leader: null });
});

test("votes in its own earlier ballot do not count in the current one", () => {
  const proposer = new Proposer();
  proposer.persisted();
  proposer.promise(1, [vote(1, 1, "a")]);
  proposer.voted(1, 100_001, { count: 0 });
  proposer.persisted();
  proposer.core.step(9000, { type: "tick" });
  expect(proposer.core.state.term).toBe(200_000);
  proposer.core.step(9000, { type: "persisted", write: proposer.core.state.lastWrite });
  proposer.promise(2, [], { ballot: 200_000, requestBallot: 200_000 });
  expect(proposer.core.state.role).toBe("leader");
  proposer.core.step(9000, { type: "persisted", write: proposer.core.state.lastWrite });
  // Server 1 has voted in ballot 100_000; that comes only now.
  proposer.voted(1, 100_000);
  expect(proposer.core.state.commitIndex).toBe(0);
  proposer.voted(1, 200_000);
  expect(proposer.core.state.commitIndex).toBe(1);
});

test.each(["before it leads again", "after that"])(
  "its own vote under an earlier leadership counts for nothing in this one, durable %s",
  (when) => {
    const proposer = new Proposer();
    const { core } = proposer;
    proposer.persisted();
    proposer.promise(1, [vote(1, 1, "a")]);
    const late = core.state.lastWrite;
    proposer.voted(1, 100_001, { count: 0 });
    if (when !== "after that") core.step(5000, { type: "persisted", write: late });
    // The timer runs out at once. Later, the server would wait for its slow disk.
    core.state.electionDeadline = 5000;
    core.step(5000, { type: "tick" });
    // The others are a majority without this server's own promise.
    const promise = {
      requestBallot: 200_000,
      probe: false,
      granted: true,
      commitIndex: 0,
      votes: [],
      next: 0,
    } as const;
    for (const from of [1, 2]) {
      core.step(9000, { type: "reply", from, message: { type: "prepareReply", ballot: 200_000, ...promise } });
    }
    expect(core.state.role).toBe("leader");
    if (when === "after that") core.step(9000, { type: "persisted", write: late });
    // Its vote in ballot 200_000 is not durable yet, and server 1 alone is no majority.
    proposer.voted(1, 200_000);
    expect(core.state.commitIndex).toBe(0);
    core.step(9000, { type: "persisted", write: core.state.lastWrite });
    expect(core.state.commitIndex).toBe(1);
  },
);

test("a leader that lacks a chosen value asks its first source again before it prepares anew", () => {
  const proposer = new Proposer();
  const { core } = proposer;
  proposer.persisted();
  proposer.promise(1, [], { commitIndex: 1 });
  const asked: number[] = [];
  // Each request fails, and the next heartbeat comes an election timeout later.
  for (let round = 1; round <= 4; round++) {
    proposer.voted(2, 100_000, { count: 0, wholeTo: 0 });
    const now = core.state.now + defaultReplicaConfig.electionTimeoutMinMs;
    core.step(now, { type: "tick" });
    for (const effect of core.takeEffects()) {
      if (effect.type !== "send" || effect.message.type !== "learn") continue;
      asked.push(effect.to);
      core.step(now, { type: "unanswered", to: effect.to, seq: effect.message.seq });
    }
  }
  expect(asked).toEqual([1, 2, 1]);
  expect(core.state).toMatchObject({ role: "candidate", term: 200_000 });
});

test("a new leader gives its connections an election timeout to open before it prepares anew", () => {
  const proposer = new Proposer(3, false, { heartbeatMs: 50, electionTimeoutMinMs: 500, checkQuorum: false });
  const { core } = proposer;
  proposer.persisted();
  proposer.promise(1, [], { commitIndex: 1 });
  const electedAt = core.state.now;
  let failures = 0;
  // Without an open connection, each request fails at once.
  for (let elapsedMs = 50; elapsedMs < 500; elapsedMs += 50) {
    const now = electedAt + elapsedMs;
    core.step(now, { type: "tick" });
    for (const effect of core.takeEffects()) {
      if (effect.type !== "send" || effect.message.type !== "learn") continue;
      failures++;
      core.step(now, { type: "unanswered", to: effect.to, seq: effect.message.seq });
    }
  }
  expect(core.state).toMatchObject({ role: "leader", term: 100_000 });
  expect(failures).toBeGreaterThan(3);
  core.step(electedAt + 550, { type: "tick" });
  expect(core.state).toMatchObject({ role: "candidate", term: 200_000 });
});

test("a leader does not wait a second time for a source that has stalled", () => {
  const proposer = new Proposer(3, false, { lossyNetwork: false, checkQuorum: false });
  const { core } = proposer;
  proposer.persisted();
  proposer.promise(1, [], { commitIndex: 1 });
  const asked: number[] = [];
  // Server 1 keeps its connection open and never replies.
  for (let round = 1; round <= 30 && core.state.role === "leader"; round++) {
    const now = core.state.now + defaultReplicaConfig.electionTimeoutMinMs;
    core.step(now, { type: "tick" });
    for (const effect of core.takeEffects()) {
      if (effect.type !== "send" || effect.message.type !== "learn") continue;
      asked.push(effect.to);
      if (effect.to === 2) core.step(now, { type: "unanswered", to: 2, seq: effect.message.seq });
    }
  }
  expect(asked).toEqual([1, 2]);
  expect(core.state.role).toBe("candidate");
});

test("on a lossy network, a leader asks the next server if its source stays silent", () => {
  const proposer = new Proposer(3, false, { lossyNetwork: true, checkQuorum: false });
  const { core } = proposer;
  proposer.persisted();
  proposer.promise(1, [], { commitIndex: 1 });
  const { electionTimeoutMinMs, heartbeatMs } = defaultReplicaConfig;
  const endMs = core.state.now + electionTimeoutMinMs;
  const asked: number[] = [];
  // Server 1 is cut off, and nothing reports its requests as lost.
  while (core.state.now < endMs) {
    core.step(core.state.now + heartbeatMs, { type: "tick" });
    for (const effect of core.takeEffects()) {
      if (effect.type === "send" && effect.message.type === "learn") asked.push(effect.to);
    }
  }
  expect(asked.slice(0, 2)).toEqual([1, 2]);
});
