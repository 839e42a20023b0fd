// The lab tester's grader, `kvraft lab grade`. It runs and scores the parts (such as 2A) of each hand-in.

import { CompileError } from "../student/compile.js";
import type { TestResult } from "../student/job.js";
import { NEEDS } from "../student/subject.js";
import { supervise, type JobResult } from "../student/supervise.js";
import type { Part } from "../test.js";
import { compileHandIn, NotGradable, type HandIn } from "./hand-ins.js";
import { sum, type Points } from "./points.js";

/** How many of the problems that the compiler finds are reported with each test. */
const MAX_PROBLEMS = 5;

export interface Score {
  readonly points: number;
  readonly maxPoints: number;
}

export interface GradedTest extends Omit<TestResult, "figures">, Score {}

export interface GradedPart extends Score {
  readonly part: Part;
  /** kvraft's own solutions that the hand-in has called. */
  readonly shipped: readonly string[];
  readonly tests: readonly GradedTest[];
}

export interface Grade extends HandIn, Score {
  /** "not graded" means that some tests have no verdict, so the points are only a lower bound. */
  readonly status: "graded" | "not graded";
  readonly parts: readonly GradedPart[];
}

export interface GradeOptions {
  readonly points: Points;
  readonly seeds: readonly number[];
  /** How many test processes run at once. */
  readonly workers: number;
  /** The wall-clock timeout for one run of a test. */
  readonly timeoutMs: number;
  /** Stops all processes. The tests without a verdict are then "not graded". */
  readonly signal: AbortSignal;
  /** Is called when a test has its result. */
  readonly onTest: () => void;
  /** Is called when a hand-in has all its results. */
  readonly onGrade: (grade: Grade) => void;
}

/** Grades each part of each hand-in in a process of its own. The grades are in the order of `handIns`. */
export async function gradeAll(handIns: readonly HandIn[], options: GradeOptions): Promise<Grade[]> {
  const parts = [...options.points.keys()];
  const graded = new Map(handIns.map((handIn) => [handIn, new Map<Part, GradedPart>()]));
  const gradeOf = (handIn: HandIn): Grade => {
    const all = parts.map((part) => graded.get(handIn)!.get(part)!);
    const isComplete = all.every(({ tests }) => tests.every(({ status }) => status !== "not graded"));
    return { ...handIn, status: isComplete ? "graded" : "not graded", ...totalOf(all), parts: all };
  };
  const queue = handIns.flatMap((handIn) => parts.map((part) => ({ handIn, part }))).values();
  const work = async (): Promise<void> => {
    for (const { handIn, part } of queue) {
      const done = graded.get(handIn)!;
      done.set(part, scored(part, await runPart(handIn, part, options), options.points));
      if (done.size === parts.length) options.onGrade(gradeOf(handIn));
    }
  };
  await Promise.all(Array.from({ length: options.workers }, work));
  return handIns.map(gradeOf);
}

async function runPart(handIn: HandIn, part: Part, options: GradeOptions): Promise<JobResult> {
  const { points, seeds, timeoutMs, signal, onTest } = options;
  const titles = [...points.get(part)!.keys()];
  try {
    if (signal.aborted) throw new NotGradable("the run was interrupted");
    const program = compileHandIn(handIn, NEEDS[part].file);
    const job = { program, part, titles, seeds, file: "", folder: null };
    return await supervise(job, { isGraded: true, timeoutMs, signal, onResult: onTest });
  } catch (error) {
    if (!(error instanceof CompileError || error instanceof NotGradable)) throw error;
    const status = error instanceof CompileError ? "failed" : "not graded";
    const message = error.message.split("\n", MAX_PROBLEMS).join("\n");
    for (const _ of titles) onTest();
    return { tests: titles.map((title) => ({ title, status, message })), shipped: [] };
  }
}

function scored(part: Part, { tests: results, shipped }: JobResult, points: Points): GradedPart {
  const tests = results.map((whole) => {
    const { figures: _, ...result } = whole;
    const maxPoints = points.get(part)!.get(result.title)!;
    return { ...result, points: result.status === "passed" ? maxPoints : 0, maxPoints };
  });
  return { part, ...totalOf(tests), shipped, tests };
}

/** Rounds away the error of adding fractions, so that the shares of a part add up to its total. */
function totalOf(scores: readonly Score[]): Score {
  const total = (field: keyof Score): number => Number(sum(scores.map((score) => score[field])).toFixed(6));
  return { points: total("points"), maxPoints: total("maxPoints") };
}
