// @module-tag quick
//
// The tests' bodies are in tools/labs/suites/3a.ts, because `kvraft lab` also runs them on a student's code.

import { suite3A } from "../tools/labs/suites/3a.js";
import { withShippedRules } from "./harness/labs/shipped-tests.js";
import { runSuite } from "./harness/runner/runner.js";

runSuite(withShippedRules(suite3A));
