// The tests' bodies are in tools/labs/suites/5c.ts, because `kvraft lab` also runs them on a student's code.

import { suite5C } from "../tools/labs/suites/5c.js";
import { runLongSuite } from "./harness/runner/runner.js";

runLongSuite(suite5C);
