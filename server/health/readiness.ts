// Polls the nodes' statuses until the cluster's health (health.ts) is known, and says whether a node can be stopped
// without an outage. `kvraft status --can-stop` and `members.list` use it.

import { poll, type Clock } from "../../runtime/index.js";
import { ConfigError } from "../config/error.js";
import { allGroups, type NodeStatus, type Sample } from "../protocol/status.js";
import { groupViews, memberOf } from "./group-views.js";
import { canElect, healthOf, majorityOf, type Health, type NodeHealth } from "./health.js";
import { slowMsOf } from "./slowness-text.js";
import { problemLines } from "./verdict.js";

/**
 * To count as caught up, a node must apply within this time what its leader had committed when the readiness check
 * began.
 */
export const CATCH_UP_TIMEOUT_MS = 1000;
const POLL_INTERVAL_MS = 50;

/**
 * Whether a node can be stopped without making a group unavailable, and if not, why.
 * @inline
 */
export interface StopVerdict {
  /** Whether every group keeps a caught-up majority without the node. */
  readonly canStop: boolean;
  /** One line for each group that would lack a caught-up majority, followed by the problems of the other nodes. */
  readonly reasons: readonly string[];
}

/**
 * Notes each leader's commit index, and polls until every node that answers has reached it and has no other problem, or
 * the time is up. The wait also covers an election or a reconnection that is in progress.
 */
export async function checkReadiness(
  sample: () => Promise<readonly Sample[]>,
  clock: Clock,
  timeoutMs = CATCH_UP_TIMEOUT_MS,
): Promise<Health> {
  const targets = new Map<string, number>();
  const checkOnce = async (): Promise<Health> => {
    const samples = await sample();
    // Each group keeps its first target.
    for (const [group, index] of commitIndexes(samples)) if (!targets.has(group)) targets.set(group, index);
    return healthOf(samples, targets);
  };

  let health = await checkOnce();
  if (timeoutMs > 0 && mayImprove(health)) {
    // A node with a slow disk may first have to finish the sync in progress.
    const slowMs = 2 * Math.max(...health.samples.map(({ status }) => slowMsOf(status)));
    await clock.sleep(POLL_INTERVAL_MS);
    const leftMs = timeoutMs + slowMs - POLL_INTERVAL_MS;
    await poll(clock, { intervalMs: POLL_INTERVAL_MS, timeoutMs: leftMs }, async () => {
      health = await checkOnce();
      return !mayImprove(health);
    });
  }
  return health;
}

/** Whether some node answers, but has a problem or lacks a link. A node that does not answer is not waited for. */
function mayImprove({ nodes, samples }: Health): boolean {
  // `nodes` and `samples` have the same order.
  return nodes.some(({ problems, unreached }, i) => samples[i]?.status && problems.length + unreached.length > 0);
}

/**
 * Returns each group's highest commit index among the replicas whose index is current. Those are a leader that has
 * committed an entry of its term (`isSettled`), and any replica that has caught up.
 */
function commitIndexes(samples: readonly Sample[]): Map<string, number> {
  const indexes = new Map<string, number>();
  for (const [name, group] of samples.flatMap(({ status }) => Object.entries(allGroups(status)))) {
    // Followers count too, because the leader may not be among the polled nodes.
    if (!group.isSettled && !group.isCaughtUp) continue;
    indexes.set(name, Math.max(indexes.get(name) ?? 0, group.commitIndex));
  }
  return indexes;
}

/**
 * Says whether every group keeps a caught-up majority without node `id`. @throws ConfigError if there is no such node.
 */
export function stopVerdict(health: Health, id: number): StopVerdict {
  const statuses = health.samples.flatMap(({ status }) => status ?? []);
  // Take the member list from the nodes' statuses too, because the caller may have named only some of the nodes.
  const members = new Set([...health.samples, ...statuses.flatMap(({ peers }) => peers)].map((member) => member.id));
  if (!members.has(id)) throw new ConfigError("node", `there is no node ${id}; known are ${[...members].join(", ")}`);

  const reasons = statuses.length === 0 ? ["no node answers"] : reasonsToShow(obstaclesTo(health, id), statuses);
  if (reasons.length === 0) return { canStop: true, reasons };

  // Add the problems of the other nodes, which explain the obstacles.
  const views = groupViews(health.samples);
  const others: NodeHealth[] = [];
  for (const other of members) {
    if (other === id) continue;
    const sampled = health.nodes.find((node) => node.id === other);
    if (sampled !== undefined) {
      others.push(sampled);
    } else if (views.some((view) => memberOf(view, other))) {
      // Only a present member is missed. A restarted node may still have a former one among its peers.
      others.push({ id: other, problems: ["it is not in the list of nodes given"], unreached: [] });
    }
  }
  return { canStop: false, reasons: [...reasons, ...problemLines(others)] };
}

/**
 * Returns the obstacles of the groups that the statuses list in `groups`. Nodes without authentication omit the system
 * group there. Operators do not know it then, so its obstacle is returned only if there is no other.
 */
function reasonsToShow(obstacles: ReadonlyMap<string, string>, statuses: readonly NodeStatus[]): string[] {
  const visible = [...obstacles].filter(([name]) => statuses.some(({ groups }) => name in groups));
  return visible.length > 0 ? visible.map(([, reason]) => reason) : [...obstacles.values()];
}

/** Returns, by group, why it might not serve without node `id`. */
function obstaclesTo({ electorates, leaderless }: Health, id: number): Map<string, string> {
  const obstacles = new Map<string, string>();
  for (const electorate of electorates) {
    const { group, links, voters } = electorate;
    if (obstacles.has(group) || canElect(electorate, [id])) continue;

    const kept = links.size - (links.has(id) ? 1 : 0);
    const needed = majorityOf(voters);
    // Either too few ready voters would remain, or enough would remain, but with links missing between them.
    const reason =
      kept < needed
        ? `group ${group} needs ${needed} caught-up nodes, and would keep ${kept}`
        : `group ${group} needs ${needed} caught-up nodes that all reach each other`;
    obstacles.set(group, reason);
  }
  for (const group of leaderless) if (!obstacles.has(group)) obstacles.set(group, `group ${group} has no leader`);
  return obstacles;
}
