import { PAXOS, RAFT } from "../tools/labs/subjects.js";
import { suite3B } from "../tools/labs/suites/3b.js";
import { laterTestsOf, runSuite } from "./harness/runner/runner.js";

runSuite(laterTestsOf(suite3B), [RAFT]);
runSuite(suite3B, [PAXOS]);
