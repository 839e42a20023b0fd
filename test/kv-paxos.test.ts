// @module-tag slow

import { PAXOS } from "../tools/labs/subjects.js";
import { suiteKv } from "../tools/labs/suites/kv.js";
import { runSuite } from "./harness/runner/runner.js";

runSuite(suiteKv, [PAXOS]);
