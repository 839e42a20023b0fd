import { RAFT } from "../tools/labs/subjects.js";
import { suite5C } from "../tools/labs/suites/5c.js";
import { firstTestOf, runSuite } from "./harness/runner/runner.js";

runSuite(firstTestOf(suite5C), [RAFT]);
