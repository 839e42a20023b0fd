// Compares the facts of two builds, and lists the differences that are intended.

import type { Build } from "../build.js";
import { readManifest } from "../directories.js";
import { factsOf, type Fact } from "./facts.js";
import type { Program } from "./program.js";
import { runProgram } from "./run.js";

export interface Observed {
  readonly version: string;
  readonly program: Program;
  readonly facts: readonly Fact[];
}

const isTrace = ({ topic }: Fact): boolean => topic === "trace" || topic === "traced results";
const isWrapped = ({ wrapper }: Program): boolean => wrapper !== "none" && wrapper !== "promise";
const isAfterClose = (fact: Fact, { calls, closeBefore }: Program): boolean =>
  calls.indexOf(fact.calls[0]) >= closeBefore;
const uses = ({ calls }: Fact, method: RegExp): boolean => calls.some((call) => method.test(call.method));

/** Returns whether the change of the release's `fact` to `value` is intended. */
type Announcement = (fact: Fact, value: string, program: Program) => boolean;

/** The differences from the latest release that the changelog announces. */
const ANNOUNCED: readonly Announcement[] = [
  // The writes of a session look for its marker, or leave one.
  (fact) => isTrace(fact) && uses(fact, /^sessions\.(set|destroy|clear)/),
  // As a `compare`, `set` may still be waiting for earlier calls when it times out.
  (fact, value) =>
    uses(fact, /^sessions\.set/) && value === fact.value.replace('"maybeApplied":true', '"maybeApplied":false'),
  // On a wrapped or closed Clerk, a session's `get` asks for the marker too.
  (fact, _, program) =>
    isTrace(fact) && uses(fact, /^sessions\.get/) && (isWrapped(program) || isAfterClose(fact, program)),
  // On a wrapped Clerk, `set` reads the marker after its write, so a later `get` may resolve first.
  (fact, value, program) => isWrapped(program) && value === "reversed" && fact.calls[0].method === "sessions.set",
];

export async function observe(build: Build, program: Program, timingSeed?: number): Promise<Observed> {
  const { version } = readManifest(build.directory);
  return { version, program, facts: factsOf(program, await runProgram(build, program, timingSeed)) };
}

/** Describes each fact in which `candidate` differs. A fact that timing has left open in either run is skipped. */
export function differencesOf(candidate: Observed, reference: Observed): string[] {
  const values = new Map(candidate.facts.map(({ name, value }) => [name, value]));
  return reference.facts.flatMap((fact) => {
    const value = values.get(fact.name) ?? fact.value;
    if (value === fact.value || ANNOUNCED.some((covers) => covers(fact, value, reference.program))) return [];
    return [`${fact.name}: ${fact.value} in ${reference.version}, but ${value} in ${candidate.version}`];
  });
}
