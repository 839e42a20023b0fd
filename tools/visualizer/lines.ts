// Prints a run that was recorded for the visualizer as plain text.

import { seconds } from "../../runtime/index.js";
import type { RunRecord } from "../../sim/internal.js";
import { Run } from "./page/run.js";
import { eventText } from "./page/event-text.js";

/** Yields one line per event of a run, with its time in seconds and the simulator's number, which violations name. */
export function* recordLines(record: RunRecord): Generator<string> {
  const run = new Run(record);
  const width = String(run.seq[run.length - 1] ?? 0).length;
  for (let event = 0; event < run.length; event++) {
    const number = String(run.seq[event]).padStart(width);
    yield `${seconds(run.timeAt(event)).padStart(8)} s  #${number}  ${eventText(run, event)}`;
  }
}
