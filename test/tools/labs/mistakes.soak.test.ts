import { expect, test } from "vitest";

import { firstFailure, RAFT_TESTS } from "./explained.js";
import { MISTAKES } from "./mistakes.js";
import { compile, CORRECT, edited, studentOf } from "./student-variants.js";

// Each mistake runs only the test that catches it. whole-parts.soak.test.ts runs the parts from their first test.

const titled = (words: string) => RAFT_TESTS.filter(({ title }) => title.includes(words));

test.each(Object.entries(CORRECT))("a correct solution is not accused: %s", async (_, subject) => {
  const tests = [...titled("multiple elections"), ...titled("more persistence"), ...titled("extra: ")];
  expect(await firstFailure(tests, subject())).toBeNull();
});

test.each(MISTAKES)(
  "a usual mistake fails with one hint that names it: $name",
  async ({ test: title, hint, edits }) => {
    const failure = await firstFailure(titled(title), studentOf(compile(edited(edits))));
    expect(failure?.hints).toEqual([expect.stringContaining(hint)]);
  },
);
