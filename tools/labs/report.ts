// Formats the text that the lab tester prints for a failed test.

import { readFileSync } from "node:fs";
import { relative } from "node:path";

import { seconds } from "../../runtime/index.js";
import { type ObservedCall } from "../../labrpc/internal.js";
import { describeData } from "../../sim/describe.js";
import { ofType } from "./journal/facts.js";
import { hintsOf } from "./reports/hints.js";
import { nameOf, pathOf, type Fact, type Journal, type Sight } from "./journal/journal.js";
import { LabError } from "./lab.js";
import { shownArgs, shownReply } from "./reports/named-fields.js";
import { GUARANTEES, type Guarantee } from "./guarantees.js";
import type { Place } from "./student/evaluate.js";

/** Messages that a report lists: the last ones that differ. */
const MOST_MESSAGES = 8;
/** The number of recent calls from which the report takes those messages. */
const RECENT_CALLS = 200;
const LONGEST_ARGS = 70;
const LONGEST_REPLY = 40;
/** The messages between the servers explain a violation of these guarantees, and the clerks' requests do not. */
const RAFT_SAFETY: ReadonlySet<Guarantee | undefined> = new Set([
  "oneLeader",
  "oneVote",
  "termsGrow",
  "needsMajority",
  "keepsCommitted",
  "sameLogs",
] as const);

/** What went wrong, in one sentence. */
export function messageOf(error: unknown): string {
  if (!(error instanceof Error)) return String(error);
  if (error instanceof LabError) return error.message;
  const isNamed = error.name === "Error" || "code" in error;
  return isNamed ? error.message : `${error.name}: ${error.message}`;
}

/**
 * Explains a failed run to the student: the violated guarantee, the code location, the servers, the messages, and
 * hints.
 */
export function explain(error: unknown, places: readonly Place[], journal: Journal | null): string[] {
  const broken = error instanceof LabError ? error.broken : undefined;
  const lines = broken === undefined ? [] : ["", `  Promise broken: ${GUARANTEES[broken]}`];
  const isThrown = wasThrownAt(places, error);
  if (isThrown) lines.push(...describePlaces(places));
  if (error instanceof LabError && error.details.length > 0) {
    lines.push("", ...error.details.map((line) => line && `  ${line}`));
  }
  if (journal === null) return lines;
  // An exception from the student's code already says what is wrong, so it gets no hints.
  const hints = isThrown ? [] : hintsOf(journal, error);
  if (hints.length > 0) {
    lines.push(
      "",
      "  Look here first:",
      ...hints.flatMap((hint) => `    - ${hint.replaceAll("\n", "\n    ")}`.split("\n")),
    );
  }
  lines.push("", `  The servers after ${seconds(journal.now)} s:`);
  lines.push(...journal.servers.map((sight, server) => `    S${server}  ${describeServer(sight, journal)}`));
  const messages = lastMessages(journal.facts, !RAFT_SAFETY.has(broken));
  if (messages.length > 0) {
    lines.push("", "  The last messages, and their answers:", ...messages.map((line) => `    ${line}`));
  }
  return lines;
}

/** Returns the gist of `explain` in up to two paragraphs: the broken rule, then the exception's line or a hint. */
export function gistOf(error: unknown, places: readonly Place[], journal: Journal | null): string[] {
  const rule = error instanceof LabError ? ruleOf(error) : [];
  if (wasThrownAt(places, error)) return [...rule, `Thrown at ${relative(".", places[0]!.path)}:${places[0]!.line}`];
  const isCheck = error instanceof LabError && journal !== null;
  const hints = isCheck ? hintsOf(journal, error).slice(0, 1) : [];
  return [...rule, ...hints.map((hint) => `Look here first: ${hint}`)];
}

function ruleOf({ broken, details }: LabError): string[] {
  // The details of a rule test begin with its verdict (see rules/rule.ts).
  const [verdict = ""] = details.join("\n").split("\n\n");
  if (verdict.startsWith("Rule broken")) return [verdict];
  if (broken !== undefined) return [`Promise broken: ${GUARANTEES[broken]}`];
  return verdict.startsWith("This happened in the setup") ? [verdict] : [];
}

