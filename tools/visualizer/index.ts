// The entry point of the visualizer, a self-contained web page that shows a simulated cluster. The page has an animated
// view (the "stage") and a timeline view (the "inspector"). The command line, the demo and the lab tester use these
// functions to record runs and to write the page.

import { inspectorHtml, pageWith, type RunRecord } from "../../sim/internal.js";
import { writeText } from "../../sim/output/index.js";
import type { Lesson } from "./lesson.js";

export { termNumber } from "./page/format.js";
export { checkWritable, makeFolders, notWritable, writeText } from "../../sim/output/index.js";
export { inspectorHtml, InspectorMissingError } from "../../sim/internal.js";
export { checkLesson, planOfLesson, type Lesson } from "./lesson.js";
export { lessonNames, readLesson, rehearse, reportLesson } from "./lesson-files.js";
export { narrateCalls, type CallStep } from "./narration.js";
export { parseScript, planOfScript, readScript, type ScriptPlan } from "./script-files.js";
export { leaderOf } from "./script-leaders.js";
export { recordLines } from "./lines.js";
export { recordPlan, runStagePlan, type RecordedRun } from "./recording.js";

/** The data that the visualizer's page embeds. */
export interface StageContent {
  /** The lessons by name, in the order in which the page lists them. */
  readonly lessons: Readonly<Record<string, Lesson>>;
  /** The lesson that the page opens with. Default: none, and the page shows an endless simulation. */
  readonly first?: string;
}

/**
 * Returns the page of the visualizer, in which the user watches and changes a simulated cluster.
 * @throws InspectorMissingError if the page was not built
 */
export function stageHtml(content: StageContent, template?: string): string {
  return pageWith(content, template);
}

/** Writes the timeline page of a run to a file. @throws InvalidArgumentError if the file cannot be written */
export function writeInspector(file: string, record: RunRecord): void {
  writeText(file, inspectorHtml(record));
}
