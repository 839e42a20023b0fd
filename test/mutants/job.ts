import type { StepKind } from "../../tools/sweep/fleet/features.js";
import type { EngineName, ScenarioName } from "../../tools/sweep/index.js";
import type { LabCheck, Power } from "./mutant.js";

/** Runs test files on the sources as a mutant changes them. */
export interface ScriptJob {
  readonly kind: "script";
  readonly root: string;
  readonly files: readonly string[];
  /** The folder in which all jobs cache the transformed modules. */
  readonly cache: string;
  /** The global setup of vitest, relative to `root`. */
  readonly setup?: string;
  /** Runs only the tests whose full names have these words. */
  readonly title?: string | undefined;
  /** Runs only the test with this full name. */
  readonly only?: string | undefined;
  /** Sources that the mutant changes: absolute path and text. */
  readonly changed: readonly (readonly [path: string, text: string])[];
}

/** Runs one test of a lab. */
export type LabJob = { readonly kind: "lab"; readonly firstSeed: number; readonly runs: 1 } & LabCheck;

/** Runs MIT's own tests of Raft, one seed at a time. */
export interface CourseJob {
  readonly kind: "course";
  readonly firstSeed: number;
  readonly runs: number;
}

/** Boots the storage repeatedly on a disk that loses power. */
export type PowerJob = { readonly kind: "power"; readonly firstSeed: number } & Required<Power>;

/** Runs the sweep, one seed at a time. */
export interface SweepJob {
  readonly kind: "sweep" | "blackBox";
  readonly engine: EngineName;
  readonly scenario?: ScenarioName | "nodes" | "shards" | "fleet";
  readonly steps?: readonly StepKind[] | undefined;
  readonly firstSeed: number;
  readonly runs: number;
  /** Write the run that shows the bug, as a page of the visualizer. */
  readonly page?: Page | undefined;
}

/** Runs the sweep of Paxos registers, one seed at a time. */
export interface RegistersJob {
  readonly kind: "registers";
  readonly firstSeed: number;
  readonly runs: number;
}

/** Replays one stored plan. */
export interface PlanJob {
  readonly kind: "plan";
  readonly file: string;
  readonly runs: 1;
}

export interface Page {
  readonly file: string;
  /** The page template, without a run. */
  readonly template: string;
  readonly title: string;
}

export type Job = ScriptJob | LabJob | CourseJob | PowerJob | SweepJob | RegistersJob | PlanJob;

/** The worker's messages to the runner: the number of each run (from 1) before it starts, and finally the result. */
export type Told = { readonly run: number; readonly seed: number } | Verdict;

export interface Verdict {
  readonly caught: boolean;
  /** The invariant that was violated, or the test that failed. */
  readonly by: string;
  readonly detail: string;
  /** The test that failed, if the job ran test files. Its file is relative to the job's root. */
  readonly test?: { readonly file: string; readonly name: string };
}

export type Tell = (told: Told) => void;
