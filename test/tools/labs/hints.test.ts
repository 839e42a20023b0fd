// No hint may blame correct code. These tests ask for hints at many moments of correct runs, as if a test had failed
// there.

import { expect, test } from "vitest";

import type { ObservedCall } from "../../../labrpc/index.js";
import type { Clock } from "../../../runtime/index.js";
import { UNDECIDED } from "../../../tools/labs/reports/causes.js";
import type { Raft } from "../../../tools/labs/contract.js";
import { hintsOf } from "../../../tools/labs/reports/hints.js";
import { Journal } from "../../../tools/labs/journal/journal.js";
import { type Lab, LabError } from "../../../tools/labs/lab.js";
import { runTest } from "../../../tools/labs/run.js";
import { subjectOf } from "../../../tools/labs/student/subject.js";
import { SUITES } from "../../../tools/labs/suites/index.js";
import { byDepth, SEED } from "../../harness/runner/depth.js";
import { firstFailure, RAFT_TESTS } from "./explained.js";
import * as store from "../../../examples/minimal/kv.js";
import { compile, CORRECT, edited, studentOf } from "./student-variants.js";

// The usual mistakes of lab 3, told by the least that shows them.

const TEXT = "x 0 0 y";

/** One server of a store, and its clerk. */
function journalOfStore(): { readonly journal: Journal; readonly restart: () => void } {
  const newRaft = (): { raft: Raft } => ({ raft: { getState: () => ({ term: 1, isLeader: true }) } as Raft });
  const nodes = [newRaft()];
  const journal = new Journal({ now: () => 0 } as Clock, { nodes, side: () => 0 }, 1);
  return { journal, restart: () => void (nodes[0] = newRaft()) };
}

function applyAppend(journal: Journal, index: number): void {
  journal.applied(0, { type: "command", index, term: 1, command: { op: "append", value: TEXT } });
}

function read(journal: Journal, value: string, meanwhile = (): void => {}): void {
  const invoked = journal.invoked(0, "get", "k", "");
  const call = {
    end: { name: "c0>0#1" },
    method: "KVServer.Get",
    request: new Uint8Array(),
  } as unknown as ObservedCall;
  journal.sent(call);
  meanwhile();
  journal.answered(call);
  journal.returned(invoked, value);
}

const applyRead = (journal: Journal, index: number) => (): void =>
  journal.applied(0, { type: "command", index, term: 1, command: { op: "get" } });

test("a store that applies a duplicate request", () => {
  const { journal } = journalOfStore();
  journal.invoked(0, "append", "k", TEXT);
  for (const index of [1, 2]) applyAppend(journal, index);
  read(journal, TEXT + TEXT, applyRead(journal, 3));
  expect(hintsOf(journal)).toEqual([expect.stringContaining("remember the last one that was applied")]);
});

test("a snapshot without the clerks' last requests", () => {
  const { journal, restart } = journalOfStore();
  journal.invoked(0, "append", "k", TEXT);
  applyAppend(journal, 1);
  restart();
  applyAppend(journal, 2);
  read(journal, TEXT + TEXT, applyRead(journal, 3));
  expect(hintsOf(journal)).toEqual([expect.stringContaining("S0 had the first from a snapshot")]);
});

test("a read that does not go through the log", () => {
  const { journal } = journalOfStore();
  journal.invoked(0, "append", "k", TEXT);
  applyAppend(journal, 1);
  read(journal, TEXT, applyRead(journal, 2));
  const stale = new LabError("get(k) returned an old value", "linearizable");
  expect(hintsOf(journal, stale)).toEqual([]);
  read(journal, "");
  expect(hintsOf(journal)).toEqual([]);
  expect(hintsOf(journal, stale)).toEqual([expect.stringContaining("S0 answered get(k) from memory")]);
});

test("an append that the clerks have made twice is no duplicate", () => {
  const { journal } = journalOfStore();
  for (const index of [1, 2]) {
    journal.invoked(0, "append", "k", TEXT);
    applyAppend(journal, index);
  }
  read(journal, TEXT + TEXT, applyRead(journal, 3));
  expect(hintsOf(journal)).toEqual([]);
});

const FAILURES = [undefined, "elects", "agrees", "answers", "linearizable", "sameLogs", "inOrder"] as const;
const EVERY_MS = byDepth(2600, 1300);

/** Returns the hints that name a mistake, of all that these tests could have given. */
async function accusations(tests, subject): Promise<string[]> {
  const found = new Set<string>();
  let moments = 0;
  for (const labTest of tests) {
    const onLab = (lab: Lab): void => {
      const ask = (): void => {
        lab.clock.setTimeout(ask, EVERY_MS);
        if (lab.journal === null) return;
        moments++;
        lab.journal.look();
        const hints = FAILURES.flatMap((broken) => hintsOf(lab.journal!, new LabError("failed", broken)));
        for (const hint of hints) if (!hint.includes(UNDECIDED)) found.add(`${labTest.title}: ${hint}`);
      };
      lab.clock.setTimeout(ask, 50);
    };
    await runTest(labTest, subject, { seed: SEED, time: "virtual", realLimitMs: 60_000, onLab });
  }
  expect(moments).toBeGreaterThan(tests.length);
  return [...found];
}

test.each(Object.keys(CORRECT))("no hint accuses a correct Raft: %s", { tags: "slow" }, async (shape) => {
  const tests = RAFT_TESTS.filter(({ title }) => /election|extra: |rejoin|more persistence|\(crash\)/.test(title));
  expect(
    await accusations(
      tests.filter(({ isRule }) => !isRule),
      CORRECT[shape]!(),
    ),
  ).toEqual([]);
});

test("no hint accuses a correct store", { tags: "slow" }, async () => {
  const tests = SUITES["3A"].tests.filter(({ title }) => /^rule: |progress in majority|same key/.test(title));
  expect(await accusations(tests, subjectOf(store, "kv.ts", "3A"))).toEqual([]);
});

test("a commit index from numbers sorted as text is not blamed on the vote", { tags: "slow" }, async () => {
  const sorted =
    "const stored = this.peers.map((_, i) => (i === this.me ? this.lastIndex() : this.matchIndex[i])).sort();";
  const source = edited([
    ["const copies = 1 +", `${sorted} index = stored[Math.floor((stored.length - 1) / 2)]; const copies = 1 +`],
    ["this.isMajority(copies) && ", "index > this.base && "],
  ]);
  const failure = await firstFailure(
    RAFT_TESTS.filter(({ isRule }) => !isRule),
    studentOf(compile(source)),
  );
  expect(failure?.hints).toEqual([expect.stringContaining("only to an index that a majority has stored")]);
});
