import { describe, expect, test } from "vitest";

import { Members, makeEntry, type Entry } from "../../../consensus/index.js";
import type { PaxosEffect, PaxosInput, PaxosState, Vote } from "../../../paxos/internal.js";
import { SnapshotBlob } from "../../../runtime/index.js";
import type { Row } from "../../../storage/index.js";
import type { Invariant } from "../../../tools/sweep/invariant-list.js";
import { PaxosOracle } from "../../../tools/sweep/invariants/paxos-oracle.js";
import { OracleStory } from "../../harness/core/oracle-story.js";

const value = (term: number, text = `v${term}`): Entry => makeEntry(term, 0, new TextEncoder().encode(text));
const vote = (ballot: number, entry = value(ballot)): Row => [ballot, ...entry.toRow()];
const promised = (ballot: number, chosen = 0) => ({ hardState: [ballot, ballot % 3, chosen] });

/** The part of a core's state that the oracle looks at. */
function state(term: number, more: Partial<Record<keyof PaxosState, unknown>> = {}, votes: Record<number, Vote> = {}) {
  const log = {
    lastIncludedIndex: 0,
    voteAt: (instance: number) => votes[instance],
    entryAt: (instance: number) => votes[instance]!.entry,
    typeAt: (instance: number) => votes[instance]?.entry.type,
  };
  return {
    term,
    role: "follower",
    commitIndex: 0,
    chosenBefore: 0,
    log,
    config: {},
    members: new Members([0, 1, 2], 0),
    ...more,
  } as unknown as PaxosState;
}

class Story extends OracleStory<PaxosOracle> {
  constructor() {
    super(PaxosOracle);
  }

  vote(server: number, instance: number, ballot: number, entry?: Entry): this {
    return this.store(server, { firstIndex: instance, entries: [vote(ballot, entry)] });
  }

  step(server: number, now: PaxosState, input: PaxosInput = { type: "tick" }, effects: PaxosEffect[] = []): this {
    // A core announces each change of its commit index.
    const commit = { type: "commit", index: now.commitIndex };
    this.oracle.paxosStepped(this.event({ server, input, effects: [...effects, commit], state: now }));
    return this;
  }

  say(server: number, effect: object): this {
    this.oracle.paxosReleased(this.event({ server, effect, state: state(0) }));
    return this;
  }
}

const send = (message: object) => ({ type: "send", after: 0, to: 1, message });
const accept = (ballot: number, entries: readonly Entry[] = [], first = 1) =>
  send({ type: "accept", ballot, first, entries, commitIndex: 0 });

/** Servers 0 and 1 have voted for author 3's value of instance 1 in ballot 100_000, server 0's. */
const chosen = (): Story => {
  const story = new Story();
  for (const server of [0, 1]) story.store(server, promised(100_000)).vote(server, 1, 100_000);
  return story;
};

describe("chosen values", () => {
  test("a majority of votes in one ballot chooses, and the value may be proposed again", () => {
    const story = chosen().store(2, promised(100_001)).vote(2, 1, 100_001, value(100_000));
    story.step(2, state(100_001, { commitIndex: 1 }, { 1: { ballot: 100_001, entry: value(100_000) } }));
    expect(story.broken).toEqual([]);
  });

  test("another value in a higher ballot is a violation, with one vote or with two", () => {
    const story = chosen();
    for (const server of [1, 2]) story.store(server, promised(100_001)).vote(server, 1, 100_001, value(100_001));
    expect(story.broken).toContain("chosenProposed");
    expect(story.broken).toContain("oneValue");
  });

  test("votes for a chosen value count although the voters have voted again", () => {
    const story = new Story()
      .store(0, promised(100_000))
      .vote(0, 1, 100_000)
      .store(0, promised(100_002))
      .vote(0, 1, 100_002, value(100_002));
    expect(story.broken).toEqual([]);
    story.vote(1, 1, 100_000);
    expect(story.broken).toContain("chosenProposed");
  });

  test("a ballot has one value for an instance", () => {
    expect(new Story().vote(0, 1, 100_000).vote(1, 1, 100_000, value(100_000, "other")).broken).toContain(
      "oneProposal",
    );
  });

  test("a committed value must be the chosen one", () => {
    const vote = { ballot: 100_000, entry: value(100_000) };
    const story = new Story().vote(0, 1, 100_000);
    expect(story.step(0, state(100_000, { commitIndex: 1 }, { 1: vote })).broken).toContain("committedChosen");
    const other = chosen().step(2, state(100_000, { commitIndex: 1 }, { 1: { ballot: 2, entry: value(2) } }));
    expect(other.broken).toEqual(["committedChosen"]);
    expect(chosen().step(0, state(100_000, { commitIndex: 1 }, { 1: vote })).broken).toEqual([]);
  });
});

