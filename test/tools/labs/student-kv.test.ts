import { expect, test } from "vitest";

import { behindFacades } from "../../../tools/labs/student/facades.js";
import { subjectOf } from "../../../tools/labs/student/subject.js";
import { SUITES } from "../../../tools/labs/suites/index.js";
import { firstFailure } from "./explained.js";
import * as solution from "./student-kv.js";

test("the solution that bench/labs.ts measures works through the facades", async () => {
  const tests = SUITES["3A"].tests.filter(({ title }) => /same key|progress in majority/.test(title));
  expect(await firstFailure(tests, subjectOf(behindFacades(solution), "kv.ts", "3A"))).toBeNull();
});
