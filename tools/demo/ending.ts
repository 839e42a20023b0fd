// The last screen of the demo's live view. The view vanishes when the run ends, so this screen repeats the events that
// matter above the summary, and adds only as many suggestions as the terminal has rows for.

import type { Output } from "./display.js";
import type { DemoEvent } from "./event-log.js";
import { plainLine } from "./view.js";

/** The commands to try after the demo. A short terminal shows only the first lines. */
export const NEXT = [
  "Next, try:  npm run play                 this cluster, live in your browser",
  "            npx kvraft lab init my-raft  your own Raft, under MIT's lab tests",
  "            npm start -- --script examples/scripts/lost-reply.txt",
  "            npm run play -- figure-8     a lesson: stop, guess, see the answer",
  "            npx kvraft cluster           a real cluster of three processes",
];

/** The rows that stay free for the shell's prompt. */
const PROMPT_ROWS = 2;
/** The number of events that are shown even if the summary leaves no room for them. */
const MIN_EVENTS = 3;

export interface Ending {
  readonly events: readonly DemoEvent[];
  /** The summary and the notes below it. */
  readonly summary: readonly string[];
  /** The command that prints all events. */
  readonly command: string;
  readonly hasPassed: boolean;
}

/**
 * Returns the lines of the last screen. They begin with the Clerk's first Append, or with the last events if the run
 * failed or was interrupted before that Append.
 */
export function lastScreen({ events, summary, command, hasPassed }: Ending, output: Output): string[] {
  const freeRows = (lines: readonly string[]): number => output.rows - PROMPT_ROWS - countRows(lines, output.columns);
  const append = hasPassed ? firstAppend(events) : [];
  const title = titleOf(append.length > 0 ? "The Clerk's first Append" : "The last events", command, output.columns);
  const room = Math.max(MIN_EVENTS, freeRows([title, ...summary]));
  const shown = append.length > 0 ? append : events.slice(-room);
  const lines = shown.length > 0 ? [title, ...shown.map(plainLine), ...summary] : [...summary];
  const next = NEXT.filter((_, i) => hasPassed && freeRows([...lines, "", ...NEXT.slice(0, i + 1)]) >= 0);
  return next.length > 0 ? [...lines, "", ...next] : lines;
}

/** A long command gets a line of its own, so that the user can copy it. */
function titleOf(subject: string, command: string, columns: number): string {
  const title = `${subject}. For all events: ${command}`;
  return title.length <= columns ? title : `${subject}. For all events:\n  ${command}`;
}

/**
 * Selects the events of the Clerk's first Append: the election of the leader before it, everything until its outcome,
 * and the result of the Get that follows it.
 */
function firstAppend(events: readonly DemoEvent[]): DemoEvent[] {
  const first = events.findIndex(({ text }) => text.startsWith("Clerk: append"));
  if (first < 0) return [];
  const { call } = events[first] as DemoEvent;
  const last = events.findLastIndex((event) => event.call === call);
  const election = events.slice(0, first).findLast(({ kind }) => kind === "election");
  const during = events.slice(first, last + 1).filter(({ kind }) => kind !== "note");
  const get = events.slice(last).find(({ text }) => /^Clerk: get .* → /.test(text));
  return [election, ...during, get].filter((event) => event !== undefined);
}

/** Returns the number of rows that the lines take in a terminal, which wraps the long ones. */
function countRows(lines: readonly string[], columns: number): number {
  const rows = lines.flatMap((line) => line.split("\n")).map((line) => Math.ceil(line.length / columns) || 1);
  return rows.reduce((sum, n) => sum + n, 0);
}
