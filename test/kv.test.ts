import { RAFT } from "../tools/labs/subjects.js";
import { suiteKv } from "../tools/labs/suites/kv.js";
import { firstTestOf, runSuite } from "./harness/runner/runner.js";

runSuite(firstTestOf(suiteKv), [RAFT]);
