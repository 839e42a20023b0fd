import { expect, test } from "vitest";

import { lastApplied } from "../../../tools/inspector/page/applied.js";
import { classOf, fieldOf, roleName } from "../../../tools/inspector/page/format.js";
import { RAFT } from "../../../tools/labs/subjects.js";
import { pageOf } from "./recording.shared.js";
import { makeRaft } from "./student-raft.js";
import { studentOf } from "./student-variants.js";

test("a pre-vote is not shown as a vote", async () => {
  const { run, states } = await pageOf("multiple elections", RAFT);
  const requests = run.messages.filter((message) => message.request === null && classOf(run, message) === "vote");
  const shown = requests.map((message) => {
    const { role } = states.at(message.sent)[message.from]!;
    return `${fieldOf(message, "preVote") === true ? "pre-vote" : "vote"} of a ${roleName(role)}`;
  });
  expect(shown).toContain("pre-vote of a follower");
  expect(shown).not.toContain("vote of a follower");
  for (const event of run.marks.election) expect(states.at(event)[run.a[event]!]!.votes).toHaveLength(4);
});

test("the page has each partition as a fault, and what was applied without drawing it as a log", async () => {
  const { run, states } = await pageOf("basic persistence", studentOf(makeRaft));
  expect(run.faults.map(({ text, servers }) => [text, servers])).toContainEqual([
    expect.stringMatching(/^network cut: S\d.* \| S\d/),
    [expect.any(Number)],
  ]);
  expect(run.record).toMatchObject({ isFromOutside: true, entries: [], outcome: { hints: [] } });
  const last = states.at(run.length - 1).map(({ applied }) => applied);
  expect(Math.max(...last)).toBe(6);
  expect(lastApplied(run, run.length - 1).map((events) => run.b[events.at(-1)!] ?? 0)).toEqual(last);
});
