// @module-tag quick

import { suite2A } from "../tools/labs/suites/2a.js";
import { runSuite } from "./harness/runner/runner.js";

runSuite(suite2A);
