// @module-tag quick
//
// The tests' bodies are in tools/labs/suites/2c.ts, because `kvraft lab` also runs them on a student's code.

import { suite2C } from "../tools/labs/suites/2c.js";
import { runSuite } from "./harness/runner/runner.js";

runSuite(suite2C);
