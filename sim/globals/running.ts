// Knows which simulation's code is running right now. The guard (../guard.ts) sets it for each batch of events, and its
// stubs read it on every call.

import type { Clock } from "../../runtime/index.js";
import type { SimulationGuardError } from "../errors.js";
import type { Scopes } from "./scope.js";

/** A simulation, as the guard sees it. */
export interface GuardedRun {
  readonly clock: Clock;
  /** Null in strict mode. */
  readonly scopes: Scopes | null;
  /** Maps each rejected promise that still has no handler to its reason, oldest first. The guard maintains it. */
  readonly rejections: Map<unknown, unknown>;
  /** The first error that a stub has thrown. */
  firstStubError: SimulationGuardError | undefined;
  /** Receives an uncaught exception. */
  fail(error: unknown): void;
}

let running: GuardedRun | null = null;

/** Returns the simulation whose batch of events is running, or null between batches. */
export function getRunning(): GuardedRun | null {
  return running;
}

export function setRunning(run: GuardedRun | null): void {
  running = run;
}

/** Returns the scopes of the running simulation, or null unless it has virtual globals. */
export function runningScopes(): Scopes | null {
  return running?.scopes ?? null;
}
