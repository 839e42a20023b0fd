import { PAXOS, RAFT } from "../tools/labs/subjects.js";
import { suiteKv } from "../tools/labs/suites/kv.js";
import { laterTestsOf, runSuite } from "./harness/runner/runner.js";

runSuite(laterTestsOf(suiteKv), [RAFT]);
runSuite(suiteKv, [PAXOS]);
