import { expect, test } from "vitest";

import { classOf, fieldOf, roleName } from "../../../tools/inspector/page/format.js";
import { RAFT } from "../../../tools/labs/subjects.js";
import { pageOf } from "./recording.shared.js";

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
