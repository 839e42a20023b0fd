// @module-tag slow
// The breaches of Figure 2 in the minimal Raft. `npm run mutants -- --labs` plants the same ones in raft/.

import { expect, test } from "vitest";

import { compile, edited, studentOf } from "../tools/labs/student-variants.js";
import { COURSE_JOB, IN_BOTH } from "./course-checks.js";
import { runCourse } from "./course.js";

test.each(Object.entries(IN_BOTH))("on most seeds, MIT's tests catch %s in the minimal Raft", async (_, edits) => {
  const verdict = await runCourse(studentOf(compile(edited(edits))), COURSE_JOB, () => {});
  expect(verdict).toMatchObject({ caught: true, detail: expect.stringMatching(/^LabError/) });
});
