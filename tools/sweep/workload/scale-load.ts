// A scale load is a small, simulated version of a workload that is hard on a store at scale, such as a long lock queue.
// coordination.ts runs them. The cluster is healed when the run's faults end.

import type { WorkloadContext } from "./context.js";

/** One of the loads of plan/scale.ts, together with the checks of what its clients see. */
export interface ScaleLoad {
  /** Resolves when its clients have done their planned work. */
  run(): Promise<void>;
  /** Called when the cluster is healed and all planned work is done. */
  finish?(): Promise<void>;
  /** Describes what it still waits for, or is null. */
  readonly missing: string | null;
  /** Called when no client waits for anything. */
  stop?(): void;
}

/** Sleeps for this time, or until the cluster is healed. */
export function sleepInChaos({ clock, hurried }: WorkloadContext, ms: number): Promise<void> {
  return Promise.race([hurried, clock.sleep(ms)]);
}
