// The visualizer's texts for actors, times, roles and terms. An actor is a server (0, 1, ...) or a client (-1, -2,
// ...). message-text.ts and event-text.ts build on these.

import { ROLES } from "../../../sim/internal.js";
import type { Run } from "./run.js";

export function actorName(actor: number): string {
  return actor >= 0 ? `S${actor}` : `c${-1 - actor}`;
}

/** Like `actorName`, but a client that is a named program of a user's test gets that name. */
export function nameOf(run: Run, actor: number): string {
  return run.record.clientNames?.[-1 - actor] ?? actorName(actor);
}

export function roleName(role: number): string {
  const name = ROLES[role] ?? "";
  return name === "precandidate" ? "pre-candidate" : name;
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

/** Returns the engine's word for a period of leadership. */
const termWord = (plan: Run["plan"]): string => (plan?.engine === "paxos" ? "ballot" : "term");

/** Formats a term or ballot in full, such as "term 3". */
export const termText = (plan: Run["plan"], term: number): string => `${termWord(plan)} ${termNumber(term)}`;

/** Formats a term or ballot in short, such as "t3". */
export const shortTermText = (plan: Run["plan"], term: number): string => termWord(plan).charAt(0) + termNumber(term);

/** Returns the number by which the page names the event at an index of its list of events. */
export function eventNumber(index: number): string {
  return (index + 1).toLocaleString("en");
}