describe("acceptors", () => {
  test("never vote below a promise, except to record a chosen value", () => {
    expect(new Story().store(2, promised(100_002)).vote(2, 1, 100_000).broken).toEqual(["promiseKept"]);
    expect(chosen().store(2, promised(100_002)).vote(2, 1, 100_000).broken).toEqual([]);
  });

  test("keep promises and votes over a restart", () => {
    const story = new Story().store(0, promised(100_002)).start(0, promised(100_000));
    expect(story.broken).toEqual(["recovery", "promisesGrow"]);
    expect(chosen().start(0, promised(100_000)).broken).toContain("recovery");
    expect(chosen().start(0, { ...promised(100_000), entries: [vote(100_000)] }).broken).toEqual([]);
  });

  test("keep the votes beyond a snapshot, and replace none by one of a lower ballot", () => {
    const snapshot = { index: 1, metadata: [100_000], data: new SnapshotBlob([new Uint8Array(1)]) };
    const story = (): Story => chosen().vote(0, 2, 100_000, value(100_000, "b")).store(0, { snapshot });
    const kept = { ...promised(100_000), snapshot, entries: [vote(100_000, value(100_000, "b"))] };
    expect(story().start(0, kept).broken).not.toContain("recovery");
    expect(story().start(0, { ...kept, entries: [] }).broken).toContain("recovery");
    expect(story().vote(0, 2, 1, value(1)).broken).toContain("votesStay");
  });

  test("send nothing before it is durable", () => {
    const reply = {
      ballot: 100_000,
      requestBallot: 100_000,
      probe: false,
      granted: true,
      commitIndex: 0,
      votes: [],
      next: 0,
    };
    const promise = { type: "reply", after: 0, request: 1, message: { type: "prepareReply", ...reply } } as const;
    expect(new Story().say(1, promise).broken).toEqual(["saidDurable"]);
    expect(new Story().store(1, promised(100_000)).say(1, promise).broken).toEqual([]);
    const message = {
      type: "accept",
      ballot: 100_000,
      sender: 0,
      seq: 1,
      first: 1,
      entries: [value(100_000)],
      commitIndex: 0,
    } as const;
    const input = { type: "request", request: 1, message: { ...message, readContext: 0 } } as const;
    const answer = {
      type: "acceptReply",
      ballot: 100_000,
      seq: 1,
      readContext: 0,
      first: 1,
      count: 1,
      commitIndex: 0,
      wholeTo: 1,
    } as const;
    const voted = { type: "reply", after: 0, request: 1, message: answer } as const;
    const story = (): Story => new Story().store(1, promised(100_000)).step(1, state(100_000), input, [voted]);
    expect(story().say(1, voted).broken).toEqual(["saidDurable"]);
    expect(story().vote(1, 1, 100_000).say(1, voted).broken).toEqual([]);
  });

  test("report all their votes in a promise", () => {
    const message = {
      type: "prepare",
      ballot: 100_001,
      sender: 1,
      seq: 1,
      from: 1,
      probe: false,
      handover: 0,
    } as const;
    const input = { type: "request", request: 1, message } as const;
    const told = (votes: { instance: number; ballot: number; entry: Entry }[]): Invariant[] => {
      const rest = { ballot: 100_001, requestBallot: 100_001, probe: false, granted: true, commitIndex: 0, next: 0 };
      const reply = { type: "reply", after: 0, request: 1, message: { type: "prepareReply", ...rest, votes } } as const;
      return chosen().step(0, state(100_001), input, [reply]).broken;
    };
    expect(told([{ instance: 1, ballot: 100_000, entry: value(100_000) }])).toEqual([]);
    expect(told([])).toEqual(["votesTold"]);
  });
});

describe("proposers", () => {
  test("lead with durable promises of a majority", () => {
    const story = new Story().store(0, promised(100_000)).step(0, state(100_000, { role: "leader" }));
    expect(story.broken).toEqual(["promisedQuorum"]);
    const two = new Story()
      .store(0, promised(100_000))
      .store(2, promised(100_000))
      .step(0, state(100_000, { role: "leader" }));
    expect(two.broken).toEqual([]);
  });

  test("take over with the chosen values", () => {
    const story = (): Story => chosen().store(1, promised(100_001)).store(2, promised(100_001));
    expect(story().step(1, state(100_001, { role: "leader" })).broken).toEqual(["chosenProposed"]);
    const votes = { 1: { ballot: 100_001, entry: value(100_000) } };
    expect(story().step(1, state(100_001, { role: "leader" }, votes)).broken).toEqual([]);
    expect(story().step(1, state(100_001, { role: "leader", chosenBefore: 2 }, votes)).broken).toEqual([
      "committedChosen",
    ]);
  });

  test("use only their own ballots, each within one boot", () => {
    const story = new Story().store(0, promised(100_000)).say(0, accept(100_000));
    expect(story.broken).toEqual([]);
    expect(story.start(0, promised(100_000)).say(0, accept(100_000)).broken).toEqual(["ballotOwner"]);
    expect(new Story().store(1, promised(100_000)).say(1, accept(100_000)).broken).toEqual(["ballotOwner"]);
  });

  test("propose no other value than the chosen one, and none before their promise is durable", () => {
    expect(
      chosen()
        .store(1, promised(100_001))
        .say(1, accept(100_001, [value(100_001)])).broken,
    ).toEqual(["chosenProposed"]);
    expect(new Story().say(1, accept(100_001)).broken).toEqual(["saidDurable"]);
  });

  test("announce only chosen values", () => {
    const learnt = { type: "learnReply", seq: 1, commitIndex: 1, snapshot: null } as const;
    const told = { instance: 1, ballot: 100_000, entry: value(100_000) };
    const reply = { type: "reply", after: 0, request: 1, message: { ...learnt, chosen: [told] } } as const;
    expect(chosen().say(0, reply).broken).toEqual([]);
    const alone = new Story().store(0, promised(100_000)).vote(0, 1, 100_000);
    expect(alone.say(0, reply).broken).toEqual(["committedChosen"]);
  });
});
