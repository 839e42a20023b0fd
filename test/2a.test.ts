// @module-tag quick
//
// Lab 2A, leader election: `npx vitest run -t 2A`. No term may have two leaders, a majority must elect one, and a
// minority must not.
//
// The tests are in tools/labs/suites/2a.ts, because `kvraft lab` also runs them on a student's Raft. This file runs
// them on ours, in virtual time, so a failure replays from its seed. The rules under test are in raft/core/election.ts,
// and test/README.md shows how to add a test.

import { suite2A } from "../tools/labs/suites/2a.js";
import { runSuite } from "./harness/runner/runner.js";

runSuite(suite2A);
