import { expect, test } from "vitest";

import type { ObservedCall } from "../../../labrpc/index.js";
import { hintsOf } from "../../../tools/labs/hints.js";
import type { Raft } from "../../../tools/labs/contract.js";
import { Journal } from "../../../tools/labs/journal.js";
import { LabError } from "../../../tools/labs/lab-error.js";
import type { Clock } from "../../../runtime/index.js";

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
