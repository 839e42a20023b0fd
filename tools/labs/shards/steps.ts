// The types with which the lab tester logs the moves of shards between groups (see history.ts).

/** One step of a shard's move. Steps with the same action are retries, and only the last one is shown. */
export interface Step {
  action(): string;
  outcome(): string;
}

/** Receives the steps of moves for the failure report. */
export interface StepLog {
  step(shard: number, step: Step): void;
}

export function nameOfGroup(name: string | null | undefined): string {
  return typeof name === "string" ? `group ${name}` : "no group";
}
