// @module-tag slow

import { expect, test } from "vitest";

import { firstFailure, RAFT_TESTS } from "./explained.js";
import { MISTAKES } from "./mistakes.js";
import { compile, CORRECT, edited, studentOf } from "./student-variants.js";

test.each(MISTAKES)("the first failure of its part names the mistake: $name", async ({ test: title, hint, edits }) => {
  const part = RAFT_TESTS.filter((each) => each.title.endsWith(title.slice(title.lastIndexOf("("))));
  expect(await firstFailure(part, studentOf(compile(edited(edits))))).toMatchObject({
    test: title,
    hints: [expect.stringContaining(hint)],
  });
});

// minimal.test.ts runs the unchanged solution.
const SHAPES = ["pre-vote in the current term", "one-way messages"];

test.each(SHAPES)("a correct solution passes the tests of lab 2: %s", async (shape) => {
  // The churn tests and the unreliable Figure 8 take up to ten seconds if a Raft saves its whole log for each entry.
  const tests = RAFT_TESTS.filter(({ title }) => !/churn|Figure 8 \(unreliable/.test(title));
  expect(await firstFailure(tests, CORRECT[shape]!())).toBeNull();
});
