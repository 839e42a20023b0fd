// The tests' bodies are in tools/labs/suites/3b.ts, because `kvraft lab` also runs them on a student's code.

import { suite3B } from "../tools/labs/suites/3b.js";
import { runLongSuite } from "./harness/runner/runner.js";

runLongSuite(suite3B);
