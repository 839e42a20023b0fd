import { describe, expect, test } from "vitest";

import type { StoredState } from "../../../raft/index.js";
import { SeededRandom } from "../../../runtime/index.js";
import { recordPlan } from "../../../tools/inspector/index.js";
import { chainOf } from "../../../tools/inspector/page/causal.js";
import { eventText } from "../../../tools/inspector/page/format.js";
import { Run } from "../../../tools/inspector/page/run.js";
import { States } from "../../../tools/inspector/page/state.js";
import { generatePlan, ENGINE_NAMES, runPlan, type ClusterObserver } from "../../../tools/sweep/index.js";

/** What a server of a run held, as a person would check it. */
interface Expected {
  readonly seq: number;
  readonly server: number;
  readonly figures: unknown;
}

/** Looks at the servers themselves now and then, past all recording. */
function watchExpected(truths: Expected[]): ClusterObserver {
  const stored = new Map<number, StoredState>();
  return {
    started: ({ server, stored: found }) => void stored.set(server, found),
    stepped: ({ seq, server, state }) => {
      if (seq % 7 !== 0) return;
      // Entries that are kept behind a snapshot, for others that need them, are not shown.
      const { log, role, term, commitIndex, durableIndex, votedFor, snapshotIndex: first } = state;
      const terms = Array.from({ length: log.lastIndex - first }, (_, i) => log.termAt(first + 1 + i));
      const figures = { role, term, commitIndex, durableIndex, votedFor, first, terms };
      truths.push({ seq, server, figures });
    },
  };
}

function shownAt(run: Run, states: States, seq: number, server: number): unknown {
  // The state after all that has this number, or the last one before.
  let event = run.eventOfSeq(seq + 1);
  if ((run.seq[event] as number) > seq) event--;
  const state = states.at(event)[server]!;
  return {
    role: ["follower", "precandidate", "candidate", "leader"][state.role],
    term: state.term,
    commitIndex: state.commit,
    durableIndex: state.durable,
    votedFor: state.votedFor < 0 ? null : state.votedFor,
    first: state.snapshotIndex,
    terms: state.log.map((entry) => run.entryTerm(entry)),
  };
}

describe("a record", () => {
  test.each([1, 2, 3, 4])(
    "of seed %i shows every server as it was, at any moment, after a trip through JSON",
    async (seed) => {
      const plan = generatePlan(seed);
      const truths: Expected[] = [];
      const plain = await runPlan(plan, { observers: [watchExpected(truths)] });
      const { record, outcome } = await recordPlan(plan);
      expect(outcome).toEqual(plain);
      expect(record.hash).toBe(plain.hash);
      const run = new Run(JSON.parse(JSON.stringify(record)));
      const states = new States(run);
      expect(truths.length).toBeGreaterThan(20);
      const random = new SeededRandom(seed);
      for (let i = 0; i < 200; i++) {
        const expected = truths[random.int(0, truths.length - 1)]!;
        expect(shownAt(run, states, expected.seq, expected.server), `seq ${expected.seq}`).toEqual(expected.figures);
      }
      expect(run.operations).toHaveLength(outcome.operations);
      for (let event = 0; event < run.length; event++) expect(eventText(run, event)).not.toBe("");
    },
  );
});

describe("of a recorded run", () => {
  test.each(ENGINE_NAMES)(
    "every acknowledged write has a causal chain from its call to its result (%s)",
    async (engine) => {
      let count = 0;
      for (const seed of [1, 2, 3, 4, 5, 6]) {
        const run = new Run((await recordPlan(generatePlan(seed, engine))).record);
        for (const write of run.operations) {
          if (write.outcome !== "ok" || !["put", "append"].includes(write.f)) continue;
          count++;
          const stages = new Set(chainOf(run, write).links.map(({ stage }) => stage));
          expect([...stages], `seed ${seed}: ${write.f} ${write.key} ${write.argument}`).toEqual(
            expect.arrayContaining(["call", "append", "replicate", "commit", "apply", "reply"]),
          );
        }
      }
      expect(count).toBeGreaterThan(10);
    },
  );
});
