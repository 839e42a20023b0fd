// @module-tag quick
//
// The tests' bodies are in tools/labs/suites/lock.ts, because `kvraft lab` also runs them on a student's code.

import { suiteLock } from "../tools/labs/suites/lock.js";
import { runSuite } from "./harness/runner/runner.js";

runSuite(suiteLock);
