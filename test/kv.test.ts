import { RAFT } from "../tools/labs/subjects.js";
import { suiteKv } from "../tools/labs/suites/kv.js";
import { runLongSuite } from "./harness/runner/runner.js";

runLongSuite(suiteKv, [RAFT]);
