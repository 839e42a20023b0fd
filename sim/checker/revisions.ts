// The linearizability check for a history of calls whose results include store revisions. The revisions give the order
// of the operations, so the check compares that order with real time, and then replays it on a model (replay.ts).
//
// For example, a read that returns revision 6 is stale if another call had returned revision 7 before the read began.

import { describeValue } from "../describe.js";
import { HistoryError, type HistoryList } from "../history.js";
import { NEVER, type Operation } from "./operations.js";
import { Replay, roleOf, type Floored, type Unexplained } from "./replay.js";
import type { Verdict } from "./search.js";
import { keysOf, type Held } from "./store-model.js";
import { milliseconds, timeline } from "./timeline.js";

/**
 * What is wrong with a history whose answers name their revisions.
 * @useDeclaredType
 */
export type Reason =
  /** An operation saw a revision older than one that a client had seen before the operation was called. */
  | "stale answer"
  /** A write created a revision that a client had seen before the write was called. */
  | "write into the past"
  | "revision made twice"
  | Unexplained["reason"];

export interface Judgement {
  readonly verdict: Verdict;
  readonly nodes: number;
  readonly reason?: Reason;
  readonly key?: string;
  /** The operations involved. The offending one comes last. */
  readonly operations?: readonly Operation[];
  readonly explanation: string;
}

/**
 * The operations that can be checked only with revisions (../history.ts). "others" is no call: it declares that clients
 * outside the history write the keys with some prefix.
 */
const NEEDS_REVISIONS: readonly string[] = ["putfor", "list", "deleterange", "txn", "others"];

const placeOf = ({ f, process, callTime }: Operation): string =>
  `the ${f} of process ${process} called at ${milliseconds(callTime)}`;

/**
 * Whether the history's results include revisions. Throws a HistoryError if only some do, or if they have none although
 * an operation needs them.
 */
export function hasRevisions(operations: readonly Operation[]): boolean {
  const answered = operations.filter(({ f, outcome }) => outcome === "ok" || (outcome === "fail" && f === "cas"));
  const withRevision = answered.find(({ revision }) => revision !== undefined);
  const withoutRevision = answered.find(({ revision }) => revision === undefined);
  if (withRevision !== undefined && withoutRevision !== undefined) {
    throw new HistoryError(
      `${placeOf(withoutRevision)} has no revision, and other answers have one; give all of them theirs, or none`,
    );
  }

  const needsRevisions = operations.find(({ f }) => NEEDS_REVISIONS.includes(f));
  if (needsRevisions !== undefined && withoutRevision !== undefined) {
    throw new HistoryError(`${placeOf(needsRevisions)} can be checked only if the results include revisions`);
  }
  return withRevision !== undefined || needsRevisions !== undefined;
}

/** Throws a HistoryError if a txn with an unknown outcome has no steps, in either its completion or its invocation. */
export function requireTxnSteps(operations: readonly Operation[]): void {
  const txnWithoutSteps = operations.find(({ f, outcome, input, output }) => {
    return f === "txn" && (outcome === "info" || outcome === "missing") && (output ?? input ?? null) === null;
  });
  if (txnWithoutSteps !== undefined) {
    throw new HistoryError(
      `${placeOf(txnWithoutSteps)} does not say what it may have done; give its steps with its "info"`,
    );
  }
}

/**
 * Checks a history by its revisions. They give a total order, so it is enough to check that this order respects real
 * time, and to replay it on a model.
 */
export function verifyRevisions(
  operations: readonly Operation[],
  maxNodes: number,
  isExpired: (() => boolean) | undefined,
): Judgement {
  const floored = withFloors(hideKeysOfOthers(operations));
  const wrong = findRealTimeViolation(floored) ?? findRevisionMadeTwice(floored);
  if (wrong !== undefined) return wrong;
  const { replay, verdict, nodes } = search(floored, maxNodes, isExpired);
  if (verdict === "not-linearizable") return { nodes, ...explainReplay(replay.unexplained as Unexplained) };
  const explanation =
    verdict === "unknown"
      ? `Too many unanswered operations may have made the revisions that no answer names: not decided within ${nodes} steps. Raise maxNodes or timeoutMs.`
      : `All ${operations.length} operations agree with the order of their revisions.`;
  return { verdict, nodes, explanation };
}

/**
 * Removes from list results the keys written by clients outside the history. Throws a HistoryError if any other
 * operation touches these keys.
 */
function hideKeysOfOthers(operations: readonly Operation[]): readonly Operation[] {
  const prefixes = operations.flatMap(({ f, key }) => (f === "others" ? [key] : []));
  if (prefixes.length === 0) return operations;
  const isTheirs = (key: string): boolean => prefixes.some((prefix) => key.startsWith(prefix));
  return operations.map((operation) => {
    const { f, key, outcome, output } = operation;
    if (f === "list" && outcome === "ok") {
      const { entries, more } = output as HistoryList;
      return { ...operation, output: { entries: entries.filter(([one]) => !isTheirs(one)), more } };
    }

    // Lists were filtered above, and `others` only declares a prefix. Any other operation must avoid those keys.
    const overlapsTheirs =
      f === "deleterange" && prefixes.some((prefix) => prefix.startsWith(key) || key.startsWith(prefix));
    if (f !== "others" && f !== "list" && (overlapsTheirs || keysOf(operation).some(isTheirs))) {
      throw new HistoryError(`${placeOf(operation)} is about keys that others write, so its result cannot be checked`);
    }
    return operation;
  });
}

/**
 * Annotates each operation with its floor: the highest revision that any client had seen before it was called.
 * `operations` must be in call order, because one pass over the returns serves them all.
 */
