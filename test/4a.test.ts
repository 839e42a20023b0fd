// The tests' bodies are in tools/labs/suites/4a.ts, because `kvraft lab` also runs them on a student's code.

import { suite4A } from "../tools/labs/suites/4a.js";
import { runSuite } from "./harness/runner/runner.js";

runSuite(suite4A);
