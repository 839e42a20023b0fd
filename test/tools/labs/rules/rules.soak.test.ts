import { expect, test } from "vitest";

import { RULE_TESTS } from "../../../../tools/labs/rules/index.js";
import { parseLabSettings } from "../../../harness/runner/settings.js";
import { MISTAKES } from "../mistakes.js";
import { MORE_MISTAKES, RULE_OF, type RuleMistake } from "./mistakes.js";
import { ONLY_2A, ONLY_2B, PASSING, withEdits } from "./variants.js";
import { ALL_RULES, firstNotPassed } from "./verdicts.js";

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
