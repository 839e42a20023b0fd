import { RAFT } from "../tools/labs/subjects.js";
import { suite5C } from "../tools/labs/suites/5c.js";
import { laterTestsOf, runSuite } from "./harness/runner/runner.js";

runSuite(laterTestsOf(suite5C), [RAFT]);
