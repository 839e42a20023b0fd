// @module-tag quick

import { suiteRsm } from "../tools/labs/suites/rsm.js";
import { runSuite } from "./harness/runner/runner.js";

runSuite(suiteRsm);
