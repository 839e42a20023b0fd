// @module-tag slow

import { PAXOS } from "../tools/labs/subjects.js";
import { suite3A } from "../tools/labs/suites/3a.js";
import { withShippedRules } from "./harness/labs/shipped-tests.js";
import { runSuite } from "./harness/runner/runner.js";

runSuite(withShippedRules(suite3A), [PAXOS]);
