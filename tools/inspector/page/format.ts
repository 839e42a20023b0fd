// The visualizer's texts for the events, messages and operations of a recorded run. An actor is a server (0, 1, ...) or
// a client (-1, -2, ...). A step is a change of one server's state, and has only the fields that changed.

import { EventKind, MESSAGE_FIELDS, MESSAGE_KINDS, RoleCode, ROLES, type StepData } from "../../../sim/internal.js";
import type { Message, Operation, Run } from "./run.js";

export function actorName(actor: number): string {
  return actor >= 0 ? `S${actor}` : `c${-1 - actor}`;
}

/** Like `actorName`, but a client that is a named program of a user's test gets that name. */
export function nameOf(run: Run, actor: number): string {
  return run.record.clientNames?.[-1 - actor] ?? actorName(actor);
}

/** Formats milliseconds as seconds, such as "12.345". */
export function seconds(ms: number, digits = 3): string {
  return (ms / 1000).toFixed(digits);
}

export function roleName(role: number): string {
  const name = ROLES[role] ?? "";
  return name === "precandidate" ? "pre-candidate" : name;
}

/** The classes of message, each of which has its own colour. */
export type MessageClass = "vote" | "append" | "heartbeat" | "snapshot" | "client";
export const MESSAGE_CLASSES: readonly MessageClass[] = ["vote", "append", "heartbeat", "snapshot", "client"];

export function classOf(run: Run, message: Message): MessageClass {
  const name = MESSAGE_KINDS[message.kind] ?? "other";
  if (name.startsWith("other")) return classOfOther(run, message);
  if (/^(RequestVote|TimeoutNow|Prepare|TakeOver)/.test(name)) return "vote";
  if (name.startsWith("InstallSnapshot")) return "snapshot";
  // A Learn message carries either chosen values or a chunk of a snapshot.
  if (name.startsWith("Learn")) return fieldOf(message, "bytes") === undefined ? "append" : "snapshot";
  if (!isReplication(name)) return "client";
  const request = message.request === null ? message : (run.messages[message.request] as Message);
  return entriesOf(request).length > 0 ? "append" : "heartbeat";
}

/**
 * Classifies a message of a protocol that the page does not know, such as a student's Raft. It goes by the recorded
 * purpose, or else by words in the method's name.
 */
function classOfOther(run: Run, message: Message): MessageClass {
  const request = message.request === null ? message : (run.messages[message.request] as Message);
  const method = run.text(fieldOf(request, "method") as number);
  const purpose = fieldOf(request, "purpose");
  if (purpose === "vote" || /vote/i.test(method)) return "vote";
  if (/snapshot/i.test(method)) return "snapshot";
  if (purpose !== "replication" && !/append|heartbeat/i.test(method)) return "client";

  // The content is the request as text. Without entries, it has an empty list, or is an object without any list.
  const content = run.text(fieldOf(request, "content") as number);
  const isEmpty = content.includes("[]") || (content.startsWith("{") && !content.includes("["));
  return isEmpty ? "heartbeat" : "append";
}

function isReplication(name: string): boolean {
  return name.startsWith("AppendEntries") || name.startsWith("Accept");
}

/** Whether this is an append or heartbeat from a leader. Replies to those confirm that it still leads. */
export function isLeaderRequest(message: Message): boolean {
  return message.request === null && isReplication(MESSAGE_KINDS[message.kind] ?? "other");
}

/** Returns the record's numbers of the entries that an AppendEntries or Accept carries. */
export function entriesOf(message: Message): readonly number[] {
  return (fieldOf(message, "entries") as readonly number[] | undefined) ?? [];
}

export function fieldOf(message: Message, name: string): unknown {
  const at = fieldsOf(message).indexOf(name);
  return at < 0 ? undefined : message.content[at];
}

function fieldsOf(message: Message): readonly string[] {
  return MESSAGE_FIELDS[MESSAGE_KINDS[message.kind] ?? "other"];
}

export function messageName(run: Run, message: Message): string {
  const name = MESSAGE_KINDS[message.kind] ?? "message";
  // Drop the service from a method name such as "Raft.RequestVote".
  if (name.startsWith("other")) {
    return name.replace("other", run.text(fieldOf(message, "method") as number).replace(/^.*\./, ""));
  }
  if (classOf(run, message) === "heartbeat") return name.replace(/AppendEntries|Accept/, "heartbeat");
  const request = run.messages[message.request ?? message.number] as Message;
  if (fieldOf(request, "preVote") === true) return name.replace("RequestVote", "pre-vote");
  if (fieldOf(request, "probe") === true) return name.replace("Prepare", "probe");
  return name;
}

