// Builds the error that `simulateStore` throws for a failed seed: a message that fits on one screen, and an HTML page
// that shows the run.

import { resolve } from "node:path";
import { inspect, stripVTControlCharacters } from "node:util";

import { KvraftError, seconds, shellVariables } from "../runtime/index.js";
import { inspectorHtml, type RunRecorder } from "../sim/internal.js";
import { writeText } from "../sim/output/index.js";
import type { LoggedFault } from "./fault-log.js";
import { replayVariables } from "./options.js";
import { chaosFaultsOf, codeOf, type Run } from "./run.js";
import type { Shrunk } from "./shrink.js";

const MAX_ERROR_LINES = 10;
const MAX_PAGE_LINES = 100;
const MAX_FAULT_LINES = 8;
const MAX_WARNING_LINES = 3;
const MAX_OUTPUT_MACHINES = 3;
const MAX_LINE_LENGTH = 400;
const NO_FAULT = "It fails without any fault.";

/**
 * A seed of `simulateStore` or `checkStateMachine` has failed, and `cause` is what was thrown. The code is
 * `SEED_FAILED`, or `NOT_DETERMINISTIC` if the test depends on something outside the simulation.
 */
export class SeedFailedError extends KvraftError {
  static override kvraftName = "SeedFailedError";
  readonly seed: number;
  /** The path of the HTML page that shows the run, if one was written. */
  readonly page: string | undefined;

  constructor(code: string, message: string, details: { seed: number; cause: unknown; page?: string | undefined }) {
    super(code, message, { cause: details.cause });
    this.seed = details.seed;
    this.page = details.page;
  }
}

/** Returns the error for a seed whose two runs differ. */
export function divergenceError(first: Run, second: Run): SeedFailedError {
  const { seed } = first.plan;
  const describe = (run: Run): string => {
    const outcome = run.failure === undefined ? "passed" : `failed with ${errorLines(run)[0]}`;
    return `${run.counts.calls} calls in ${seconds(run.report.virtualMs)} s, hash ${run.report.traceHash}, ${outcome}`;
  };
  const headline = `seed ${seed} is not deterministic: it ran twice, and the runs differ`;
  const lines = [
    headline,
    `  first:  ${describe(first)}`,
    `  second: ${describe(second)}`,
    ...(first.sent && second.sent ? first.sent.differenceTo(second.sent) : []),
    "Likely causes:",
    "  - State outlives a run, such as a counter or a cache in a module's variable. Create it inside the test's body.",
    '  - A library has saved a real timer, clock or random function. Import "kvraft/testing" before it.',
    "  - The code does real I/O, with files or sockets. Replace that with a fake in memory.",
    `Replay: run this test with ${replayVariables(seed, undefined)}`,
  ];
  const cause = (first.failure ?? second.failure)?.error ?? new KvraftError("NOT_DETERMINISTIC", headline);
  return new SeedFailedError("NOT_DETERMINISTIC", lines.join("\n"), { seed, cause });
}

/**
 * Writes the page of a failure, and returns its error. Three runs of the seed contribute:
 *
 * - `original` is the run that failed first, with all its faults.
 * - `shrunk.run` fails with as few of those faults as the search has found. The message describes this run.
 * - `recorded` repeats `shrunk.run` with a recorder, for the page.
 */
export function failureError(original: Run, shrunk: Shrunk, recorded: Run, pageDir: string): SeedFailedError {
  // Only the recorded run tracks the calls in flight. Its error is not used, because a test that does real I/O is not
  // repeatable, and may have passed when it was recorded.
  const run: Run = { ...shrunk.run, waiting: recorded.waiting };
  const { seed, onlyFaults } = run.plan;
  const source = run.failure?.program === undefined ? "" : ` in ${run.failure.program}`;
  const thrown = errorLines(run);
  const lines = [`seed ${seed} failed${source} at ${seconds(run.report.virtualMs)} s: ${thrown.join("\n  ")}`];

  const warnings = [...run.warnings].map((warning) => shortened(`Possible cause: ${warning}`));
  if (warnings.length > 0) {
    lines.push(...truncated(warnings, MAX_WARNING_LINES));
  } else if (codeOf(run) === "SIMULATION_TIMEOUT") {
    lines.push("If the test needs more virtual time, raise limitMs.");
  }
  lines.push(
    ...outputLines(recorded),
    "",
    faultsHeading(original, shrunk),
    ...truncated(run.faults.map(describeFault), MAX_FAULT_LINES).map((line) => `  ${line}`),
    "",
    `Replay: run this test with ${replayVariables(seed, onlyFaults)} ${shellVariables({ TZ: timeZone() })}`,
  );

  let page: string | undefined;
  try {
    page = writePage(recorded, errorLines(run, MAX_PAGE_LINES).join("\n"), shrunk.isMinimal, pageDir);
    lines.push(`Page:   ${page}`);
  } catch (error) {
    lines.push(`Page:   none, because ${(error as Error).message}`);
  }

  const code = codeOf(run) === "NOT_DETERMINISTIC" ? "NOT_DETERMINISTIC" : "SEED_FAILED";
  return new SeedFailedError(code, lines.join("\n"), { seed, cause: run.failure?.error, page });
}