/** A check can fail while the student's code is on the stack, but that line only revealed the violation. */
function wasThrownAt(places: readonly Place[], error: unknown): boolean {
  return places.length > 0 && !(error instanceof LabError && error.cause === undefined);
}

function describePlaces(places: readonly Place[]): string[] {
  const [first, ...others] = places;
  if (first === undefined) return [];
  const source = readFileSync(first.path, "utf8").split("\n");
  const from = Math.max(0, first.line - 3);
  const excerpt = source.slice(from, first.line + 1).map((text, i) => {
    const line = from + i + 1;
    return `  ${line === first.line ? ">" : " "} ${String(line).padStart(4)} | ${text}`;
  });
  const callers = others
    .slice(0, 4)
    .map(({ path, line, name }) => `      called by ${name || "a function"} (${path}:${line})`);
  return [
    "",
    `  ${first.path}:${first.line}:${first.column}  ${first.name && `in ${first.name}`}`,
    ...excerpt,
    ...callers,
  ];
}

function describeApplied(sight: Sight, journal: Journal): string {
  if (!journal.knowsApplied(sight)) return "what it has applied is unknown, because its applyCh is not a Channel";
  if (sight.applied > 0) return `has applied everything up to index ${sight.applied}`;
  // A service may have restored a snapshot from its persister, which applyCh does not show.
  const hasRestarted = ofType(journal, "crashed").some(({ server }) => journal.servers[server] === sight);
  return hasRestarted ? "has applied no entry since its restart" : "has applied nothing";
}

function describeServer(sight: Sight, journal: Journal): string {
  const { servers } = journal;
  if (sight.raft === null) return "is down";
  const role = sight.isLeader ? `leads term ${sight.term}` : `is in term ${sight.term} and does not lead`;
  const applied = describeApplied(sight, journal);
  const near = servers.flatMap((other, i) => (other !== sight && other.side === sight.side ? [`S${i}`] : []));
  if (near.length === servers.length - 1) return `${role}; ${applied}`;
  return `${role}; ${applied}; ${near.length === 0 ? "cut off from all others" : `reaches only ${near.join(" ")}`}`;
}

interface Line {
  readonly last: number;
  count: number;
}

/** Lists the latest calls with their outcomes. Calls with the same content and outcome share one line. */
function lastMessages(facts: readonly Fact[], showsClients: boolean): string[] {
  const ends = new Map<ObservedCall, string>();
  const sent: { readonly call: ObservedCall; readonly at: number }[] = [];
  for (let i = facts.length - 1; i >= 0 && sent.length < RECENT_CALLS; i--) {
    const fact = facts[i] as Fact;
    if (fact.type === "replied" && !ends.has(fact.call)) {
      ends.set(fact.call, describeData(shownReply(fact.call, fact.reply), LONGEST_REPLY));
    } else if (fact.type === "lost") {
      ends.set(fact.call, `lost: ${fact.why}`);
    } else if (fact.type === "sent" && (showsClients || !pathOf(fact.call).isClient)) {
      sent.push(fact);
    }
  }
  const lines = new Map<string, Line>();
  // The clients' requests come first, because the servers' many messages would crowd them out.
  const isClient = ({ call }: { call: ObservedCall }): boolean => pathOf(call).isClient;
  for (const { call, at } of [...sent.filter(isClient), ...sent.filter((each) => !isClient(each))]) {
    const { from, to } = pathOf(call);
    const args = describeData(shownArgs(call), LONGEST_ARGS);
    const end = ends.get(call) ?? "no answer yet";
    const text = `${isClient({ call }) ? "c" : "S"}${from} → S${to}  ${nameOf(call)} ${args}  ⇒ ${end}`;
    const line = lines.get(text);
    if (line) {
      line.count++;
    } else if (lines.size < MOST_MESSAGES) {
      lines.set(text, { last: at, count: 1 });
    }
  }
  const inOrder = [...lines].toReversed().toSorted(([, a], [, b]) => a.last - b.last);
  return inOrder.map(([text, { last, count }]) => {
    return `${seconds(last).padStart(7)} s  ${text}${count > 1 ? `  (${count} times)` : ""}`;
  });
}
