// Reads the visualizer's lessons (see lesson.ts) from files, and runs them in Node to check them for their authors.

import { existsSync, readdirSync } from "node:fs";
import { fileURLToPath } from "node:url";

import { InvalidArgumentError, nearest } from "../../runtime/index.js";
import { readTextFile } from "../../runtime/input/files.js";
import { JsonError, parseJson, TOO_DEEP } from "../../runtime/input/json.js";
import { EventKind, type RunRecord } from "../../sim/internal.js";
import { checkLesson, findStops, planOfLesson, type Lesson, type Stops } from "./lesson.js";
import { Run } from "./page/run.js";
import { eventText } from "./page/event-text.js";
import { recordPlan } from "./recording.js";

const ENDING = ".json";

/** Returns the directory of the built-in lessons. Its relative path differs between the sources and the build. */
function shippedLessons(): string {
  const places = ["../../examples/lessons/", "../../../examples/lessons/"].map((path) =>
    fileURLToPath(new URL(path, import.meta.url)),
  );
  return places.find((path) => existsSync(path)) ?? (places[0] as string);
}

/** Returns the names of the built-in lessons. */
export function lessonNames(): string[] {
  const files = readdirSync(shippedLessons()).filter((file) => file.endsWith(ENDING));
  return files.map((file) => file.slice(0, -ENDING.length)).sort();
}

/**
 * Reads a built-in lesson by its name, or any other lesson by its path.
 * @throws InvalidArgumentError if the lesson does not exist or is invalid
 */
export function readLesson(nameOrFile: string): Lesson {
  const names = lessonNames();
  const isName = names.includes(nameOrFile);
  if (!isName && !existsSync(nameOrFile)) {
    const near = nearest(nameOrFile, names);
    const hint = near === undefined ? `the lessons are ${names.join(", ")}` : `did you mean ${near}?`;
    throw new InvalidArgumentError(`there is no lesson or file "${nameOrFile}"; ${hint}`);
  }
  const file = isName ? `${shippedLessons()}${nameOrFile}${ENDING}` : nameOrFile;
  try {
    return checkLesson(parseLesson(readTextFile(file)));
  } catch (error) {
    throw new InvalidArgumentError(`${file}: ${(error as Error).message}`);
  }
}

/** Parses JSON with comments and trailing commas. */
export function parseLesson(text: string): unknown {
  try {
    return parseJson(text);
  } catch (error) {
    if (!(error instanceof JsonError) || error.problem === TOO_DEEP) throw error;
    throw new InvalidArgumentError(`${error.message}; a lesson is JSON, with comments if you like`);
  }
}

/** The result of running a lesson. */
export interface Rehearsal {
  readonly record: RunRecord;
  readonly run: Run;
  /** The event at which each step stops. */
  readonly moments: readonly number[];
}

/**
 * Runs a lesson and finds the event at which each step stops.
 * @throws InvalidArgumentError if a step's condition never holds, or the run violates an invariant
 */
export async function rehearse(lesson: Lesson): Promise<Rehearsal> {
  const { record, run, moments } = await runLesson(lesson);
  if (!record.outcome.ok) throw brokenRule(record.outcome.text);
  if (moments.problem !== null) throw moments.problem;
  return { record, run, moments: moments.events };
}

async function runLesson(lesson: Lesson): Promise<{ record: RunRecord; run: Run; moments: Stops }> {
  const { record } = await recordPlan(planOfLesson(lesson), { title: lesson.title });
  const run = new Run(record);
  return { record, run, moments: findStops(lesson, run) };
}

function brokenRule(text: string): Error {
  return new InvalidArgumentError(`the run of this lesson fails: ${text}`);
}

/** A description of a lesson's run, for the lesson's author. */
export interface LessonReport {
  readonly text: string;
  /** The reason why the lesson does not work, or null if the run passes and reaches every step. */
  readonly problem: Error | null;
}

/**
 * The kinds of event that an author needs to choose times and stops. Messages are left out, because there are too many.
 */
const TOLD: ReadonlySet<number> = new Set([
  EventKind.start,
  EventKind.crash,
  EventKind.snapshot,
  EventKind.restore,
  EventKind.invoke,
  EventKind.return,
  EventKind.faultBegin,
  EventKind.faultEnd,
]);

/** Runs a lesson, and lists its events and stops in order of time. */
export async function reportLesson(lesson: Lesson): Promise<LessonReport> {
  const { record, run, moments } = await runLesson(lesson);
  const { events, problem } = moments;
  const { election, commit } = run.marks;
  const told = new Set([...election, ...commit]);
  const lines = [lesson.title];
  for (let event = 0; event < run.length; event++) {
    const kind = run.kind[event] as number;
    // The last phase, "liveness", comes after the script and only lets the servers converge.
    if (kind === EventKind.phase && eventText(run, event).includes("liveness")) break;
    const at = `${String(Math.round(run.timeAt(event))).padStart(6)} ms  `;
    // A step has the field `h` if it changes the server's shard.
    const isOfShard = kind === EventKind.step && run.step(event).h !== undefined;
    if (TOLD.has(kind) || isOfShard || told.has(event)) lines.push(at + eventText(run, event));
    const number = events.indexOf(event);
    const step = lesson.steps[number];
    if (step) lines.push(`${at}** ${number + 1}. ${step.when}`);
  }
  const { ok, text } = record.outcome;
  return { text: `${lines.join("\n")}\n`, problem: ok ? problem : brokenRule(text) };
}