/**
 * A Multi-Paxos ballot is recorded as a term: its round times this factor, plus the proposer's number. No real term is
 * this high.
 */
const BALLOT_ROUND_FACTOR = 100_000;

/** Formats a term as "3", or a Paxos ballot as "3.1", which is round 3 of S1. */
export function termNumber(term: number): string {
  return term < BALLOT_ROUND_FACTOR
    ? String(term)
    : `${Math.floor(term / BALLOT_ROUND_FACTOR)}.${term % BALLOT_ROUND_FACTOR}`;
}

/** Returns a short description of a message, for lists and tooltips. */
export function messageGist(run: Run, message: Message): string {
  const name = messageName(run, message);
  const field = (key: string): string => String(fieldOf(message, key));
  const ballot = termNumber(Number(fieldOf(message, "ballot") ?? 0));
  const text = (key: string): string => run.text(fieldOf(message, key) as number);
  const entries = carriedBy(message);
  const count = entries.length;
  const carried = rangeText(entries[0]?.index ?? 0, count);
  switch (MESSAGE_KINDS[message.kind]) {
    case "RequestVote":
      return `${name} term ${field("term")}, log ends ${field("lastLogIndex")}·t${field("lastLogTerm")}`;
    case "RequestVote reply":
      return `${name}: ${field("granted") === "true" ? "granted" : "refused"}, term ${field("term")}`;
    case "AppendEntries":
      return `${name}${carried} term ${field("term")}, commit ${field("leaderCommit")}`;
    case "AppendEntries reply": {
      // Only a refusal has a hint about where the logs may match.
      const success = fieldOf(message, "hintIndex") === undefined;
      return success ? `${name}: matches to ${field("index")}` : `${name}: no match at ${field("index")}`;
    }
    case "InstallSnapshot":
      return `${name} to ${field("lastIncludedIndex")}, ${field("bytes")} bytes`;
    case "Prepare":
      return `${name} ballot ${ballot}, from instance ${field("from")}`;
    case "Prepare reply": {
      if (fieldOf(message, "granted") !== true) return `${name}: refused, ballot ${ballot}`;
      const votes = count === 0 ? "" : `, with ${count} vote${count === 1 ? "" : "s"}`;
      // If the votes do not fit into one reply, `next` is the instance at which they continue. Otherwise it is 0.
      const more = fieldOf(message, "next") === 0 ? "" : " and more";
      return `${name}: granted${votes}${more}, ballot ${ballot}`;
    }
    case "Accept":
      return `${name}${carried} ballot ${ballot}, commit ${field("commitIndex")}`;
    case "Accept reply": {
      const request = run.messages[message.request ?? message.number] as Message;
      if (fieldOf(message, "ballot") !== fieldOf(request, "ballot")) {
        return `${name}: refused, ballot ${ballot}`;
      }
      const what = rangeText(firstOf(message), Number(field("count")));
      return what === "" ? `${name}: ballot ${ballot}` : `${name}: votes for${what}`;
    }
    case "Learn":
      return `${name} from ${field("from")}`;
    case "Learn reply":
      if (fieldOf(message, "bytes") !== undefined) {
        return `${name}: snapshot to ${field("lastIncludedIndex")}, ${field("bytes")} bytes`;
      }
      return `${name}:${carried || " nothing"}, commit ${field("commitIndex")}`;
    case "Request":
    case "Ask":
      return text("operations");
    case "Request reply":
    case "Ask reply":
    case "Register reply":
    case "EndSession reply":
    case "Rules reply":
      return replyGist(name, Number(field("status")), text("results"));
    case "other":
    case "other reply":
      return `${name} ${text("content")}`;
    default:
      return name;
  }
}

/** Returns the index of the first entry that a message carries or acknowledges. */
function firstOf(message: Message): number {
  const first = fieldOf(message, "first");
  return first === undefined ? Number(fieldOf(message, "prevLogIndex")) + 1 : Number(first);
}

