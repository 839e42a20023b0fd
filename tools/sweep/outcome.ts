export interface Violation {
  /** A short, stable name of the violated invariant. See `INVARIANTS`. */
  readonly rule: string;
  /** The details: which server or client, where, and what was found instead. */
  readonly message: string;
  readonly atMs: number;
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

/** Formats a violation as one line. */
export function describeViolation({ rule, message }: Violation): string {
  return `${rule}: ${message.split("\n")[0]}`;
}
