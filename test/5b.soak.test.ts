import { RAFT } from "../tools/labs/subjects.js";
import { suite5B } from "../tools/labs/suites/5b.js";
import { laterTestsOf, runSuite } from "./harness/runner/runner.js";

runSuite(laterTestsOf(suite5B), [RAFT]);
