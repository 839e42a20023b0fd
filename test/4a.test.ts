import { RAFT } from "../tools/labs/subjects.js";
import { suite4A } from "../tools/labs/suites/4a.js";
import { runSuite } from "./harness/runner/runner.js";

runSuite(suite4A, [RAFT]);
