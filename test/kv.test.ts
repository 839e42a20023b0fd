import { suiteKv } from "../tools/labs/suites/kv.js";
import { runSuite } from "./harness/runner.js";

runSuite(suiteKv);
