// The visualizer's classes and texts for the messages of a recorded run. "7·t3" means the entry at index 7 of term 3.
//
// Besides Raft's RPCs, a run may have these kinds of message (`MESSAGE_FIELDS` lists their fields):
// - Multi-Paxos: Prepare and Accept. With Learn a server fetches chosen values, and TakeOver transfers the leadership.
// - Clients: Request carries commands, and Ask queries. Register and EndSession open and close a session, and Rules
//   asks for the state machine's version.
// - "other": any RPC that the page does not know.

import { seconds } from "../../../runtime/index.js";
import { EventKind, MESSAGE_FIELDS, MESSAGE_KINDS } from "../../../sim/internal.js";
import { termNumber } from "./format.js";
import type { Message, Run } from "./run.js";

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
  return entriesOf(requestOf(run, message)).length > 0 ? "append" : "heartbeat";
}

/** Returns the request of a reply, or else the message itself. */
function requestOf(run: Run, message: Message): Message {
  return message.request === null ? message : (run.messages[message.request] as Message);
}

/**
 * Classifies a message of a protocol that the page does not know, such as a student's Raft. It goes by the recorded
 * purpose, or else by words in the method's name.
 */
function classOfOther(run: Run, message: Message): MessageClass {
  const request = requestOf(run, message);
  const method = run.text(fieldOf(request, "method") as number);
  const purpose = fieldOf(request, "purpose");
  if (purpose === "vote" || /vote/i.test(method)) return "vote";
  if (/snapshot/i.test(method)) return "snapshot";
  if (purpose !== "replication" && !/append|heartbeat/i.test(method)) return "client";

  // The content is the request as text. A heartbeat looks like "{term: 1, entries: []}", or has no list at all.
  const content = run.text(fieldOf(request, "content") as number);
  const hasEmptyList = content.includes("[]");
  const isObjectWithoutList = content.startsWith("{") && !content.includes("[");
  return hasEmptyList || isObjectWithoutList ? "heartbeat" : "append";
}

function isReplication(name: string): boolean {
  return name.startsWith("AppendEntries") || name.startsWith("Accept");
}

/** Whether this is an append or heartbeat from a leader. Replies to those confirm that it still leads. */
export function isLeaderRequest(message: Message): boolean {
  return message.request === null && isReplication(MESSAGE_KINDS[message.kind] ?? "other");
}

/** Returns the entries that an AppendEntries or Accept carries, as ids for `run.entryTerm` and `run.entryText`. */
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
  if (name.startsWith("other")) {
    // A method has a name such as "Raft.RequestVote".
    const method = run.text(fieldOf(message, "method") as number);
    const withoutService = method.replace(/^.*\./, "");
    return name.replace("other", withoutService);
  }
  if (classOf(run, message) === "heartbeat") return name.replace(/AppendEntries|Accept/, "heartbeat");
  const request = requestOf(run, message);
  if (fieldOf(request, "preVote") === true) return name.replace("RequestVote", "pre-vote");
  if (fieldOf(request, "probe") === true) return name.replace("Prepare", "probe");
  return name;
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
      const request = requestOf(run, message);
      if (fieldOf(message, "ballot") !== fieldOf(request, "ballot")) {
        return `${name}: refused, ballot ${ballot}`;
      }
      const what = rangeText(firstIndexOf(message), Number(field("count")));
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
function firstIndexOf(message: Message): number {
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
  /** The entry's id in the record. */
  readonly entry: number;
  /** The text that names a vote's ballot. It is empty for a plain entry. */
  readonly ballot: string;
}

/** Returns the entries, or the votes for entries, that a message carries. */
function carriedBy(message: Message): readonly Carried[] {
  const votes = fieldOf(message, "votes") as readonly number[] | undefined;
  if (votes === undefined) {
    const first = firstIndexOf(message);
    return entriesOf(message).map((entry, i) => ({ index: first + i, entry, ballot: "" }));
  }
  // The list has three numbers for each vote.
  return Array.from({ length: votes.length / 3 }, (_, i) => {
    const [index, ballot, entry] = votes.slice(i * 3) as [number, number, number];
    return { index, entry, ballot: ` in ballot ${termNumber(ballot)}` };
  });
}

/** The status codes of a server's reply to a client (`Status` in service/messages.ts). */
const STATUS_OK = 0;
const STATUS_WORDS: Readonly<Record<number, string>> = {
  1: "not the leader",
  2: "session expired",
  3: "try again",
  4: "stopped",
};

function replyGist(name: string, status: number, results: string): string {
  if (status === STATUS_OK) return `${name}: ${results || "done"}`;
  const words = STATUS_WORDS[status] ?? "unknown";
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
