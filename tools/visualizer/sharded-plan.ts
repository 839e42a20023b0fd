// Extends a plan for the visualizer's lessons about a sharded store.

import { checkPlan, type Plan } from "../sweep/index.js";

/** The server that holds the shard map. */
export const MAP_SERVER = 0;
/** The number of the only shard. */
export const SHARD = 0;
/** The shard group that owns the shard when a run begins. */
export const FIRST_OWNER = 1;

/**
 * Makes the servers of a plan a sharded store with one shard. Each server is a whole shard group, to keep the picture
 * small.
 */
export interface Sharding {
  /** The number of the client that runs the mover. */
  readonly mover: number;
  /** At each of these times, an operator assigns the shard to this server's shard group. */
  readonly moves: readonly { readonly atMs: number; readonly server: number }[];
}

/** A plan that the page can run: one of the sweep, or that of a sharded lesson. */
export type StagePlan = Plan & { readonly sharding?: Sharding };

/** @throws InvalidArgumentError if the plan cannot be run. */
export function checkStagePlan({ sharding, ...plan }: StagePlan): StagePlan {
  return { ...checkPlan(plan), ...(sharding && { sharding }) };
}
