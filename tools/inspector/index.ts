import { inspectorHtml, pageWith, type RunRecord } from "../../sim/internal.js";
import { writeText } from "./files.js";
import type { Lesson } from "./lesson.js";

export { checkWritable, notWritable, writeText } from "./files.js";
export { inspectorHtml, InspectorMissingError } from "../../sim/internal.js";
export { checkLesson, findMoments, momentsOf, planOfLesson, type Lesson, type Step } from "./lesson.js";
export { lessonNames, readLesson, rehearse, reportLesson, type LessonReport, type Rehearsal } from "./lesson-files.js";
export { recordLines } from "./lines.js";
export { recordPlan, runStagePlan, type RecordedRun, type RecordPlanOptions } from "./recording.js";

/** What the live picture is made with. */
export interface StageContent {
  /** By name, in the order in which the page lists them. */
  readonly lessons: Readonly<Record<string, Lesson>>;
  /** The lesson that is open at first. Default: a cluster that goes on for as long as somebody watches. */
  readonly first?: string;
}

/**
 * The page with the live picture in front: a simulated cluster that people watch and change.
 * @throws InspectorMissingError where the page was not built
 */
export function stageHtml(content: StageContent, template?: string): string {
  return pageWith(content, template);
}

/**
 * Writes the page of a run to a file.
 * @throws InvalidArgumentError where that cannot be written.
 */
export function writeInspector(file: string, record: RunRecord): void {
  writeText(file, inspectorHtml(record));
}
