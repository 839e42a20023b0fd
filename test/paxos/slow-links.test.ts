// @module-tag quick

import { expect, test } from "vitest";

import { defaultReplicaConfig, EntryType, makeEntry } from "../../consensus/core/index.js";
import { PaxosCore } from "../../paxos/core/index.js";
import { SeededRandom } from "../../runtime/index.js";
import { EMPTY } from "../../storage/index.js";
import { SEED } from "../harness/runner/depth.js";

const config = { ...defaultReplicaConfig, preVote: true, lossyNetwork: true };

const makeCore = (): PaxosCore =>
  new PaxosCore({ me: 0, members: [0, 1, 2], config, random: new SeededRandom(SEED), stored: EMPTY, now: 0 });

test("a candidate that wins its pre-votes and hears no promise in time doubles its wait", () => {
  const core = makeCore();
  const { state } = core;
  const grant = { type: "prepareReply", probe: true, granted: true, commitIndex: 0, votes: [], next: 0 } as const;
  /** Begins a ballot, and returns the number of election timeouts that it may take. */
  const campaign = (): number => {
    const now = state.electionDeadline;
    core.step(now, { type: "tick" });
    const message = { ...grant, ballot: state.term, requestBallot: state.nextTerm() };
    core.step(now, { type: "reply", from: 1, message });
    core.step(now, { type: "persisted", write: state.lastWrite });
    expect(state.role).toBe("candidate");
    return Math.ceil((state.electionDeadline - now) / config.electionTimeoutMaxMs);
  };
  expect(Array.from({ length: 7 }, campaign)).toEqual([1, 2, 4, 8, 16, 32, 32]);
});

test("a learner catches up although each reply takes longer than its first timeout", () => {
  const core = makeCore();
  const ballot = 100_001;
  const chosen = [{ instance: 1, ballot, entry: makeEntry(ballot, EntryType.command, Uint8Array.of(1)) }];
  const reply = { type: "learnReply", commitIndex: 1, chosen, snapshot: null } as const;
  const heartbeat = {
    type: "accept",
    ballot,
    sender: 1,
    first: 2,
    entries: [],
    commitIndex: 1,
    readContext: 0,
  } as const;
  const roundTripMs = 2 * config.electionTimeoutMinMs;
  const inFlight: { dueAt: number; from: number; seq: number }[] = [];
  for (let beat = 1; beat <= 100; beat++) {
    const now = beat * config.heartbeatMs;
    core.step(now, { type: "request", request: beat, message: { ...heartbeat, seq: beat } });
    while (inFlight[0] !== undefined && inFlight[0].dueAt <= now) {
      const { from, seq } = inFlight.shift()!;
      core.step(now, { type: "reply", from, message: { ...reply, seq } });
    }
    for (const effect of core.takeEffects()) {
      if (effect.type !== "send" || effect.message.type !== "learn") continue;
      inFlight.push({ dueAt: now + roundTripMs, from: effect.to, seq: effect.message.seq });
    }
  }
  expect(core.state.commitIndex).toBe(1);
});

test("a follower asks its leader again after a lost request, and not only the next server", () => {
  const core = makeCore();
  const heartbeat = { type: "accept", ballot: 100_001, sender: 1, first: 2, entries: [], commitIndex: 1 } as const;
  const asked: number[] = [];
  for (let beat = 1; beat <= 3; beat++) {
    const now = beat * config.heartbeatMs;
    core.step(now, { type: "request", request: beat, message: { ...heartbeat, seq: beat, readContext: 0 } });
    for (const effect of core.takeEffects()) {
      if (effect.type !== "send" || effect.message.type !== "learn") continue;
      asked.push(effect.to);
      core.step(now, { type: "unanswered", to: effect.to, seq: effect.message.seq });
    }
  }
  expect(asked).toEqual([1, 1, 1]);
});
