// @module-tag quick
//
// The tests' bodies are in tools/labs/suites/kvsrv.ts, because `kvraft lab` also runs them on a student's code.

import { suiteKvsrv } from "../tools/labs/suites/kvsrv.js";
import { runSuite } from "./harness/runner/runner.js";

runSuite(suiteKvsrv);
