// @module-tag slow

import { expect, test } from "vitest";

import { makeRaft as makeSkeleton } from "../../../../tools/labs/project/raft.js";
import { RULE_TESTS } from "../../../../tools/labs/rules/index.js";
import { SUITES } from "../../../../tools/labs/suites/index.js";
import { parseLabSettings } from "../../../harness/runner/settings.js";
import { firstFailure, RAFT_TESTS } from "../explained.js";
import { MISTAKES } from "../mistakes.js";
import { SNAPSHOT_AT_START, studentOf } from "../student-variants.js";
import { MORE_MISTAKES, RULE_OF, type RuleMistake } from "./mistakes.js";
import { ONLY_2A, ONLY_2B, PASSING, SKIPPED, withEdits } from "./variants.js";
import { ALL_RULES, firstNotPassed, verdictOf } from "./verdicts.js";

// test/2a.test.ts and its siblings run the rule tests on the shipped Raft, and reference.test.ts on examples/minimal.

const titled = (words: string) => ALL_RULES.find(({ title }) => title.includes(words))!;

test.each(Object.entries(RULE_TESTS))("the rule tests of %s run first", (part, tests) => {
  expect(SUITES[part].tests.slice(0, tests.length)).toEqual(tests);
});

test("each usual mistake is assigned its rule", () => {
  expect(Object.keys(RULE_OF)).toEqual(MISTAKES.map(({ name }) => name));
});

test("a failure names the rule and its place, and shows the messages", async () => {
  const [, rule, ...edits] = MORE_MISTAKES[0]!;
  expect((await verdictOf(titled(rule), withEdits(...edits))).text.split("\n")).toEqual([
    "S1 was in term 3, and granted a vote for term 2",
    "Rule broken (Figure 2, RequestVote RPC, step 1; §5.1):",
    expect.stringContaining("If a request's term is below currentTerm"),
    "",
    "What happened to S1, one of 3 servers:",
    expect.stringMatching(/S0 → S1 {2}AppendEntries \{term: 3, .* ⇒ \{term: 3, success: true/),
    expect.stringMatching(/S2 → S1 {2}RequestVote \{term: 2, .* ⇒ \{term: 3, voteGranted: true\}$/),
  ]);
});

test.each([
  ["!this.votedFor", true],
  ["true", false],
])("with %s as the test for no vote, the hint about a falsy 0 is given: %s", async (code, isHinted) => {
  const solution = withEdits(["this.votedFor === null", code]);
  const { text } = await verdictOf(titled("votes for one candidate"), solution);
  expect(text).toContain("and then for");
  expect(/!votedFor|server 0/.test(text)).toBe(isHinted);
});

test.each([
  ["a failed setup", "the setup failed", "const voteGranted = false &&"],
  ["an exception", "TypeError", "const voteGranted = (args.term > 1 ? args.absent.field : true) &&"],
])("%s is not reported as a broken rule", async (_, message, code) => {
  const { status, text } = await verdictOf(titled("votes for one candidate"), withEdits(["const voteGranted =", code]));
  expect(status).toBe("failed");
  expect(text).toContain(message);
  expect(text).not.toContain("Rule broken");
});

test.each(["entries follow the snapshot", "InstallSnapshot of its earlier term"])(
  "a follower that applies its snapshot late is not reported as a wrong leader: %s",
  async (title) => {
    const send = 'this.applyCh.send({ type: "snapshot", index, term, snapshot: data })';
    const { text } = await verdictOf(
      titled(title),
      withEdits([send, `this.runtime.clock.setTimeout(() => ${send}, 0)`]),
    );
    expect(text).toMatch(/^S2 applied .*\nRule broken \(Figure 2, rules for all servers; Figure 13, step 8\)/);
  },
);

test("the skeleton fails every rule test, so it earns no points", async () => {
  const verdicts = [];
  for (const each of ALL_RULES) verdicts.push(await verdictOf(each, studentOf(makeSkeleton)));
  expect(verdicts.filter(({ status }) => status !== "failed")).toEqual([]);
});

test.each(SKIPPED)("a solution with %s is skipped with a notice", async (_, subject, notice) => {
  expect(await verdictOf(ALL_RULES.at(-1)!, subject())).toMatchObject({
    status: "skipped",
    text: expect.stringContaining(notice),
  });
});

test.each([
  [{ yes: "voteGranted" }, 'paperNames has the key "yes", which the paper lacks'],
  [{ voteGranted: true }, "paperNames.voteGranted must be a string"],
])("the mapping %j is refused", async (paperNames, message) => {
  expect(await verdictOf(ALL_RULES[0]!, { ...withEdits(), paperNames })).toMatchObject({
    status: "failed",
    text: expect.stringContaining(message),
  });
});

test("the cluster tests accept a Raft that sends its stored snapshot at a restart", async () => {
  const tests = RAFT_TESTS.filter(({ title }) => /snapshot initialization|restart all servers/.test(title));
  expect(await firstFailure(tests, withEdits(SNAPSHOT_AT_START))).toBeNull();
});

const { seeds } = parseLabSettings(process.env);

const USUAL = MISTAKES.flatMap(({ name, edits }): RuleMistake[] =>
  RULE_OF[name] ? [[name, RULE_OF[name], ...edits]] : [],
);

test.each([...USUAL, ...MORE_MISTAKES])(
  "the first failure of its part names the rule: %s",
  async (_, rule, ...edits) => {
    const part = Object.values(RULE_TESTS).find((tests) => tests.some(({ title }) => title.includes(rule)))!;
    for (const seed of seeds) {
      expect(await firstNotPassed(part, withEdits(...edits), seed), `seed ${seed}`).toEqual({
        title: expect.stringContaining(rule),
        status: "failed",
        text: expect.stringContaining("Rule broken ("),
      });
    }
  },
);

test.each([
  ...Object.entries(PASSING).map(([name, subject]) => [name, subject, ALL_RULES] as const),
  ["only 2A written", ONLY_2A, RULE_TESTS["2A"]] as const,
  ["only 2A and 2B written", ONLY_2B, [...RULE_TESTS["2A"], ...RULE_TESTS["2B"]]] as const,
])("a correct solution passes: %s", async (_, subject, tests) => {
  for (const seed of seeds) expect(await firstNotPassed(tests, subject(), seed), `seed ${seed}`).toBeNull();
});
