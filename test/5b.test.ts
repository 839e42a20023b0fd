// The tests' bodies are in tools/labs/suites/5b.ts, because `kvraft lab` also runs them on a student's code.

import { suite5B } from "../tools/labs/suites/5b.js";
import { runLongSuite } from "./harness/runner/runner.js";

runLongSuite(suite5B);
