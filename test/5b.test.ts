import { RAFT } from "../tools/labs/subjects.js";
import { suite5B } from "../tools/labs/suites/5b.js";
import { firstTestOf, runSuite } from "./harness/runner/runner.js";

runSuite(firstTestOf(suite5B), [RAFT]);
