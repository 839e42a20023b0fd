// @module-tag quick

import { suite2B } from "../tools/labs/suites/2b.js";
import { runSuite } from "./harness/runner/runner.js";

runSuite(suite2B);
