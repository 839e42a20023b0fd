// @module-tag slow
//
// The labs 2A to 2D on Raft with its default settings, such as pre-vote. Their labels run it as the paper has it.

import { RAFT } from "../tools/labs/subjects.js";
import { SUITES } from "../tools/labs/suites/index.js";
import { withShippedRules } from "./harness/labs/shipped-tests.js";
import { runSuite } from "./harness/runner/runner.js";

for (const part of ["2A", "2B", "2C", "2D"] as const) {
  runSuite(withShippedRules(SUITES[part]), { ...RAFT, name: "Raft, defaults" });
}
