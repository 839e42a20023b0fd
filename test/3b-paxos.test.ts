// @module-tag slow

import { PAXOS } from "../tools/labs/subjects.js";
import { suite3B } from "../tools/labs/suites/3b.js";
import { runSuite } from "./harness/runner/runner.js";

runSuite(suite3B, [PAXOS]);
