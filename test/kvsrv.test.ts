// @module-tag quick
//
// The tests' bodies are in tools/labs/suites/kvsrv.ts, because `kvraft lab` also runs them on a student's code.

import { RAFT } from "../tools/labs/subjects.js";
import { suiteKvsrv } from "../tools/labs/suites/kvsrv.js";
import { runSuite } from "./harness/runner/runner.js";

// The store has a single server, so the engine makes no difference.
runSuite(suiteKvsrv, [RAFT]);
