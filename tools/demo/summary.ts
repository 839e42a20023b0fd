// The summary that the demo prints after its simulated run: operations, elections, faults, the slowest recovery, and
// whether the clients' history was linearizable.

import { checkLinearizable, type CheckResult, type HistoryEvent } from "../../sim/internal.js";
import { leaderOf } from "../inspector/index.js";
import { describeViolation, PASSING_FAULTS, INVARIANTS, type Outcome } from "../sweep/index.js";
import { countDone, type EventLog, type ActiveFault } from "./event-log.js";
import { count, seconds } from "./text.js";

export interface Summary {
  readonly lines: readonly string[];
  /** 0, or 1 if an invariant was violated. */
  readonly exitCode: 0 | 1;
}

const TITLE_WIDTH = 18;
/** Matches the comma at which a list must wrap to fit a terminal of 80 columns. */
const LONG_LINE = /(?=.{62})(.{1,60},) /g;

/** Checks the history for linearizability, and formats the summary of a run. */
export function summarize(outcome: Outcome, eventLog: EventLog, history: readonly HistoryEvent[]): Summary {
  const { seed, simulatedMs, violation, isStopped = false } = outcome;
  const result = checkLinearizable(history);
  const lines = [
    `seed ${seed}: ${isStopped ? "interrupted after" : "ran for"} ${seconds(simulatedMs)} of the cluster's time`,
    "",
    ...describeOperations(eventLog),
    ...describeClerk(eventLog),
    row("elections", describeElections(eventLog)),
    row("faults", describeFaults(eventLog.activeFaults)),
    // Only a steady load shows when the cluster has recovered.
    ...(eventLog.isScripted ? [] : [row("slowest recovery", describeRecovery(eventLog.activeFaults))]),
    ...(outcome.ok && !isStopped ? [row("in the end", describeAgreement(eventLog))] : []),
    // A linearizability violation needs no row, because the checker's verdict below explains it.
    ...(violation === null || violation.rule === INVARIANTS.linearizable
      ? []
      : [row("PROBLEM", describeViolation(violation))]),
    ...describeVerdict(result),
  ];
  return { lines, exitCode: result.verdict === "linearizable" && violation === null ? 0 : 1 };
}

function row(title: string, text: string): string {
  return `${title.padEnd(TITLE_WIDTH)}${text.replaceAll(LONG_LINE, `$1\n${" ".repeat(TITLE_WIDTH)}`)}`;
}

function describeOperations(eventLog: EventLog): string[] {
  // Operations that are in flight, that failed but may have taken effect, and that certainly took no effect.
  const { waiting, unknown, undone } = eventLog;
  const kinds = [...eventLog.done].toSorted(([a], [b]) => (a < b ? -1 : 1)).map(([name, n]) => `${n} ${name}`);
  const counts = [`${countDone(eventLog)} answered`];
  if (waiting + unknown > 0) counts.push(`${waiting + unknown} with an unknown outcome`);
  if (undone > 0) counts.push(`${undone} given up`);
  const total = row("operations", counts.join(", "));
  return kinds.length === 0 ? [total] : [total, row("", kinds.join(", "))];
}

function describeClerk({ clerk }: EventLog): string[] {
  if (clerk === undefined) return [];
  const retried = clerk.retries.filter((n) => n > 0);
  const total = retried.reduce((sum, n) => sum + n, 0);
  return [
    row("retries", `${total}, in ${retried.length} of the Clerk's ${count(clerk.retries.length, "call")}`),
    row("duplicates", `${clerk.duplicates} of the Clerk's writes, recognized and not applied again`),
  ];
}

function describeElections(eventLog: EventLog): string {
  const last = eventLog.elections.at(-1);
  if (last === undefined) return "none";
  return `${eventLog.elections.length}, the last one won by S${last.server} in ${last.term}`;
}

function describeFaults(faults: readonly ActiveFault[]): string {
  const kinds = PASSING_FAULTS.map((kind) => [kind, faults.filter((fault) => fault.kind === kind).length] as const);
  const words = kinds.filter(([, n]) => n > 0).map(([kind, n]) => `${n} ${kind}`);
  return faults.length === 0 ? "none" : `${faults.length}: ${words.join(", ")}`;
}

/** Describes the final store. One server is enough, because the run has checked that all members agree. */
function describeAgreement({ servers }: EventLog): string {
  const leader = leaderOf(servers);
  const store = servers[leader?.id ?? 0]?.store;
  return `${count(leader?.members.length ?? servers.length, "server")}, the same on each: ${count(store?.keys ?? 0, "key")} at revision ${store?.revision}`;
}

function describeRecovery(faults: readonly ActiveFault[]): string {
  let slowest: ActiveFault | undefined;
  for (const fault of faults) {
    if (fault.recoveryMs !== null && fault.recoveryMs > (slowest?.recoveryMs ?? -1)) slowest = fault;
  }
  if (slowest === undefined) return faults.length === 0 ? "nothing to recover from" : "none was seen";
  const open = faults.filter((fault) => fault.recoveryMs === null).length;
  const rest = open > 0 ? `; ${count(open, "fault")} not recovered from yet` : "";
  const { recoveryMs, recoverableMs, fromMs, text } = slowest;
  const what = recoverableMs > fromMs ? `the end of "${text}"` : `"${text}"`;
  return `${seconds(recoveryMs as number, 2)}, from ${what} at ${seconds(recoverableMs)}${rest}`;
}

const ANSWERS = { linearizable: "yes", "not-linearizable": "NO", unknown: "NOT DECIDED" } as const;

/** Formats the checker's verdict as one line, followed by its explanation unless the history is linearizable. */
function describeVerdict(result: CheckResult): string[] {
  const what = `${count(result.operations, "operation")} on ${count(result.keys, "key")}`;
  const line = row("linearizable", `${ANSWERS[result.verdict]}: ${what}`);
  if (result.warning !== undefined) return [line, row("", result.warning)];
  return result.verdict === "linearizable" ? [line] : [line, "", ...result.explanation.split("\n")];
}
