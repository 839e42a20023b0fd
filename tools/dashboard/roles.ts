// Derives the role that the dashboard's table shows for each node from the nodes' statuses.

import type { NodeView } from "../../server/health/rates.js";

/**
 * Returns the ids of a group's learners. It trusts the node that is furthest ahead, because a learner that is still
 * copying data has an old member list or none.
 */
export function learnersOf(nodes: readonly NodeView[]): number[] {
  const groups = nodes.flatMap(({ group }) => (group?.members ? [group] : []));
  // After a restart, the commit indexes may all be 0.
  const [newest] = groups.sort((a, b) => b.commitIndex - a.commitIndex || b.lastIndex - a.lastIndex);
  const list = newest?.membersInEffect ?? newest?.members;
  return list?.members.filter(({ isVoter }) => !isVoter).map(({ id }) => id) ?? [];
}

/** Returns the role that the page shows for a node. */
export function roleOf({ id, group, trouble }: NodeView, learners: readonly number[]): string {
  const isLearner = learners.includes(id);
  // `group` is the node's status for the chosen consensus group, or null if the node has not reported one.
  if (group === null) return isLearner ? "unreachable learner" : "unreachable";
  if (trouble !== null) return "stopped";
  return isLearner ? "learner" : group.role;
}
