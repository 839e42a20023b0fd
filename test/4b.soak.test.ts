import { RAFT } from "../tools/labs/subjects.js";
import { suite4B } from "../tools/labs/suites/4b.js";
import { laterTestsOf, runSuite } from "./harness/runner/runner.js";

runSuite(laterTestsOf(suite4B), [RAFT]);
