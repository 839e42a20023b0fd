import { ENGINES, RAFT } from "../tools/labs/subjects.js";
import { suiteKv } from "../tools/labs/suites/kv.js";
import { runSuite } from "./harness/runner/runner.js";
import { isFullSoak } from "./harness/runner/soak.js";

// 3A and 3B already put Paxos through the same scenarios.
runSuite(suiteKv, isFullSoak ? ENGINES : [RAFT]);
