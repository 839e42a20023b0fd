import { expect, test } from "vitest";

import { firstFailure, RAFT_TESTS } from "./explained.js";
import { CORRECT } from "./student-variants.js";

// Each mistake runs only the test that catches it. whole-parts.soak.test.ts runs the parts from their first test.

const titled = (words: string) => RAFT_TESTS.filter(({ title }) => title.includes(words));

test.each(Object.entries(CORRECT))("a correct solution is not accused: %s", async (_, subject) => {
  const tests = [...titled("multiple elections"), ...titled("more persistence"), ...titled("extra: ")];
  expect(await firstFailure(tests, subject())).toBeNull();
});
