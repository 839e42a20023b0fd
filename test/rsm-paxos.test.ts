// @module-tag slow
//
// The tests' bodies are in tools/labs/suites/rsm.ts, because `kvraft lab` also runs them on a student's code.

import { PAXOS } from "../tools/labs/subjects.js";
import { suiteRsm } from "../tools/labs/suites/rsm.js";
import { runSuite } from "./harness/runner/runner.js";

runSuite(suiteRsm, PAXOS);
