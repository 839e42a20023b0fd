import type { Program } from "./program.js";

/** What a process of tests is told to do. */
export interface Job {
  readonly program: Program;
  /** Titles of tests, in order. */
  readonly titles: readonly string[];
  readonly seeds: readonly number[];
  /** The file, as the command line names it; empty where it is the usual one. */
  readonly file: string;
  /** Where the page of a failed run goes. */
  readonly folder: string;
}

/** How far the tests have come; sent after each of them. */
export interface Verdict {
  readonly passed: number;
  readonly isOver: boolean;
}
