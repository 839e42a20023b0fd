// The protocol between the lab tester's command line (supervise.ts) and the child process that runs a student's code
// (child.ts).

import type { Figures } from "../lab.js";
import type { Part } from "../test.js";
import type { Program } from "./program.js";

/** What a test process is told to do. */
export interface Job {
  readonly program: Program;
  readonly part: Part;
  /** Titles of the part's tests, in order. */
  readonly titles: readonly string[];
  readonly seeds: readonly number[];
  /** The file, as the command line names it; empty if it is the usual one. */
  readonly file: string;
  /** The folder for the page of a failed run. Null means no page. */
  readonly folder: string | null;
}

/** What a test process reads from its standard input. */
export interface Order extends Job {
  /** Whether the code is a hand-in that must be confined. */
  readonly isGraded: boolean;
  /** Whether an earlier process of this job has explained a failure. */
  readonly isExplained: boolean;
  /** A secret that starts each message of the tester, so that the student's code cannot write one. */
  readonly token: string;
}

/** The verdict on one test. "not graded" means that the machine stopped the test, which says nothing about the code. */
export interface TestResult {
  readonly title: string;
  readonly status: "passed" | "failed" | "skipped" | "not graded";
  /** The reason, unless the test has passed. */
  readonly message?: string;
  /** The seed with which it failed. */
  readonly seed?: number;
  /** The explanation of a failure. Only a part's first failure has one. */
  readonly report?: string;
  /** The figures of a test that has passed with a single seed. */
  readonly figures?: readonly Figures[];
}

/** The file descriptor on which a test process sends its messages, one line of JSON each. */
export const MESSAGE_FD = 3;

export type Message =
  /** The student's file has loaded, and the next test starts. */
  | { readonly type: "started" }
  /** Text of the tester for the student. */
  | { readonly type: "text"; readonly text: string }
  /** Text that the student's code has printed. */
  | { readonly type: "output"; readonly text: string }
  | { readonly type: "result"; readonly result: TestResult }
  /** The explanation of the last result, and its gist for the recap. */
  | { readonly type: "report"; readonly text: string; readonly cause: readonly string[] }
  /** The code has called this function, which is kvraft's own solution of a lab. */
  | { readonly type: "shipped"; readonly name: string }
  /** The file cannot be run, so all remaining tests fail. */
  | { readonly type: "broken"; readonly message: string };
