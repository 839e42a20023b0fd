// @module-tag slow
//
// The tests' bodies are in tools/labs/suites/kv.ts, because `kvraft lab` also runs them on a student's code.

import { PAXOS } from "../tools/labs/subjects.js";
import { suiteKv } from "../tools/labs/suites/kv.js";
import { runSuite } from "./harness/runner/runner.js";

runSuite(suiteKv, PAXOS);
