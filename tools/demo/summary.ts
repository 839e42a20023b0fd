// The summary that the demo prints after its simulated run: operations, elections, faults, the slowest recovery, and
// whether the clients' history was linearizable.

import { counted, seconds } from "../../runtime/index.js";
import { checkLinearizable, type CheckResult, type HistoryEvent } from "../../sim/internal.js";
import { leaderOf } from "../visualizer/index.js";
import { describeViolation, INVARIANTS, type FaultKind, type Outcome } from "../sweep/index.js";
import { type EventLog, type InjectedFault } from "./event-log.js";

export interface Summary {
  readonly lines: readonly string[];
  /** 0, or 1 if an invariant was violated. */
  readonly exitCode: 0 | 1;
}

const TITLE_WIDTH = 18;
/** Matches the place at which a row must wrap to fit a terminal of 80 columns: a comma, or else a space. */
const LONG_LINE = /(?=.{63})(.{1,61},|.{1,62}) /g;

/** Checks the history for linearizability, and formats the summary of a run. */
export function summarize(outcome: Outcome, eventLog: EventLog, history: readonly HistoryEvent[]): Summary {
  const { seed, simulatedMs, violation, isStopped = false } = outcome;
  const result = checkLinearizable(history);
  const lines = [
    `seed ${seed}: ${isStopped ? "interrupted after" : "ran for"} ${seconds(simulatedMs, 1)} s of the cluster's time`,
    row("operations", describeOperations(eventLog)),
    ...describeClerk(eventLog),
    row("elections", describeElections(eventLog)),
    row("faults", describeFaults(eventLog.faults)),
    // Only a steady load shows when the cluster has recovered.
    ...(eventLog.isScripted ? [] : [row("slowest recovery", describeRecovery(eventLog.faults))]),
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

function describeOperations({ answered, timedOut, failures, waiting }: EventLog): string {
  const counts = [`${answered} answered`];
  if (timedOut > 0) counts.push(`${timedOut} timed out (the client stopped waiting)`);
  if (failures > 0) counts.push(`${failures} returned an error`);
  if (waiting > 0) counts.push(`${waiting} in flight`);
  return counts.join(", ");
}

function describeClerk({ clerk }: EventLog): string[] {
  if (clerk === undefined) return [];
  const retries = clerk.retries.reduce((sum, n) => sum + n, 0);
  const duplicates =
    clerk.duplicates > 0 ? `${counted(clerk.duplicates, "duplicate")} not applied again` : "no duplicate";
  const counts = [counted(clerk.retries.length, "call"), counted(retries, "retry", "retries"), duplicates];
  return [row("the Clerk", counts.join(", "))];
}

function describeElections(eventLog: EventLog): string {
  const last = eventLog.elections.at(-1);
  if (last === undefined) return "none";
  return `${eventLog.elections.length}, the last one won by S${last.server} in ${last.term}`;
}

/** Names each kind of fault in the words of its event. Kinds whose events read alike are counted together. */
const FAULT_NAMES: Readonly<Record<FaultKind, string>> = {
  loss: "loss",
  delay: "messages late",
  late: "messages late",
  duplicate: "messages twice",
  partition: "partition",
  cut: "cut",
  isolateLeader: "leader cut off",
  flap: "flapping",
  appendsHeld: "appends held",
  crash: "crash",
  crashLeader: "crash",
  hook: "crash",
  pause: "pause",
  pauseLeader: "pause",
  clockRate: "clock",
  clockJump: "clock",
  diskSlow: "disk slow",
  diskHung: "disk hangs",
  diskFull: "disk full",
  syncFails: "syncs fail",
  writeFails: "writes fail",
  shortWrites: "writes end early",
  lost: "loses files",
  transfer: "leadership",
  stepDown: "leader steps down",
  snapshot: "snapshot",
};

/** Counts the faults by name, in the order of their first events: "3: partition, crash ×2". */
function describeFaults(faults: readonly InjectedFault[]): string {
  const counts = new Map<string, number>();
  for (const { kind } of faults) counts.set(FAULT_NAMES[kind], (counts.get(FAULT_NAMES[kind]) ?? 0) + 1);
  const names = [...counts].map(([name, n]) => (n > 1 ? `${name} ×${n}` : name));
  return faults.length === 0 ? "none" : `${faults.length}: ${names.join(", ")}`;
}

/** Describes the final store. One server is enough, because the run has checked that all members agree. */
function describeAgreement({ servers }: EventLog): string {
  const leader = leaderOf(servers);
  const store = servers[leader?.id ?? 0]?.store;
  return `${counted(leader?.members.length ?? servers.length, "server")}, the same on each: ${counted(store?.keys ?? 0, "key")} at revision ${store?.revision}`;
}

function describeRecovery(faults: readonly InjectedFault[]): string {
  let slowest: InjectedFault | undefined;
  for (const fault of faults) {
    if (fault.recoveryMs !== null && fault.recoveryMs > (slowest?.recoveryMs ?? -1)) slowest = fault;
  }
  if (slowest === undefined) return faults.length === 0 ? "nothing to recover from" : "none was seen";
  const open = faults.filter((fault) => fault.recoveryMs === null).length;
  const rest = open > 0 ? `; ${counted(open, "fault")} not recovered from yet` : "";
  const { recoveryMs, recoverableMs, fromMs, text } = slowest;
  const what = recoverableMs > fromMs ? `the end of "${text}"` : `"${text}"`;
  return `${seconds(recoveryMs as number, 2)} s, from ${what} at ${seconds(recoverableMs, 1)} s${rest}`;
}

const ANSWERS = { linearizable: "yes", "not-linearizable": "NO", unknown: "NOT DECIDED" } as const;

const MEANING_OF_YES = "each call seems to take effect at one instant while it runs";

/** Formats the checker's verdict as one line, followed by what it means or by the checker's explanation. */
function describeVerdict(result: CheckResult): string[] {
  const what = `${counted(result.operations, "operation")} on ${counted(result.keys, "key")}`;
  const line = row("linearizable", `${ANSWERS[result.verdict]}: ${what}`);
  if (result.verdict === "linearizable") return [line, row("", result.warning ?? MEANING_OF_YES)];
  return [line, "", ...result.explanation.split("\n")];
}
