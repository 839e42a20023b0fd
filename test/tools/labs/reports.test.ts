// @module-tag slow
// These tests plant a mistake in the minimal Raft, and read the report that `kvraft lab` prints.
import { writeFileSync } from "node:fs";
import { join } from "node:path";

import { describe, expect, test } from "vitest";

import { scratch } from "../../harness/process/nodes.js";
import { firstFailure, RAFT_TESTS } from "./explained.js";
import { MISTAKES } from "./mistakes.js";
import { labIn } from "./project-folder.js";
import { compile, edited, oneRpc, studentOf, type Edit } from "./student-variants.js";

function reportOf(title: string, edits: readonly Edit[]): string {
  const folder = scratch();
  writeFileSync(join(folder, "raft.ts"), `import { Channel, makeService } from "kvraft/labs";\n${edited(edits)}`);
  const { status, output } = labIn(folder, [title]);
  expect(status).toBe(1);
  return output;
}

const throwAt = (code: string, condition = "true"): Edit => [
  code,
  `if (${condition}) throw new RangeError("planted");\n${code}`,
];

describe("an exception", () => {
  const SETUP = "in the setup, before the rule in the title was tested";
  const FOLLOWER_RULE = "rule: a follower appends entries that follow its log";
  const IN_LEADER = throwAt("this.nextIndex[peer] = this.matchIndex[peer] + 1;", "index > 0");
  const IN_HANDLER = throwAt("const { prevLogIndex, entries } = args;", "args.entries.length > 0");
  const IN_CONSTRUCTOR = throwAt("this.me = me;");

  test.each([
    ["a leader's task", IN_LEADER, /S2 → S0 {2}AppendEntries .*"command 1".*success: true/],
    ["a handler", IN_HANDLER, /S2 → S0 {2}AppendEntries .*"command 1".*⇒ an exception/],
    ["makeRaft", IN_CONSTRUCTOR, /called by makeRaft/],
  ])("of %s in the setup is not blamed on the rule", (_, edit, evidence) => {
    const report = reportOf(FOLLOWER_RULE, [edit]);
    expect(report).toMatch(/> +\d+ \| .*planted/);
    expect(report).toContain(SETUP);
    expect(report).toMatch(evidence);
  });

  test("of a task in a rule's own case shows the messages of that case", () => {
    const edit = throwAt("if (reply.voteGranted && this.isMajority(++votes))", "!reply.voteGranted");
    const report = reportOf("rule: fewer votes than a majority", [edit]);
    expect(report).toMatch(/RangeError: planted[^]*S1 → S0 {2}RequestVote .*voteGranted: false/);
    expect(report).not.toMatch(/in the setup|Rule broken/);
  });

  test.each([
    ["a leader's task", IN_LEADER],
    ["a handler", IN_HANDLER],
  ])("of %s in a cluster shows the last messages, and no hint", (_, edit) => {
    const report = reportOf("basic agreement", [edit]);
    expect(report).toMatch(/> +\d+ \| .*planted[^]*The last messages[^]*AppendEntries .*command: /);
    expect(report).not.toContain("Look here first");
  });
});

describe("a candidate that waits for all votes", () => {
  const { edits } = MISTAKES.find(({ name }) => name === "votes counted after all replies")!;

  test("is shown the unanswered request by the rule test", () => {
    expect(reportOf("rule: the votes of a majority", edits)).toMatch(/S1 → S0 {2}RequestVote .*⇒ no reply/);
  });

  test("is told the unanswered request by the hint", () => {
    expect(reportOf("election after network failure", edits)).toMatch(
      /RequestVote to S2 was not answered.*\n.*instead of waiting for all/,
    );
  });
});

test("a leader that waits for all followers is shown its unanswered request", () => {
  const report = reportOf("rule: late replies do not derail", [
    ["if (this.isMajority(copies) &&", "if (isRoundOver && this.isMajority(copies) &&"],
    ["matched(peer: number, index: number)", "matched(peer: number, index: number, isRoundOver = false)"],
    [
      "for (const peer of this.others) void this.replicate(peer);",
      `void Promise.all(this.others.map((peer) => this.replicate(peer))).then(() => {
        if (this.role === "leader") for (const peer of this.others) this.matched(peer, this.matchIndex[peer]!, true);
      });`,
    ],
  ]);
  expect(report).toMatch(/S1 → S2 {2}AppendEntries .*⇒ no reply/);
});

describe("the hint about votes", () => {
  const UP_TO_DATE = "lastLogTerm > ownTerm || (lastLogTerm === ownTerm && lastLogIndex >= this.lastIndex())";
  const DEMANDS_BOTH: Edit = [UP_TO_DATE, "lastLogTerm >= ownTerm && lastLogIndex >= this.lastIndex()"];

  async function hintOf(title: string, make: ReturnType<typeof compile>): Promise<string | undefined> {
    const tests = RAFT_TESTS.filter((each) => each.title.includes(title));
    return (await firstFailure(tests, studentOf(make)))?.hints[0];
  }

  test("names the voter that refuses a later last term", async () => {
    expect(await hintOf("rejoin", compile(edited([DEMANDS_BOTH])))).toMatch(
      /^S2 refused S1, .* last log term is 2 and its own is 1\..*\n.*later last term .*§5\.4\.1/,
    );
  });

  test("names the voter that elects an earlier last term", async () => {
    const make = compile(edited([["lastLogTerm > ownTerm", "lastLogTerm < ownTerm"]]));
    expect(await hintOf("rejoin", make)).toMatch(
      /^S1 had accepted a log up to term 2, and then voted for S2, whose last log term is 1\..*\n.*§5\.4\.1/,
    );
  });

  test("names the voter that refuses an equal log", async () => {
    const make = compile(edited([["lastLogIndex >= this.lastIndex()", "lastLogIndex > this.lastIndex()"]]));
    expect(await hintOf("initial election", make)).toMatch(/^S\d refused S\d, .* their logs are equal/);
  });

  test("blames no candidate if the messages do not show the logs", async () => {
    const hint = await hintOf("rejoin", oneRpc(compile(edited([DEMANDS_BOTH]))));
    expect(hint).toContain("compare the terms of the last entries");
    expect(hint).not.toMatch(/S\d/);
  });

  test("names the server that never stands, if all refusals were right", async () => {
    const source = edited([
      ["const isFree =", "this.resetTimer(); const isFree ="],
      ["int(300, 600)", "int(300, 320) + 200 * this.me"],
    ]);
    const hint = await hintOf("rejoin", compile(source));
    expect(hint).toContain("S2 may have the best log, but has started no election");
    expect(hint).not.toContain("S0");
  });
});
