// The tests' bodies are in tools/labs/suites/kv.ts, because `kvraft lab` also runs them on a student's code.

import { suiteKv } from "../tools/labs/suites/kv.js";
import { runLongSuite } from "./harness/runner/runner.js";

runLongSuite(suiteKv);