/** Formats a range of indexes with a leading space, such as " 7–9". Returns "" for an empty range. */
function rangeText(first: number, count: number): string {
  if (count === 0) return "";
  return count === 1 ? ` ${first}` : ` ${first}–${first + count - 1}`;
}

interface Carried {
  readonly index: number;
  /** The entry's number in the record. */
  readonly entry: number;
  /** The text that names a vote's ballot. It is empty for a plain entry. */
  readonly ballot: string;
}

/** Returns the entries, or the votes for entries, that a message carries. */
function carriedBy(message: Message): readonly Carried[] {
  const votes = fieldOf(message, "votes") as readonly number[] | undefined;
  if (votes === undefined) {
    const first = firstOf(message);
    return entriesOf(message).map((entry, i) => ({ index: first + i, entry, ballot: "" }));
  }
  // The list has three numbers for each vote.
  return Array.from({ length: votes.length / 3 }, (_, i) => {
    const [index, ballot, entry] = votes.slice(i * 3) as [number, number, number];
    return { index, entry, ballot: ` in ballot ${termNumber(ballot)}` };
  });
}

function replyGist(name: string, status: number, results: string): string {
  // `status` is the service's status code. 0 is success, and the others are indexes into the list below.
  if (status === 0) return `${name}: ${results || "done"}`;
  const words = ["", "not the leader", "session expired", "try again", "stopped"][status] ?? "unknown";
  return `${name}: ${words}${results === "" ? "" : `, ${results}`}`;
}

/** Returns the name and formatted value of each field of a message. */
export function messageParts(run: Run, message: Message): readonly (readonly [name: string, value: string])[] {
  return fieldsOf(message).flatMap((name, i) => {
    const value = message.content[i];
    if (value === undefined) return [];
    if (name === "entries" || name === "votes") {
      const lines = carriedBy(message).map(({ index, entry, ballot }) => {
        return `${index}·t${termNumber(run.entryTerm(entry))}${ballot} ${run.entryText(entry)}`;
      });
      return [[name, lines.join("\n") || "none"] as const];
    }
    const isText = name === "operations" || name === "results" || name === "content" || name === "method";
    return [[name, isText ? run.text(value as number) : String(value)] as const];
  });
}

export function outcomeOf(run: Run, message: Message): string {
  if (message.ends.length === 0) return "still in flight when the run ended";
  const words = message.ends.map((event) => {
    const at = `at ${seconds(run.timeAt(event))} s`;
    const after = run.timeAt(event) - run.timeAt(message.sent);
    if (run.kind[event] === EventKind.deliver) return `delivered ${at}, after ${after.toFixed(1)} ms`;
    return `lost ${at}: ${run.text(run.data[event] as number)}`;
  });
  return words.join("; ");
}

/** Describes an operation without its result. */
function callText({ type, f, key, argument }: Operation): string {
  const isHttp = type === "sent" || type === "served";
  if (isHttp) return f;
  return argument === "" ? `${f} ${key}` : `${f} ${key} ${argument}`;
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
      return `${who}  starts, term ${termNumber(run.step(event).t ?? 0)}, log to ${logEnd(run.step(event))}`;
    case EventKind.crash:
      return `${who}  crashes: ${run.text(data as number)}`;
    case EventKind.pause:
      return `${who}  is paused`;
    case EventKind.resume:
      return `${who}  wakes`;
    case EventKind.note:
      return `${(run.a[event] as number) < 0 ? "" : `${who}  `}${run.text(data as number)}`;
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
      return `${who}  ${operation?.f ?? ""} sees ${run.text(data as number)}`;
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
    case EventKind.violation:
      return `${run.hasPrograms ? "FAILURE in" : "VIOLATION"} ${(data as number[]).map((id) => run.text(id)).join(": ")}`;
    default:
      return "";
  }
}

function logEnd({ s: snapshotIndex = 0, e: entries = [] }: StepData): number {
  return snapshotIndex + entries.length;
}

function stepText(step: StepData, run: Run, server: number): string {
  const words: string[] = [];
  const namesOf = (servers: readonly number[]): string => servers.map((id) => `S${id}`).join(" ");

  const { r: role, t: term, v: votedFor, g: granters = [], l: leader } = step;
  if (role !== undefined) words.push(role === RoleCode.leader ? "becomes LEADER" : `becomes ${roleName(role)}`);
  if (term !== undefined) words.push(`term ${termNumber(term)}`);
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
