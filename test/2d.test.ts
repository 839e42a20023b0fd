// @module-tag quick
//
// The tests' bodies are in tools/labs/suites/2d.ts, because `kvraft lab` also runs them on a student's code.

import { suite2D } from "../tools/labs/suites/2d.js";
import { withShippedRules } from "./harness/labs/shipped-tests.js";
import { runSuite } from "./harness/runner/runner.js";

runSuite(withShippedRules(suite2D));
