// @module-tag slow

// The rule tests on the labs' reference solution. Each title says so: "rule: ... (2A, examples/minimal)".

import { makeRaft } from "../../../../examples/minimal/raft.js";
import { LAB_SIZES } from "../../../../tools/labs/subject.js";
import { RAFT } from "../../../../tools/labs/subjects.js";
import { runSuite } from "../../../harness/runner/runner.js";
import { ALL_RULES } from "./verdicts.js";

const name = "examples/minimal";
const tests = ALL_RULES.map((test) => ({ ...test, title: test.title.replace(/\)$/, `, ${name})`) }));

runSuite({ part: "2A", tests }, { ...RAFT, name, sizes: LAB_SIZES, make: makeRaft });
