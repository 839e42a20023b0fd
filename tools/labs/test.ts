// The lab tester's types for a test and for a suite, which holds the tests of one part of MIT 6.824's labs.

import type { Lab } from "./lab.js";
import type { LogSubject } from "./subject.js";

/** One test of the labs: a scenario that runs in a simulation of its own. */
export interface LabTest {
  /** As the labs print it, with its part: "initial election (2A)". */
  readonly title: string;
  readonly body: (lab: Lab) => Promise<void>;
  /** Whether the test relies on Raft's own rules, and so does not run on Paxos. */
  readonly isRaftOnly: boolean;
  /** A rule test checks one server against scripted peers. It has no figures worth printing, and it may be skipped. */
  readonly isRule?: boolean;
  /** A warm-up helps a student to begin. Grading leaves it out, unless a points file names it. */
  readonly isWarmUp?: boolean;
}

/** The label of a suite. 2A to 4B are the course's labels of 2023; the others stand for the labs of 2025. */
export type Part =
  | "2A"
  | "2B"
  | "2C"
  | "2D"
  | "3A"
  | "3B"
  | "4A"
  | "4B"
  | "kvsrv"
  | "lock"
  | "rsm"
  | "kv"
  | "5A"
  | "5B"
  | "5C";

/** The tests of one part, in the order in which they run. */
export class Suite {
  readonly part: Part;
  readonly tests: LabTest[] = [];

  constructor(part: Part) {
    this.part = part;
  }

  test(title: string, body: LabTest["body"], { isRaftOnly = false } = {}): void {
    this.tests.push({ title, body, isRaftOnly });
  }
}

/** Whether the test is one for this implementation. */
export function concerns(test: LabTest, subject: LogSubject): boolean {
  return subject.isRaft || !test.isRaftOnly;
}
