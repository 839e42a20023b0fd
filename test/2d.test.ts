// @module-tag quick

import { suite2D } from "../tools/labs/suites/2d.js";
import { runSuite } from "./harness/runner/runner.js";

runSuite(suite2D);
