import { RAFT } from "../tools/labs/subjects.js";
import { suite3B } from "../tools/labs/suites/3b.js";
import { runLongSuite } from "./harness/runner/runner.js";

runLongSuite(suite3B, [RAFT]);
