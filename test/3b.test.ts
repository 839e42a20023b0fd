import { suite3B } from "../tools/labs/suites/3b.js";
import { runSuite } from "./harness/runner.js";

runSuite(suite3B);