function withFloors(operations: readonly Operation[]): Floored[] {
  const returned = operations.filter(({ revision, ret }) => revision !== undefined && ret !== NEVER);
  returned.sort((a, b) => a.ret - b.ret);
  let next = 0;
  let witness: Operation | undefined;
  return operations.map((operation) => {
    for (; next < returned.length && (returned[next] as Operation).ret < operation.call; next++) {
      const one = returned[next] as Operation;
      if (witness === undefined || (one.revision as number) > (witness.revision as number)) witness = one;
    }
    return { operation, floor: witness?.revision ?? 0, witness };
  });
}

/** Whether the operation lists the store at a chosen revision, which may rightly be an old one. */
const isHistoricalList = ({ f, input }: Operation): boolean =>
  f === "list" && (input as { at?: number } | null | undefined)?.at !== undefined;

function findRealTimeViolation(floored: readonly Floored[]): Judgement | undefined {
  for (const { operation, floor, witness } of floored) {
    const { revision } = operation;
    if (revision === undefined || isHistoricalList(operation)) continue;
    const isWriter = roleOf(operation) === "writer";
    // A write must create a revision that no client had seen.
    const lowestAllowed = isWriter ? floor + 1 : floor;
    if (revision >= lowestAllowed) continue;

    const reason = isWriter ? "write into the past" : "stale answer";
    const says = isWriter ? `says that it made revision ${revision}` : `shows revision ${revision}`;
    return refuted(
      reason,
      operation,
      witness === undefined ? [] : [witness],
      `It ${says}, but revision ${floor} was known before it was called.`,
    );
  }
  return undefined;
}

function findRevisionMadeTwice(floored: readonly Floored[]): Judgement | undefined {
  const writers = new Map<number, Operation>();
  for (const { operation } of floored) {
    const { revision } = operation;
    if (revision === undefined || roleOf(operation) !== "writer") continue;
    const other = writers.get(revision);
    const claim = `Both say that they made revision ${revision}.`;
    if (other !== undefined) return refuted("revision made twice", operation, [other], claim);
    writers.set(revision, operation);
  }
  return undefined;
}

function explainReplay(wrong: Unexplained): Omit<Judgement, "nodes"> {
  const { reason, revision, guesses, operation, answer, held, difference } = wrong;
  const guessesNote = describeGuesses(guesses);
  if (operation === undefined) {
    const text = `Revision ${revision}: no answer claims it, and no unanswered operation or expired key can have made it.${guessesNote}`;
    return { verdict: "not-linearizable", reason, explanation: text };
  }

  // The claim reads, for example: At revision 9 key "a" is <value and version> since revision 7.
  const { key } = difference ?? {};
  const claim =
    key === undefined
      ? `At revision ${revision} the right answer is ${describeValue(answer, 40)}.`
      : `At revision ${revision} key ${JSON.stringify(key)} is ${describeHeld(held)}.`;
  return refuted(reason, operation, held === undefined ? [] : [held.by], claim + guessesNote, key);
}

/** If the causes of earlier revisions had to be guessed, returns a sentence which says that no guess fits. */
function describeGuesses(guesses: number): string {
  if (guesses === 0) return "";
  if (guesses === 1) return " One revision was made without an answer before; whoever made it, it does not fit.";
  return ` ${guesses} revisions were made without an answer before; whoever made them, it does not fit.`;
}

function describeHeld(held: Held | undefined): string {
  if (held === undefined) return "absent";
  const { value, version, revision } = held;
  return `${describeValue({ value, version }, 40)} since revision ${revision}`;
}

function refuted(
  reason: Reason,
  culprit: Operation,
  others: readonly Operation[],
  claim: string,
  key = culprit.key,
): Judgement {
  const operations = [...new Set([...others, culprit])].toSorted((a, b) => a.call - b.call);
  const lines = timeline(operations, (operation) => {
    const at = operation.revision === undefined ? "" : `revision ${operation.revision}`;
    return operation === culprit ? `${at}: ${reason}` : at;
  });
  const explanation = [`Key ${JSON.stringify(key)}: ${reason}. ${claim}`, "", ...lines].join("\n");
  const ordered = [...operations.filter((one) => one !== culprit), culprit];
  return { verdict: "not-linearizable", nodes: 0, reason, key, operations: ordered, explanation };
}

/** The attempts for a history with "others", which has a second order of guesses. They take 0.5 s and 30 s or so. */
const SHORT_ATTEMPTS = [
  { nodes: 20_000, triesOthersFirst: false },
  { nodes: 1_000_000, triesOthersFirst: true },
];

/**
 * Backtracking with restarts. A wrong early guess can cost billions of steps, so a search that is stuck starts over
 * with another order of guesses. Each order is a complete search, so any verdict holds.
 */
function search(
  floored: readonly Floored[],
  maxNodes: number,
  isExpired: (() => boolean) | undefined,
): { replay: Replay; verdict: Verdict; nodes: number } {
  const hasOthers = floored.some(({ operation }) => operation.f === "others");
  let nodes = 0;
  for (const attempt of hasOthers ? SHORT_ATTEMPTS : []) {
    const replay = new Replay(floored, attempt.triesOthersFirst);
    const verdict = replay.run(Math.min(attempt.nodes, maxNodes - nodes), isExpired);
    nodes += replay.nodes;
    const isSpent = nodes >= maxNodes || isExpired?.() === true;
    if (verdict !== "unknown" || isSpent) return { replay, verdict, nodes };
  }

  // The last attempt has the normal order, and all that is left of the budget.
  const replay = new Replay(floored);
  const verdict = replay.run(maxNodes - nodes, isExpired);
  return { replay, verdict, nodes: nodes + replay.nodes };
}
