// @module-tag quick
//
// The tests' bodies are in tools/labs/suites/2b.ts, because `kvraft lab` also runs them on a student's code.

import { suite2B } from "../tools/labs/suites/2b.js";
import { runSuite } from "./harness/runner/runner.js";

runSuite(suite2B);
