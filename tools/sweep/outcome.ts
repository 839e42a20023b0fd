// The result of one simulated run: its figures, and the first invariant that it violated, if any.

import { SimulationDeadlock, SimulationTimeout, type SimReport } from "../../sim/internal.js";
import { INVARIANTS } from "./invariant-list.js";

export interface Violation {
  /** A short, stable name of the violated invariant. See `INVARIANTS`. */
  readonly rule: string;
  /** The details: which server or client, where, and what was found instead. */
  readonly message: string;
  readonly atMs: number;
  /** The number of the run's latest event at the time of the violation. */
  readonly seq: number;
}

export interface Outcome {
  readonly seed: number;
  readonly ok: boolean;
  /** Set if the abort signal ended the run before it was checked. */
  readonly isStopped?: true;
  /** The first violation, which ends the run. */
  readonly violation: Violation | null;
  /** The run's hash. It depends only on the plan and the code, not on observers. */
  readonly hash: string;
  /** The number of observable events, which is the last `seq`. */
  readonly events: number;
  /** The number of timers that the simulation fired. */
  readonly steps: number;
  readonly simulatedMs: number;
  /** Operations that were invoked, and how many of them ended without an answer. */
  readonly operations: number;
  readonly unanswered: number;
  /** How often each fault class was injected (`fault.<kind>`) and each rare state was reached. */
  readonly coverage: Readonly<Record<string, number>>;
}

/** Returns the fields of an outcome that every kind of run fills in the same way. */
export function commonOutcome(seed: number, violation: Violation | null, report: SimReport) {
  const { traceHash: hash, events: steps, virtualMs: simulatedMs } = report;
  return { seed, ok: violation === null, violation, hash, steps, simulatedMs };
}

/** Returns the violation for an error with which `simulate` has rejected: a deadlock, or an unexpected error. */
export function violationOf(error: unknown, atMs: number, seq: number): Violation {
  const isHang = error instanceof SimulationDeadlock || error instanceof SimulationTimeout;
  const message = error instanceof Error ? error.message : String(error);
  const isInvariant = (error as { code?: string }).code === "INVARIANT";
  return { rule: INVARIANTS[isHang ? "hang" : isInvariant ? "invariant" : "error"], message, atMs, seq };
}

/** Formats a violation as one line. */
export function describeViolation({ rule, message }: Violation): string {
  return `${rule}: ${message.split("\n")[0]}`;
}
