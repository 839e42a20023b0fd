// Polls the nodes' statuses until the cluster's health (health.ts) is known, and says whether a node can be stopped
// without an outage. `kvraft status --can-stop` and `members.list` use it.

import { poll, type Clock } from "../../runtime/index.js";
import { ConfigError } from "../config/error.js";
import { allGroups, type Sample } from "../protocol/status.js";
import { groupViews, memberOf } from "./group-views.js";
import { canElect, healthOf, majorityOf, type Health } from "./health.js";
import { slowMsOf } from "./slowness.js";
import { problemLines } from "./verdict.js";

/**
 * To count as caught up, a node must apply within this time what its leader had committed when the readiness check
 * began.
 */
export const CATCH_UP_TIMEOUT_MS = 1000;
const POLL_INTERVAL_MS = 50;

/** Whether a node can be stopped without making a group unavailable, and if not, why. */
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
  let targets = new Map<string, number>();
  const checkOnce = async (): Promise<Health> => {
    const samples = await sample();
    // Each group keeps its first target, because the old entries come last and so override the new ones.
    targets = new Map([...commitIndexes(samples), ...targets]);
    return healthOf(samples, targets);
  };

  let health = await checkOnce();
  if (timeoutMs > 0 && mayImprove(health)) {
    // A node with a slow disk may first have to finish the sync in progress.
    const slowMs = 2 * Math.max(...health.samples.map(({ status }) => slowMsOf(status)));
    await clock.sleep(POLL_INTERVAL_MS);
    await poll(clock, { intervalMs: POLL_INTERVAL_MS, timeoutMs: timeoutMs + slowMs - POLL_INTERVAL_MS }, async () => {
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
    if (!group.isSettled && group.isCaughtUp !== true) continue;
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

  const obstacles = [...obstaclesTo(health, id)];
  // Nodes without authentication hide their internal system group from `groups`. Users do not see that group, so its
  // obstacle is reported only if no visible group has one.
  const visible = obstacles.filter(([name]) => statuses.some(({ groups }) => name in groups));
  const reasons =
    statuses.length === 0
      ? ["no node answers"]
      : (visible.length > 0 ? visible : obstacles).map(([, reason]) => reason);
  if (reasons.length === 0) return { canStop: true, reasons };

  // Add the problems of the other nodes, which explain the obstacles.
  const views = groupViews(health.samples);
  const others = [...members].flatMap((other) => {
    // A member that was not sampled is a problem too. A former member, which a restarted node may still have among its
    // peers, is left out: `flatMap` drops the empty array.
    const isMember = views.some((view) => memberOf(view, other));
    const ifUnsampled = isMember
      ? { id: other, problems: ["it is not in the list of nodes given"], unreached: [] }
      : [];
    return other === id ? [] : (health.nodes.find((node) => node.id === other) ?? ifUnsampled);
  });
  return { canStop: false, reasons: [...reasons, ...problemLines(others)] };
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
    const sentenceEnd = kept < needed ? `, and would keep ${kept}` : " that all reach each other";
    obstacles.set(group, `group ${group} needs ${needed} caught-up nodes${sentenceEnd}`);
  }
  for (const group of leaderless) if (!obstacles.has(group)) obstacles.set(group, `group ${group} has no leader`);
  return obstacles;
}
