// @module-tag quick

import { expect, test } from "vitest";

import { proposerOf } from "../../paxos/core/ballots.js";
import { PaxosCore } from "../../paxos/core/index.js";
import type { Effect, Reply, Request } from "../../paxos/core/index.js";
import { defaultReplicaConfig, EntryType, makeEntry, type Entry } from "../../consensus/core/index.js";
import { SnapshotBlob, SeededRandom } from "../../runtime/index.js";
import { EMPTY, type StoredState } from "../../storage/index.js";
import { SEED } from "../harness/runner/depth.js";

const MEMBERS = [0, 1, 2];

/** Server 0 of three, whose disk is done with a write when the test says so. */
class Acceptor {
  readonly core: PaxosCore;
  #requests = 0;
  #written = 0;

  constructor(stored: StoredState = EMPTY, { leaseReads = false } = {}) {
    const config = { ...defaultReplicaConfig, preVote: false, leaseReads };
    this.core = new PaxosCore({ me: 0, members: MEMBERS, config, random: new SeededRandom(SEED), stored, now: 0 });
  }

  ask(message: Request): { effects: readonly Effect[]; answer: Reply; after: number } {
    const request = ++this.#requests;
    // Pose as a leadership transfer from the current leader, which the acceptor would otherwise protect.
    const wished = message.type === "prepare" ? { ...message, handover: this.core.state.term } : message;
    this.core.step(this.core.state.now, { type: "request", request, message: wished });
    const effects = this.core.takeEffects();
    for (const effect of effects) if (effect.type === "persist") this.#written = effect.write;
    const reply = effects.find((effect) => effect.type === "reply");
    if (reply?.type !== "reply") throw new Error("there is no answer");
    return { effects, answer: reply.message, after: reply.after };
  }

