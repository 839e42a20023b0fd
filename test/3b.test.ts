import { RAFT } from "../tools/labs/subjects.js";
import { suite3B } from "../tools/labs/suites/3b.js";
import { firstTestOf, runSuite } from "./harness/runner/runner.js";

runSuite(firstTestOf(suite3B), [RAFT]);