/** A run has the time zone of its process, so a job for a local time fires at another moment elsewhere. */
function timeZone(): string {
  return process.env["TZ"] ?? new Intl.DateTimeFormat().resolvedOptions().timeZone;
}

/** Returns the last output of a few machines. The program that has failed comes first. */
function outputLines({ output, failure }: Run): string[] {
  const all = [...(output?.lastLines ?? [])].map(([{ name }, lines]) => ({ name, lines }));
  const printed = all.filter(({ lines }) => lines.length > 0);
  const failed = printed.filter(({ name }) => name === failure?.program);
  const others = printed.filter(({ name }) => name !== failure?.program);

  const shown = [...failed, ...others].slice(0, MAX_OUTPUT_MACHINES);
  return shown.flatMap(({ name, lines }) => [
    "",
    `The last output of ${name}:`,
    ...lines.map((line) => `  ${shortened(line.replaceAll(/\p{Cc}/gu, " "))}`),
  ]);
}

function shortened(line: string): string {
  return line.length > MAX_LINE_LENGTH ? `${line.slice(0, MAX_LINE_LENGTH)}...` : line;
}

function faultsHeading(original: Run, { run, isMinimal }: Shrunk): string {
  const before = chaosFaultsOf(original).length;
  const after = chaosFaultsOf(run).length;
  if (run.faults.length === 0) return NO_FAULT;
  const hasOnlyFaultsOfTest = before === 0;
  // The search for fewer faults may have been skipped, or have given up before it removed one.
  const hasSearchResult = isMinimal || run !== original;
  if (hasOnlyFaultsOfTest || !hasSearchResult) return "Faults:";

  const search = isMinimal ? "" : "; the search for fewer reached its limit";
  return `The fewest faults that still cause it (${after} of ${before} random ones${search}):`;
}

/** Returns a line such as "1.200 s  server 2 crashes, for 0.500 s". */
function describeFault(fault: LoggedFault): string {
  const start = `${seconds(fault.fromMs)} s`.padStart(9);
  // Only the faults of `chaos` have numbers.
  const origin = fault.number === undefined ? " (by the test)" : "";
  return `${start}  ${fault.text}${describeLength(fault)}${origin}`;
}

function describeLength({ fromMs, toMs }: LoggedFault): string {
  if (toMs === undefined) return ", until the end";
  return toMs === fromMs ? "" : `, for ${seconds(toMs - fromMs)} s`;
}

/** Returns the text of a run's error, as at most `max` lines. */
function errorLines(run: Run, max: number = MAX_ERROR_LINES): string[] {
  const text = codeOf(run) === "SIMULATION_TIMEOUT" ? describeTimeout(run) : describeError(run.failure?.error);
  const lines = stripVTControlCharacters(text)
    .split("\n")
    .filter((line) => line.trim() !== "")
    .map(shortened);
  return truncated(lines, max);
}

function describeError(error: unknown): string {
  // `instanceof Error` would miss an error from another realm, as under Jest, so look at the fields.
  const { name = "Error", message } = (error ?? {}) as Partial<Error>;
  return typeof message === "string" ? `${name}: ${message}` : inspect(error);
}

/**
 * Says what the test and its programs were waiting for. This replaces the message of the simulator's timeout error,
 * which names hosts instead of programs, and would fill the screen with the servers' messages.
 */
function describeTimeout({ waiting }: Run): string {
  const lines = waiting.length > 0 ? waiting : ["no call is in flight, so it waits for a timer, a watch or a promise"];
  return ["SimulationTimeout: the body has not returned", ...lines].join("\n");
}

function truncated(lines: string[], max: number): string[] {
  return lines.length <= max ? lines : [...lines.slice(0, max - 1), `... and ${lines.length - max + 1} more lines`];
}

/** The file's name holds the run's hash, so that two tests which fail with one seed keep their own pages. */
function writePage(run: Run, text: string, isMinimal: boolean, pageDir: string): string {
  const { clientNames, report } = run;
  const recorder = run.recorder as RunRecorder;
  recorder.violation(run.failure?.program ?? "the test", text);
  const hints = [
    `Replay: run this test with ${replayVariables(run.plan.seed, run.plan.onlyFaults)} ${shellVariables({ TZ: timeZone() })}`,
  ];
  if (run.faults.length === 0) {
    hints.unshift(NO_FAULT);
  } else if (isMinimal) {
    hints.unshift("Of the random faults, this run has only the fewest that still cause it.");
  }

  // `illegal` would mark the operation that makes the history non-linearizable. This page marks none.
  const record = recorder.finish({ outcome: { ok: false, text, hints }, illegal: null, hash: report.traceHash });
  // A logger may colour its output for a terminal.
  const texts = record.texts.map((each) => stripVTControlCharacters(each));
  const path = resolve(pageDir, `seed-${run.plan.seed}-${report.traceHash.slice(0, 8)}.html`);
  writeText(path, inspectorHtml({ ...record, texts, clients: clientNames.length, clientNames }));
  return path;
}