  persisted(): readonly Effect[] {
    this.core.step(this.core.state.now, { type: "persisted", write: this.#written });
    return this.core.takeEffects();
  }
}

const value = (term: number, text: string): Entry => makeEntry(term, EntryType.command, new TextEncoder().encode(text));

const prepare = (ballot: number, from = 1): Request => ({
  type: "prepare",
  ballot,
  sender: proposerOf(ballot),
  seq: 1,
  from,
  probe: false,
  handover: 0,
});

const accept = (ballot: number, first: number, entries: readonly Entry[], commitIndex = 0): Request => ({
  type: "accept",
  ballot,
  sender: proposerOf(ballot),
  seq: 2,
  first,
  entries,
  commitIndex,
  readContext: 7,
});

test("a promise waits for the disk, and so does a vote", () => {
  const acceptor = new Acceptor();
  const promised = acceptor.ask(prepare(100_001));
  expect(promised.answer).toMatchObject({ granted: true, ballot: 100_001 });
  expect(promised.effects).toContainEqual(
    expect.objectContaining({ type: "persist", write: promised.after, hardState: [100_001, 1, 0] }),
  );
  const voted = acceptor.ask(accept(100_001, 1, [value(100_001, "a")]));
  expect(voted.answer).toMatchObject({ ballot: 100_001, first: 1, count: 1 });
  expect(voted.after).toBeGreaterThan(promised.after);
});

test("the answer to a probe does not wait for a vote that is being synced", () => {
  const acceptor = new Acceptor();
  const promised = acceptor.ask(prepare(100_001));
  acceptor.persisted();
  acceptor.ask(accept(100_001, 1, [value(100_001, "a")]));
  const probed = acceptor.ask({ ...prepare(200_002), probe: true });
  expect(probed.after).toBeLessThanOrEqual(promised.after);
});

test("a refusal is not a vote, even if it carries the ballot in which the sender leads again", () => {
  const acceptor = new Acceptor();
  acceptor.ask(prepare(100_001));
  acceptor.ask(prepare(200_001));
  // Server 1 has led in ballot 100_001, and leads in 7: its accept of then comes late.
  const late = acceptor.ask(accept(100_001, 1, [value(100_001, "a")]));
  expect(late.answer).toMatchObject({ ballot: 200_001, count: 0, readContext: 0 });
  expect(acceptor.core.state.log.voteAt(1)).toBeUndefined();
});

test("a promise reports every vote, each with the ballot and the value of its instance", () => {
  const acceptor = new Acceptor();
  acceptor.ask(accept(100_001, 1, [value(100_001, "a"), value(100_001, "b")]));
  acceptor.ask(accept(100_002, 2, [value(100_002, "c")]));
  const { answer } = acceptor.ask(prepare(200_001));
  expect(answer).toMatchObject({
    votes: [
      { instance: 1, ballot: 100_001, entry: { term: 100_001 } },
      { instance: 2, ballot: 100_002, entry: { term: 100_002 } },
    ],
  });
});

test("a vote of an earlier ballot is not taken for what the leader says is chosen", () => {
  const acceptor = new Acceptor();
  acceptor.ask(accept(100_001, 1, [value(100_001, "a")]));
  acceptor.ask(accept(100_002, 2, [value(100_002, "b")], 2));
  expect(acceptor.core.state.commitIndex).toBe(0);
  acceptor.ask(accept(100_002, 1, [value(100_001, "a")], 2));
  expect(acceptor.core.state.commitIndex).toBe(2);
});

test("votes are stored at their instances, and the commit index piggybacks on the next write", () => {
  const acceptor = new Acceptor();
  const writes = (effects: readonly Effect[]) => effects.filter((effect) => effect.type === "persist");
  const values = [value(100_001, "b"), value(100_001, "c")];
  const [first] = writes(acceptor.ask(accept(100_001, 2, values)).effects);
  expect(first).toMatchObject({
    hardState: [100_001, 1, 0],
    firstIndex: 2,
    entries: values.map(({ data }) => [100_001, 100_001, 0, data]),
  });
  // The leader says that the first two are chosen: that alone is not worth a write.
  acceptor.ask(accept(100_001, 1, [value(100_001, "a")], 2));
  expect(writes(acceptor.ask(accept(100_001, 4, [], 2)).effects)).toEqual([]);
  const [next] = writes(acceptor.ask(accept(100_001, 4, [value(100_001, "d")], 2)).effects);
  expect(next).toMatchObject({ hardState: [100_001, 1, 2], firstIndex: 4 });
});

test("a snapshot replaces the votes up to its index, and no others", () => {
  const acceptor = new Acceptor();
  acceptor.ask(accept(100_001, 1, [value(100_001, "a"), value(100_001, "b"), value(100_001, "c")], 2));
  acceptor.persisted();
  acceptor.core.compact(0, 2, new SnapshotBlob([new Uint8Array(3)]));
  const [write, ...others] = acceptor.core.takeEffects().filter((effect) => effect.type === "persist");
  expect(write).toMatchObject({
    snapshot: { index: 2, metadata: [100_001, [0, 1, 2]] },
    isInstalled: false,
    truncateFrom: 0,
    entries: [],
  });
  expect(others).toEqual([]);
  expect(acceptor.core.state.log.voteAt(3)).toMatchObject({ ballot: 100_001 });
});

test("a snapshot from another server must be durable before anything depends on it", () => {
  const acceptor = new Acceptor();
  acceptor.ask(accept(100_001, 9, [], 8));
  const chunk = {
    index: 8,
    term: 100_001,
    members: [0, 1, 2],
    ballot: 100_001,
    size: 5,
    offset: 0,
    data: new Uint8Array(5),
  };
  const message: Reply = {
    type: "learnReply",
    seq: acceptor.core.state.seq,
    commitIndex: 8,
    chosen: [],
    snapshot: chunk,
  };
  acceptor.core.step(0, { type: "reply", from: 1, message });
  const effects = acceptor.core.takeEffects();
  const write = effects.find((effect) => effect.type === "persist" && effect.snapshot !== null);
  expect(write).toMatchObject({ isInstalled: true, truncateFrom: 0 });
  expect(effects).toContainEqual(
    expect.objectContaining({ type: "restore", after: (write as { write: number }).write }),
  );
});

test("a restarted proposer never uses a ballot again", () => {
  const acceptor = new Acceptor({ ...EMPTY, hardState: [300_002, 2, 0] });
  acceptor.core.step(5000, { type: "tick" });
  expect(acceptor.core.state.role).toBe("candidate");
  expect(acceptor.core.state.term).toBe(400_000);
});

test("with leases, an acceptor that starts again protects the leader whom it may just have promised one", () => {
  const stored = { ...EMPTY, hardState: [100_001, 1, 0] };
  const grants = (acceptor: Acceptor, now: number): boolean => {
    acceptor.core.step(now, { type: "request", request: 1, message: prepare(200_002) });
    const reply = acceptor.core.takeEffects().find((effect) => effect.type === "reply");
    return reply?.type === "reply" && reply.message.type === "prepareReply" && reply.message.granted;
  };
  const { electionTimeoutMinMs } = defaultReplicaConfig;
  const acceptor = new Acceptor(stored, { leaseReads: true });
  expect(grants(acceptor, electionTimeoutMinMs - 1)).toBe(false);
  expect(grants(acceptor, electionTimeoutMinMs)).toBe(true);
  expect(grants(new Acceptor(stored), 0)).toBe(true);
  // One that has never promised anything has promised no lease.
  expect(grants(new Acceptor(EMPTY, { leaseReads: true }), 0)).toBe(true);
});

test("a server whose campaigns timed out on slow promises gives other candidates more time too", () => {
  const waits = [0, 1, 2, 9].map((unheardBallots) => {
    const acceptor = new Acceptor();
    acceptor.core.state.unheardBallots = unheardBallots;
    acceptor.ask(prepare(100_001));
    return acceptor.core.state.electionDeadline;
  });
  const { electionTimeoutMinMs: min, electionTimeoutMaxMs: max } = defaultReplicaConfig;
  // Each began with the same random timeout.
  expect(waits.map((wait) => (wait - waits[0]!) / max)).toEqual([0, 1, 3, 7].map((n) => expect.closeTo(n, 9)));
  expect(waits[0]).toBeGreaterThanOrEqual(min);
});
