export interface Violation {
  /** Short and stable: names the broken rule. See `INVARIANTS`. */
  readonly rule: string;
  /** Who, where, and what was found instead. */
  readonly message: string;
  readonly atMs: number;
  readonly seq: number;
}

export interface Outcome {
  readonly seed: number;
  readonly ok: boolean;
  /** Its signal ended the run, before it was judged. */
  readonly isStopped?: true;
  /** The first one; the run ends there. */
  readonly violation: Violation | null;
  /** The run's hash. It depends only on the plan and the code, not on observers. */
  readonly hash: string;
  /** Observable events: the last `seq`. */
  readonly events: number;
  /** Timers that fired: what the simulation itself counts. */
  readonly steps: number;
  readonly simulatedMs: number;
  /** Operations that were invoked, and how many of them ended without an answer. */
  readonly operations: number;
  readonly unanswered: number;
  /** How often each fault class struck (`fault.<kind>`) and each rare state was reached. */
  readonly coverage: Readonly<Record<string, number>>;
}

/** In one line. */
export function describeViolation({ rule, message }: Violation): string {
  return `${rule}: ${message.split("\n")[0]}`;
}
