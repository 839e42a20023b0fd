// The visualizer's texts for the events and operations of a recorded run. "7·t3" means the entry at index 7 of term 3.
// A step is a change of one server's state. It has only the fields that changed, under the record's one-letter keys.

import { EventKind, RoleCode, type StepData } from "../../../sim/internal.js";
import { nameOf, roleName, termNumber, termText } from "./format.js";
import { messageGist } from "./message-text.js";
import type { Operation, Run } from "./run.js";

/** Describes an operation without its result. */
function callText({ type, name, key, argument }: Operation): string {
  const isHttp = type === "sent" || type === "served";
  if (isHttp) return name;
  return argument === "" ? `${name} ${key}` : `${name} ${key} ${argument}`;
}

/** The words for an operation that has neither succeeded nor got an answer. */
const UNANSWERED = { open: "no answer", fail: "did not happen", unknown: "unknown" } as const;

/** Describes an operation with its result. */
export function operationGist(operation: Operation): string {
  const { type, outcome, answer } = operation;
  const call = callText(operation);
  if (answer !== "") return `${call} → ${answer}${outcome === "unknown" ? ", maybe applied" : ""}`;
  if (outcome === "ok" || type === "watch") return call;
  return `${call} → ${UNANSWERED[outcome]}`;
}

/** The verbs for the start and the end of an operation. */
export const VERBS = {
  call: ["calls", "returns"],
  watch: ["opens", "ends"],
  sent: ["sends", "ends"],
  served: ["serves", "ends"],
} as const;

/** Describes an event in one line. */
export function eventText(run: Run, event: number): string {
  // For a server's event, column `a` is the server, and `b` is a log index if the event has one.
  const data = run.data[event];
  const message = run.messageOf(event);
  const operation = run.operationOf(event);
  const who = nameOf(run, operation?.client ?? (run.a[event] as number));
  const [begins, ends] = VERBS[operation?.type ?? "call"];
  const path = message ? `${nameOf(run, message.from)} → ${nameOf(run, message.to)}` : "";
  switch (run.kind[event]) {
    case EventKind.send:
      return `${path}  ${message ? messageGist(run, message) : ""}`;
    case EventKind.deliver:
      return `${path}  received: ${message ? messageGist(run, message) : ""}`;
    case EventKind.drop:
      return `${path}  lost (${run.text(data as number)}): ${message ? messageGist(run, message) : ""}`;
    case EventKind.duplicate:
      return `${path}  duplicated: ${message ? messageGist(run, message) : ""}`;
    case EventKind.start:
      return `${who}  ${startText(run.step(event), run)}`;
    case EventKind.crash:
      return `${who}  crashes: ${run.text(data as number)}`;
    case EventKind.pause:
      return `${who}  is paused`;
    case EventKind.resume:
      return `${who}  wakes`;
    case EventKind.note: {
      const note = run.text(data as number);
      const isAboutServer = (run.a[event] as number) >= 0;
      return isAboutServer ? `${who}  ${note}` : note;
    }
    case EventKind.step:
      return `${who}  ${stepText(run.step(event), run, run.a[event] as number)}`;
    case EventKind.apply:
      return `${who}  applies ${run.b[event]}: ${run.subjectOf(event)}`;
    case EventKind.snapshot:
      return `${who}  snapshot up to ${run.b[event]}`;
    case EventKind.restore:
      return `${who}  restores its store from the snapshot up to ${run.b[event]}`;
    case EventKind.invoke:
      return `${who}  ${begins} ${operation ? callText(operation) : ""}`;
    case EventKind.return:
      return `${who}  ${ends} ${operation ? operationGist(operation) : ""}`;
    case EventKind.yield:
      return `${who}  ${operation?.name ?? ""} sees ${run.text(data as number)}`;
    case EventKind.output:
      return `${who}  prints: ${run.text(data as number)}`;
    case EventKind.program:
      return `${who}  ${run.text(data as number)}`;
    case EventKind.faultBegin:
      return `fault: ${run.subjectOf(event)}`;
    case EventKind.faultEnd:
      return `fault over: ${run.text(data as number)}`;
    case EventKind.phase:
      return `— ${run.text(data as number)} —`;
    case EventKind.violation: {
      const ruleAndMessage = (data as number[]).map((id) => run.text(id)).join(": ");
      // A user's test fails, while a simulation violates an invariant.
      return run.hasPrograms ? `FAILURE in ${ruleAndMessage}` : `VIOLATION ${ruleAndMessage}`;
    }
    default:
      return "";
  }
}

function startText({ t: term = 0, s: snapshotIndex = 0, e: entries = [] }: StepData, run: Run): string {
  return `starts, ${termText(run.plan, term)}, log to ${snapshotIndex + entries.length}`;
}

function stepText(step: StepData, run: Run, server: number): string {
  const words: string[] = [];
  const namesOf = (servers: readonly number[]): string => servers.map((id) => `S${id}`).join(" ");

  const { r: role, t: term, v: votedFor, g: granters = [], l: leader } = step;
  if (role !== undefined) words.push(role === RoleCode.leader ? "becomes LEADER" : `becomes ${roleName(role)}`);
  if (term !== undefined) words.push(termText(run.plan, term));
  if (votedFor !== undefined && votedFor >= 0) words.push(`votes for S${votedFor}`);
  if (granters.length > 0) words.push(`has votes of ${namesOf(granters)}`);
  if (leader !== undefined && leader !== server) words.push(leader < 0 ? "knows no leader" : `follows S${leader}`);

  const { s: snapshotIndex, f: firstIndex, e: entries = [] } = step;
  if (snapshotIndex !== undefined) words.push(`log begins after ${snapshotIndex}`);
  if (firstIndex !== undefined) words.push(appendText(run, firstIndex, entries));

  const { m: voters, n: learners = [], h: shard } = step;
  if (voters !== undefined) words.push(voters.length === 0 ? "waits to be added" : `voters ${namesOf(voters)}`);
  if (learners.length > 0) words.push(`learners ${namesOf(learners)}`);
  if (shard !== undefined) words.push(`shard: ${shard.state}, epoch ${shard.epoch}`);

  const { c: commitIndex, d: durableIndex } = step;
  if (commitIndex !== undefined) words.push(`commit ${commitIndex}`);
  if (durableIndex !== undefined) words.push(`durable to ${durableIndex}`);
  return words.join(", ");
}

function appendText(run: Run, first: number, entries: readonly number[]): string {
  if (entries.length === 0) return `cuts its log from ${first}`;
  const [entry] = entries as [number];
  if (entries.length === 1) return `stores ${first}·t${termNumber(run.entryTerm(entry))} ${run.entryText(entry)}`;
  return `stores ${first}–${first + entries.length - 1}`;
}
