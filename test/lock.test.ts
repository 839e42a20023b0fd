// @module-tag quick

import { RAFT } from "../tools/labs/subjects.js";
import { suiteLock } from "../tools/labs/suites/lock.js";
import { runSuite } from "./harness/runner/runner.js";

// The store has a single server, so the engine makes no difference.
runSuite(suiteLock, [RAFT]);
