// @module-tag slow
//
// The labs 2A to 2D on Multi-Paxos. `npm run test:paxos` runs all its suites.

import { PAXOS } from "../tools/labs/subjects.js";
import { SUITES } from "../tools/labs/suites/index.js";
import { withShippedRules } from "./harness/labs/shipped-tests.js";
import { runSuite } from "./harness/runner/runner.js";

for (const part of ["2A", "2B", "2C", "2D"] as const) runSuite(withShippedRules(SUITES[part]), PAXOS);
