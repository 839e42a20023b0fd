import { expect, test } from "vitest";

import { QueryKind, Refused, type Query, OpKind } from "../../../kvraft/internal.js";
import { encode } from "../../../runtime/index.js";
import { EntryKind } from "../../../service/internal.js";
import { describeAnswers, describeEntry, describeQueries, type KvEntry } from "../../../sim/record/describe.js";

const ROW = ["a", "1", 2, 7, 8];

test.each<[question: Query, words: string]>([
  ["a", "read a"],
  [[QueryKind.entry, "a", 0], "read a"],
  [[QueryKind.entry, "a", 7], "read a at revision 7"],
  [[QueryKind.list, "a/", "", "", 10, false, 7], "list a/* at revision 7"],
  [[QueryKind.changes, "a/", 7], "changes to a/* from revision 7 on"],
  [[QueryKind.changes, "a/", 0], "changes to a/* from now on"],
  [[QueryKind.renewLease, 3], "keep lease 3"],
])("a recording shows the query %j as “%s”", (question, words) => {
  expect(describeQueries([question])).toBe(words);
});

test.each<[command: unknown, words: string]>([
  [[OpKind.checkpoint, 2, 500, []], "lease clock 500 ms"],
  [[OpKind.checkpoint, 2, 500, [3, 4]], "lease clock 500 ms, renew lease 3, renew lease 4"],
  [
    [
      OpKind.transaction,
      [],
      [
        [OpKind.put, "b", "1"],
        [OpKind.get, "a"],
      ],
      [[OpKind.delete, "b"]],
    ],
    "transaction on a, b",
  ],
])("a recording shows the command %j as “%s”", (command, words) => {
  expect(describeEntry([EntryKind.plain, command] as KvEntry)).toBe(words);
});

test.each<[answer: unknown, words: string]>([
  [8, "revision 8"],
  [-8, "absent"],
  [null, "absent"],
  [["1", 2], '"1" version 2'],
  [[new Uint8Array(3), 2], '"3 bytes" version 2'],
  [[8, 1], "1, revision 8"],
  [[true, 8, [1]], "done, revision 8"],
  [[false, 8, []], "not done, revision 8"],
  [[Refused.keys, 2, 1], "refused"],
  [[8, null], "absent, revision 8"],
  [[8, ROW], '"1" version 2, revision 8'],
  [[8, [ROW], true], "a list of 1 and more, revision 8"],
  [[8, [], false], "a list of 0, revision 8"],
  [[9, [[8, ROW]]], "changes: 1, next revision 9"],
  [[9, []], "changes: 0, next revision 9"],
  [[7], "the oldest revision is 7"],
])("a recording shows the result %j as “%s”", (answer, words) => {
  const isPlain = typeof answer === "number" || answer === null;
  expect(describeAnswers([isPlain ? answer : encode(answer)])).toBe(words);
});
