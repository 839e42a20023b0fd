// Turns a run into facts that do not depend on timing, and compares the facts of several builds.
//
// If the latest release and 0.7.0 differ, 0.7.0 decides, because it has none of the Clerk's shortcuts.

import { getOrMake } from "../../../runtime/index.js";
import { METHODS, targetOf } from "./calls.js";
import type { Call, Program } from "./generate.js";
import type { Outcome, Run } from "./run.js";

export interface Fact {
  readonly topic: "outcome" | "result" | "order" | "wrapper" | "close";
  readonly calls: readonly Call[];
  readonly value: string;
}

/** The facts of one run by their names, such as "result of 3 clerk.get(a)". */
export type Facts = ReadonlyMap<string, Fact>;

export interface Observed {
  readonly version: string;
  readonly facts: Facts;
}

interface Announcement {
  /** The release that made the change. The facts of earlier ones do not bind it or later ones. */
  readonly version: string;
  readonly covers: (earlier: Fact) => boolean;
}

const uses = ({ calls }: Fact, method: string): boolean => calls.some((call) => call.method === method);

/** The differences that the changelog announces. */
const ANNOUNCED: readonly Announcement[] = [
  // `countKeys` is new.
  { version: "0.8.0", covers: (fact) => uses(fact, "clerk.countKeys") },
  // A list with `after: null` begins at the first key.
  { version: "0.8.0", covers: (fact) => fact.topic === "result" && uses(fact, "clerk.list after null") },
  // `close` lets an adapter's call take its later steps.
  { version: "0.9.0", covers: (fact) => fact.value === "CLOSED" && uses(fact, "limiter.increment") },
  // Timing decides which of the overlapping increments a limiter's `get` counts.
  { version: "0.9.0", covers: (fact) => fact.topic === "result" && uses(fact, "limiter.get") },
];

/**
 * Times, and revisions, which count the writes of all keys, differ between correct runs. Only their presence is
 * compared.
 */
const VARYING_FIELDS = new Set(["created", "modified", "revision", "remainingMs", "resetTime"]);

export function factsOf({ calls }: Program, { outcomes, missingFields, hasClosed }: Run): Facts {
  const facts = new Map<string, Fact>([
    ["fields that the wrapper missed", { topic: "wrapper", calls: [], value: missingFields.join() || "none" }],
    ["close", { topic: "close", calls: [], value: hasClosed ? "resolved" : "pending" }],
  ]);
  const nameOf = (index: number): string => `${index} ${calls[index].method}(${calls[index].key})`;
  /** The keys that a failed write may have changed. */
  const uncertain = new Set<string>();
  const versions = new Map<string, unknown[]>();
  for (const [index, call] of calls.entries()) {
    const outcome = outcomes[index];
    const isCertain = !uncertain.has(keyOf(call));
    if (isCertain || !failsByValue(call)) {
      facts.set(`outcome of ${nameOf(index)}`, { topic: "outcome", calls: [call], value: describe(outcome) });
    }
    if (mayHaveWritten(call, outcome)) uncertain.add(keyOf(call));
    if (!hasResolved(outcome)) continue;
    if (isCertain) {
      const value = show(
        outcome,
        getOrMake(versions, `${call.method} ${call.key}`, () => []),
      );
      facts.set(`result of ${nameOf(index)}`, { topic: "result", calls: [call], value });
    }
    for (const [before, earlier] of calls.slice(0, index).entries()) {
      const other = outcomes[before];
      if (!hasResolved(other) || !areOrdered(earlier, call)) continue;
      const value = other.place < outcome.place ? "as called" : "reversed";
      facts.set(`order of ${nameOf(before)} and ${nameOf(index)}`, { topic: "order", calls: [earlier, call], value });
    }
  }
  return facts;
}

/** Describes each fact in which `candidate` differs. Of the `references`, the first that has a fact decides. */
export function differencesOf(candidate: Observed, references: readonly Observed[]): string[] {
  const isAnnounced = (version: string, fact: Fact): boolean =>
    ANNOUNCED.some(
      (each) => isOlder(version, each.version) && !isOlder(candidate.version, each.version) && each.covers(fact),
    );
  return [...candidate.facts].flatMap(([name, { value }]) => {
    for (const { version, facts } of references) {
      const fact = facts.get(name);
      if (fact === undefined || isAnnounced(version, fact)) continue;
      return fact.value === value ? [] : [`${name}: ${fact.value} in ${version}, but ${value} in ${candidate.version}`];
    }
    return [];
  });
}

const isOlder = (a: string, b: string): boolean => a.localeCompare(b, "en", { numeric: true }) < 0;
const keyOf = ({ method, key }: Call): string => `${targetOf(method)}/${key}`;
const hasResolved = (outcome: Outcome | undefined): outcome is Outcome => outcome !== undefined && !outcome.error;
const failsByValue = ({ method }: Call): boolean => method === "clerk.increment" || method === "clerk.getJSON";

/** A compound call may fail in its read, after its write. */
function mayHaveWritten({ method }: Call, outcome: Outcome | undefined): boolean {
  const { kind } = METHODS[method];
  if (kind === "read" || kind === "range" || hasResolved(outcome)) return false;
  return kind === "compound" || outcome?.error?.maybeApplied !== false;
}

/**
 * Calls that share a request resolve in one tick, so only a read and a write, or two writes by one method, have an
 * order.
 */
function areOrdered(a: Call, b: Call): boolean {
  const kinds = [METHODS[a.method].kind, METHODS[b.method].kind];
  if (keyOf(a) !== keyOf(b) || !kinds.includes("write")) return false;
  return kinds.includes("read") || a.method === b.method;
}

function describe(outcome: Outcome | undefined): string {
  if (outcome === undefined) return "pending";
  if (!outcome.error) return "resolved";
  const { code = String(outcome.error) } = outcome.error;
  return code === "TIMEOUT" ? `${code} after ${Math.round(outcome.tookMs / 1000)} s` : code;
}

/** A new key's version depends on the deletions of other keys, so a version is shown as its place in `seenVersions`. */
function show({ result }: Outcome, seenVersions: unknown[]): string {
  const json = JSON.stringify(result, (field, value) => {
    if (field !== "version") return VARYING_FIELDS.has(field) ? typeof value : value;
    if (!seenVersions.includes(value)) seenVersions.push(value);
    return `${typeof value} ${seenVersions.indexOf(value)}`;
  });
  return (json ?? "undefined").replace(/ {100,}/g, (spaces) => `<${spaces.length} spaces>`);
}
