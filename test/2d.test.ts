// @module-tag quick

import { suite2D } from "../tools/labs/suites/2d.js";
import { withShippedRules } from "./harness/labs/shipped-tests.js";
import { runSuite } from "./harness/runner/runner.js";

runSuite(withShippedRules(suite2D));
