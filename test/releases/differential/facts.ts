// Turns a run into facts that do not depend on timing.

import { getOrMake } from "../../../runtime/index.js";
import { METHODS } from "./methods/index.js";
import { ADAPTERS, targetOf } from "./methods/method.js";
import { isSequential, LONG_PAUSE_MS, type Call, type Program } from "./program.js";
import type { Outcome, Run } from "./run.js";
import { show, type View } from "./show.js";
import type { Span } from "./subscriber.js";

export type Topic =
  | "outcome"
  | "error"
  | "result"
  | "revisions"
  | "order"
  | "trace"
  | "traced results"
  | "keys"
  | "wrapper"
  | "methods"
  | "close"
  | "verdict";

export interface Fact {
  readonly topic: Topic;
  /** It is unique in a run, such as "result of 3 clerk.get(a)". */
  readonly name: string;
  readonly calls: readonly Call[];
  readonly value: string;
}

/** The folder of the jobs' keys. */
const JOBS = "every";

export function factsOf(program: Program, run: Run): Fact[] {
  const about = (topic: Topic, name: string, value: string): Fact => ({ topic, name, calls: [], value });
  return [
    about("wrapper", "fields that the wrapper missed", run.missingFields.join() || "none"),
    about("methods", "methods of the Clerk", run.methodNames.join()),
    about("close", "close", run.hasClosed ? "resolved" : "pending"),
    about("verdict", "verdict of simulateStore", run.verdict ?? "none"),
    ...(isSequential(program) ? sequentialFacts(program, run) : overlappingFacts(program, run)),
  ];
}

function* sequentialFacts(program: Program, run: Run): Generator<Fact> {
  const view = { beganAt: run.beganAt };
  for (const [index, call] of program.calls.entries()) {
    const outcome = run.outcomes[index]!;
    const fact = factMaker(program, index);
    const isJob = METHODS[call.method].kind === "job";
    yield fact("outcome", outcome.error ? codeOf(outcome.error) : "resolved");
    if (outcome.error) {
      yield fact("error", show(outcome.error, view));
    } else {
      yield fact("result", show(outcome.result, isJob ? { ...view, seenVersions: [] } : view));
    }
    if (call.callback) yield fact("revisions", outcome.revisions.join());
    if (program.isTraced && !isJob) yield* traceFacts(fact, run.traces[index], view);
  }
  yield* storeFacts(run, view, new Set());
}

function* overlappingFacts(program: Program, run: Run): Generator<Fact> {
  const { beganAt } = run;
  /** The keys that a failed write, or another client, may have changed. */
  const uncertain = new Set<string>();
  const versions = new Map<string, unknown[]>();
  for (const [index, call] of program.calls.entries()) {
    const outcome = run.outcomes[index];
    const fact = factMaker(program, index);
    const isCertain = keysOf(call).every((key) => !uncertain.has(key));
    if ((isCertain || !failsByValue(call)) && !racesWithClose(program, index)) {
      yield fact("outcome", describe(outcome));
      if (outcome?.error && !mayHaveQueued(program, run, index)) yield fact("error", show(outcome.error, { beganAt }));
    }
    if (mayHaveWritten(call, outcome)) for (const key of keysOf(call)) uncertain.add(key);
    if (!hasResolved(outcome)) continue;
    // Timing decides which of the overlapping increments a limiter's `get` counts.
    if (isCertain && call.method !== "limiter.get") {
      const view = { beganAt, seenVersions: getOrMake(versions, `${call.method} ${call.key}`, () => []) };
      yield fact("result", show(outcome.result, view));
      // Timing decides which of an adapter's calls share a read.
      if (program.isTraced && targetOf(call.method) === "clerk") yield* traceFacts(fact, run.traces[index], view);
    }
    yield* orderFacts(program, run, index);
  }
  const contents = run.contents.map((entry) => ({ ...entry, version: 0 }));
  const uncertainOwners = new Set([...uncertain].map((key) => key.split("/")[0]));
  yield* storeFacts({ ...run, contents }, { beganAt, seenVersions: [] }, uncertainOwners);
}

function* orderFacts(program: Program, { outcomes }: Run, index: number): Generator<Fact> {
  const call = program.calls[index];
  for (const [before, earlier] of program.calls.slice(0, index).entries()) {
    const other = outcomes[before];
    if (!hasResolved(other) || !areOrdered(earlier, call)) continue;
    const name = `order of ${labelOf(program, before)} and ${labelOf(program, index)}`;
    const value = other.place < outcomes[index]!.place ? "as called" : "reversed";
    yield { topic: "order", name, calls: [earlier, call], value };
  }
}

