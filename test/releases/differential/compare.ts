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

/** Returns whether the change of the release's `fact` to `value` is intended. */
type Announcement = (fact: Fact, value: string, program: Program) => boolean;

/** The differences from the latest release that the changelog announces. */
const ANNOUNCED: readonly Announcement[] = [
  // Through a wrapped or closed Clerk, the save of plain data first looks for a logout.
  ({ topic, calls: [call] }, value, { wrapper }) =>
    ["trace", "traced results"].includes(topic) &&
    (!["none", "promise"].includes(wrapper) || value.includes('"code":"CLOSED"')) &&
    ["sessions.set of plain data", "sessions.set without options", "sessions.compareAndSet without options"].includes(
      call.method,
    ),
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
