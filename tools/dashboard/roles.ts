// Derives the role that the dashboard's table shows for each node from the nodes' statuses.

import type { NodeView } from "../../server/monitoring/rates.js";

/**
 * Returns the ids of a group's learners. It trusts the node that has committed most, because a learner that is still
 * copying data has an old member list or none.
 */
export function learnersOf(nodes: readonly NodeView[]): number[] {
  const groups = nodes.flatMap(({ group }) => (group?.members ? [group] : []));
  const [newest] = groups.sort((a, b) => b.commitIndex - a.commitIndex);
  return newest?.members?.members.filter(({ isVoter }) => !isVoter).map(({ id }) => id) ?? [];
}

/** Returns the role that the page shows for a node. */
export function roleOf({ id, group, trouble }: NodeView, learners: readonly number[]): string {
  const isLearner = learners.includes(id);
  // `group` is the node's status for the chosen consensus group, or null if the node has not reported one.
  if (group === null) return isLearner ? "unreachable learner" : "unreachable";
  if (trouble !== null) return "stopped";
  return isLearner ? "learner" : group.role;
}
