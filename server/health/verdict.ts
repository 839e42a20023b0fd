// Puts a cluster's health into words. The dashboard shares this module with the command line, so it must not use
// Node.js APIs.

import type { MemberOverview } from "./member-overview.js";
import type { NodeHealth } from "./health.js";

/** Says how many more voters may fail, or why the cluster does not serve. */
export function verdictOf(overview: MemberOverview): string {
  const { failuresTolerated: spare, hasMajority, hasLeader, stoppedGroups } = overview;
  if (stoppedGroups !== undefined) return `the state machine of group ${stoppedGroups.join(", ")} has stopped`;
  if (overview.isSplit) return "the cluster is split by a restore";
  if (overview.awaitedFounders !== undefined || overview.areAllJoining) return "the cluster has not begun";
  if (!hasMajority) return "there is no majority; start more of the voters";
  return hasLeader === false ? "there is no leader yet" : `${spare} more ${spare === 1 ? "voter" : "voters"} may fail`;
}

/** Returns a line for each problem of these nodes, and for each node that lacks connections. */
export function problemLines(nodes: readonly NodeHealth[]): string[] {
  return nodes.flatMap(({ id, problems, unreached }) => {
    const links = unreached.length === 0 ? [] : [`it cannot reach node ${unreached.join(", ")}`];
    return [...problems, ...links].map((problem) => `node ${id}: ${problem}`);
  });
}

/** Like `problemLines`, for the members of an overview. */
export function memberProblemLines({ members }: MemberOverview): string[] {
  return problemLines(
    members.map(({ id, problem, notReady = [], unreached = [] }) => {
      return { id, problems: problem === null ? notReady : [problem], unreached };
    }),
  );
}
