import { RAFT } from "../tools/labs/subjects.js";
import { suite5A } from "../tools/labs/suites/5a.js";
import { laterTestsOf, runSuite } from "./harness/runner/runner.js";

runSuite(laterTestsOf(suite5A), [RAFT]);
