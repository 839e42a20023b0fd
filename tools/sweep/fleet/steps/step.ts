// The interface of a step, which is one procedure of a fleet's operator, and the usual sets of things that a step
// claims (locks). ../operator.ts runs the steps.

import type { Random } from "../../../../runtime/index.js";
import type { StepFaults } from "../faults.js";
import type { Fleet } from "../fleet.js";
import type { Site } from "../inventory.js";
import type { Programs } from "../programs/programs.js";

/** The context that the operator passes to a step. */
export interface StepContext {
  readonly fleet: Fleet;
  readonly programs: Programs;
  readonly faults: StepFaults;
  /** The step's own random numbers. */
  readonly random: Random;
  /**
   * The clusters that the step's faults hit. A step adds those that it makes or changes, beside the one that it runs
   * on.
   */
  readonly involved: Site[];
}

/** One thing that the manual lets an operator do. */
export interface Step {
  /** Whether the step is possible on a cluster now. */
  fits(site: Site, fleet: Fleet): boolean;
  /** Returns the things that no other step may change meanwhile. */
  claims(site: Site, fleet: Fleet): readonly object[];
  /** Takes the machines that it needs before it first waits, because other steps may run at the same time. */
  run(site: Site, context: StepContext): Promise<void>;
}

/** Whether this is the cluster to which a store's clients connect. In a sharded store it holds the shard map. */
export const isHome = (site: Site): boolean => site === site.store.home;
export const itself = (site: Site): object[] => [site];
export const wholeStore = ({ store }: Site): object[] => store.whole;
/** Claims everything. The `Store` objects are included, which also locks the clusters that a store gains meanwhile. */
export const wholeFleet = (_: Site, { stores }: Fleet): object[] => stores.flatMap((store) => [store, ...store.whole]);
