// @module-tag quick

import { suite2C } from "../tools/labs/suites/2c.js";
import { runSuite } from "./harness/runner/runner.js";

runSuite(suite2C);
