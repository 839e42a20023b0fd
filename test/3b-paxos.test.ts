// @module-tag slow
//
// The tests' bodies are in tools/labs/suites/3b.ts, because `kvraft lab` also runs them on a student's code.

import { PAXOS } from "../tools/labs/subjects.js";
import { suite3B } from "../tools/labs/suites/3b.js";
import { runSuite } from "./harness/runner/runner.js";

runSuite(suite3B, PAXOS);
