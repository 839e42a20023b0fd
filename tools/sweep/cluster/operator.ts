// The interface of the simulated operator, which makes the membership changes of a plan. bare-operator.ts and
// node-operator.ts implement it. The "target" is the list of desired members, and a `CorePlan` says which servers are
// healed when the faults end.

import type { DesiredMembers, Member } from "../../../consensus/index.js";
import type { Clock } from "../../../runtime/index.js";
import type { Cluster, SimRuntime } from "../../../sim/internal.js";
import type { Invariant } from "../invariant-list.js";
import type { MemberChange } from "../plan/members.js";
import type { CorePlan, Plan } from "../plan/plan.js";
import type { Hub } from "./hub.js";
import type { Interventions } from "./interventions.js";
import type { KvMachine } from "./machine.js";

/** The polling interval of a change that must wait, and of the wait for the last target. */
export const POLL_MS = 20;
/** The invariant checkers keep votes in bit masks, with a bit for each incarnation (a server on one disk). */
export const MOST_INCARNATIONS = 31;

/** The parts of a simulated cluster that an operator uses. */
export interface OperatedCluster {
  readonly plan: Plan;
  readonly runtime: SimRuntime;
  readonly clock: Clock;
  readonly hub: Hub;
  readonly cluster: Cluster<KvMachine>;
  readonly interventions: Interventions;
  leader(): KvMachine | null;
  boundLiveness(onLate: (late: string) => void, options?: { extraMs?: number }): () => void;
  heal(core: CorePlan): void;
  fail(rule: Invariant, message: string): void;
  failBy(where: string, error: unknown): void;
}

/** Makes the changes of a plan that has `members`. */
export interface Operator {
  /** Makes a change as soon as it can. It does nothing once the faults have ended. */
  request(change: MemberChange): void;
  /** Returns the desired members as a bare server knows them, or null before the first change. */
  desiredAt(server: number): DesiredMembers | null;
  /** Returns whether a fault may remove files of this machine now. If so, the machine gets a new disk after `forMs`. */
  permitLoss(machine: KvMachine, forMs: number): boolean;
  /**
   * Heals all machines that are not dead, and waits until the members are the last target. Returns their final states.
   */
  finish(): Promise<CorePlan>;
}

/**
 * Decides which of the final members are healed. A member stays faulty if the plan lists its machine in `others`, as
 * long as a majority of the voters is healed.
 */
export function finalCore(members: readonly Member[], planned: CorePlan): CorePlan {
  let spare = (members.filter(({ isVoter }) => isVoter).length - 1) >> 1;
  const others = planned.others.filter(({ server }) => {
    const member = members.find(({ id }) => id === server);
    return member !== undefined && (!member.isVoter || spare-- > 0);
  });
  return { servers: members.map(({ id }) => id).filter((id) => !others.some(({ server }) => server === id)), others };
}
