// Compares the facts of two builds, and lists the differences that are intended.

import type { Build } from "../build.js";
import { readManifest } from "../directories.js";
import { factsOf, type Fact } from "./facts.js";
import { targetOf } from "./methods/method.js";
import type { Call, Program } from "./program.js";
import { runProgram } from "./run.js";

export interface Observed {
  readonly version: string;
  readonly facts: readonly Fact[];
}

interface Announcement {
  /** The release that made the change. The facts of earlier ones do not bind it or later ones. */
  readonly version: string;
  /** If the change undoes a regression, the release that had it. The releases before that one still bind. */
  readonly undoes?: string;
  readonly covers: (earlier: Fact) => boolean;
}

const uses = ({ calls }: Fact, method: string): boolean => calls.some((call) => call.method === method);
const counts = ({ method }: Call): boolean => method.startsWith("clerk.countKeys");
const isOfCache = ({ method }: Call): boolean => ["keyv", "unstorage"].includes(targetOf(method));

/** The differences that the changelog announces. */
const ANNOUNCED: readonly Announcement[] = [
  // `countKeys` is new.
  { version: "0.8.0", covers: (fact) => fact.calls.some(counts) },
  // A list with `after: null` begins at the first key.
  { version: "0.8.0", covers: (fact) => fact.topic === "result" && uses(fact, "clerk.list after null") },
  // `close` lets an adapter's call take its later steps.
  { version: "0.9.0", covers: (fact) => fact.value === "CLOSED" && uses(fact, "limiter.increment") },
  // A subscriber sees `countKeys` as a list without entries, and not as a number.
  { version: "0.10.0", undoes: "0.9.0", covers: (fact) => fact.topic === "traced results" && fact.calls.some(counts) },
  // It does so on a Clerk that is closing too, and not as a scan.
  {
    version: "0.10.0",
    undoes: "0.9.0",
    covers: (fact) => fact.topic === "trace" && fact.calls.some(counts) && fact.value.includes("scan"),
  },
  // A subscriber sees an adapter's read as an entry, and not as `{ value }`.
  {
    version: "0.10.0",
    undoes: "0.9.0",
    covers: (fact) => fact.topic === "traced results" && fact.calls.some(isOfCache) && fact.value.includes('{"value":'),
  },
  // A `compare` of two popular keys resolves before the later calls of each.
  {
    version: "0.10.0",
    undoes: "0.9.0",
    covers: (fact) => fact.value === "reversed" && fact.calls[0].method === "clerk.compare",
  },
  // `simulateStore` accepts a `get` of a popular key, whose result has no version.
  { version: "0.10.0", covers: (fact) => fact.topic === "verdict" && fact.value.includes("value of ok read") },
  // The timeout of a slow batch does not shed the quick transactions behind it.
  {
    version: "0.11.0",
    undoes: "0.10.0",
    covers: (fact) => uses(fact, "clerk.transaction that counts") && fact.value.includes("TIMEOUT"),
  },
];

export async function observe(build: Build, program: Program, timingSeed?: number): Promise<Observed> {
  const { version } = readManifest(build.directory);
  return { version, facts: factsOf(program, await runProgram(build, program, timingSeed)) };
}

/** Describes each fact in which `candidate` differs. A fact that timing has left open in either run is skipped. */
export function differencesOf(candidate: Observed, reference: Observed): string[] {
  const announced = ANNOUNCED.filter(
    ({ version, undoes }) =>
      isOlder(reference.version, version) &&
      !isOlder(candidate.version, version) &&
      (undoes === undefined || !isOlder(reference.version, undoes)),
  );
  const values = new Map(candidate.facts.map(({ name, value }) => [name, value]));
  return reference.facts.flatMap((fact) => {
    const value = values.get(fact.name) ?? fact.value;
    if (value === fact.value || announced.some(({ covers }) => covers(fact))) return [];
    return [`${fact.name}: ${fact.value} in ${reference.version}, but ${value} in ${candidate.version}`];
  });
}

export const isOlder = (a: string, b: string): boolean => a.localeCompare(b, "en", { numeric: true }) < 0;
