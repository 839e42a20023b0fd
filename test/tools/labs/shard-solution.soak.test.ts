import { subjectOf } from "../../../tools/labs/student/subject.js";
import { SUITES } from "../../../tools/labs/suites/index.js";
import { runSuite } from "../../harness/runner/runner.js";
import * as solution from "./shard-solution/shardkv.js";

// Without a planted mistake, the solution passes every test.
const student = subjectOf(solution, "shardkv.ts", "5A");
for (const part of ["5A", "5B", "5C"] as const) runSuite(SUITES[part], [student]);