/** A Clerk looks for a key's wait queue in the background, unless its last look is still pending. */
const looksForQueue = ({ context }: Span): boolean => context.key?.endsWith("/.transactions/") === true;

function* traceFacts(fact: FactMaker, all: readonly Span[], view: View): Generator<Fact> {
  const spans = all.filter((span) => !looksForQueue(span));
  const calls = spans.map(({ context, events }) => ({
    ...context,
    result: "result" in context,
    events: events.join(),
  }));
  const results = spans.map(({ context }) => context.result);
  yield fact("trace", show(calls, view));
  yield fact("traced results", show(results, view));
}

/** Describes the keys of the Clerk and of each adapter, unless one of them is uncertain. */
function* storeFacts({ contents }: Run, view: View, uncertainOwners: ReadonlySet<string>): Generator<Fact> {
  const ownerOf = (key: string): string => [...ADAPTERS, JOBS].find((each) => key.startsWith(`${each}/`)) ?? "clerk";
  for (const owner of ["clerk", ...ADAPTERS, JOBS]) {
    if (uncertainOwners.has(owner)) continue;
    const entries = contents.filter(({ key }) => ownerOf(key) === owner);
    // A job's keys hold the time of its last run.
    const shown = owner === JOBS ? entries.map(({ key, ttlMs }) => ({ key, ttlMs })) : entries;
    yield { topic: "keys", name: `keys of ${owner} at the end`, calls: [], value: show(shown, view) };
  }
}

type FactMaker = (topic: Topic, value: string) => Fact;

function factMaker(program: Program, index: number): FactMaker {
  const calls = [program.calls[index]];
  return (topic, value) => ({ topic, name: `${topic} of ${labelOf(program, index)}`, calls, value });
}

function labelOf({ calls }: Program, index: number): string {
  return `${index} ${calls[index].method}(${JSON.stringify(calls[index].key.slice(0, 20))})`;
}

function keysOf({ method, key, otherKey }: Call): string[] {
  const owner = METHODS[method].kind === "race" ? "clerk" : targetOf(method);
  return (otherKey === undefined ? [key] : [key, otherKey]).map((each) => `${owner}/${each}`);
}

const hasResolved = (outcome: Outcome | undefined): outcome is Outcome => outcome !== undefined && !outcome.error;
const failsByValue = ({ method }: Call): boolean => method === "clerk.increment" || method === "clerk.getJSON";
const codeOf = (error: NonNullable<Outcome["error"]>): string => error.code ?? String(error);

/**
 * Whether a write was cancelled while an earlier call may have been in flight. Timing then decides whether it had been
 * sent, and so its `maybeApplied`.
 */
function mayHaveQueued({ calls }: Program, { outcomes }: Run, index: number): boolean {
  const { error, settledBefore } = outcomes[index]!;
  const isCancelled = error?.code === "TIMEOUT" || error?.code === "ABORTED";
  if (!isCancelled || METHODS[calls[index].method].kind === "read") return false;
  return settledBefore < index || !outcomes.slice(0, index).every(hasResolved);
}

/**
 * `close` cannot wait for the later steps of a call on a wrapped Clerk, so timing decides whether they come too late.
 */
function racesWithClose({ calls, wrapper, closeBefore }: Program, index: number): boolean {
  if (wrapper === "none" || METHODS[calls[index].method].kind !== "compound" || index >= closeBefore) return false;
  return calls[closeBefore - 1].atMs! - calls[index].atMs! < LONG_PAUSE_MS;
}

/** A compound call may fail in its read, after its write. */
function mayHaveWritten({ method }: Call, outcome: Outcome | undefined): boolean {
  const { kind } = METHODS[method];
  if (kind === "race") return true;
  if (kind === "read" || kind === "range" || hasResolved(outcome)) return false;
  return kind === "compound" || outcome?.error?.maybeApplied !== false;
}

/**
 * Calls that share a request resolve in one tick, so only a read and a write, two writes by one method, or a `compare`
 * and a put have an order.
 */
function areOrdered(a: Call, b: Call): boolean {
  if (!keysOf(a).some((key) => keysOf(b).includes(key))) return false;
  const kinds = [METHODS[a.method].kind, METHODS[b.method].kind];
  if (!kinds.includes("write") && !kinds.includes("pair")) return false;
  const isCompareAndPut = kinds.includes("pair") && [a.method, b.method].includes("clerk.put");
  return kinds.includes("read") || a.method === b.method || isCompareAndPut;
}

function describe(outcome: Outcome | undefined): string {
  if (outcome === undefined) return "pending";
  if (!outcome.error) return "resolved";
  const code = codeOf(outcome.error);
  return code === "TIMEOUT" ? `${code} after ${Math.round(outcome.tookMs / 1000)} s` : code;
}
