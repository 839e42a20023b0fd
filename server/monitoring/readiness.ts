// Assesses a cluster from the statuses of its nodes, for `kvraft status`. It relies only on fields that every release reports,
// because it matters most in the middle of an upgrade.

import { poll, type Clock } from "../../runtime/index.js";
import { ConfigError } from "../config/error.js";
import { groupViews, votersOf } from "../membership/member-overview.js";
import { notReady, type GroupStatus } from "../protocol/status.js";
import { majorityOf, votesWithout, type Readiness } from "./health.js";
import type { Sample } from "./rates.js";

/** To count as caught up, a node must apply within this time what its leader had committed when the readiness check began. */
export const CATCH_UP_TIMEOUT_MS = 1000;
const POLL_INTERVAL_MS = 50;

/** Whether a node can be stopped without making a group unavailable, and if not, why. */
export interface StopVerdict {
  /** Whether every group keeps a caught-up majority without the node. */
  readonly canStop: boolean;
  /** One line for each group that would lack a caught-up majority, followed by the problems of the other nodes. */
  readonly reasons: readonly string[];
}

/** Notes each leader's commit index, and polls until all nodes have applied it or the time is up. */
export async function checkReadiness(
  sample: () => Promise<readonly Sample[]>,
  clock: Clock,
  timeoutMs = CATCH_UP_TIMEOUT_MS,
): Promise<Readiness> {
  let samples = await sample();
  const targets = commitIndexes(samples);
  const isBehind = ([name, group]: [string, GroupStatus]): boolean => group.appliedIndex < (targets.get(name) ?? 0);
  const isCaughtUp = ([name, group]: [string, GroupStatus]): boolean =>
    group.isCaughtUp !== false && !isBehind([name, group]);
  const lags = ({ status }: Sample): boolean =>
    Object.entries(status?.groups ?? {}).some((entry) => targets.has(entry[0]) && !isCaughtUp(entry));
  if (timeoutMs > 0 && samples.some(lags)) {
    await clock.sleep(POLL_INTERVAL_MS);
    await poll(clock, { intervalMs: POLL_INTERVAL_MS, timeoutMs: timeoutMs - POLL_INTERVAL_MS }, async () => {
      samples = await sample();
      return !samples.some(lags);
    });
  }
  const assess = (name: string, group: GroupStatus): GroupStatus => ({
    ...group,
    isCaughtUp: targets.has(name) && isCaughtUp([name, group]),
  });
  const problemsOf = ({ status, error }: Sample): string[] => {
    if (status === null) return [error];
    const groups = Object.entries(status.groups).map(([name, group]) => [name, assess(name, group)] as const);
    return notReady({ ...status, groups: Object.fromEntries(groups) });
  };
  return { samples, problemsOf };
}

/** Returns the commit index of each group that has a leader. A new leader counts once it has committed an entry. */
function commitIndexes(samples: readonly Sample[]): Map<string, number> {
  const indexes = new Map<string, number>();
  for (const [name, group] of samples.flatMap(({ status }) => Object.entries(status?.groups ?? {}))) {
    // If the leader is not among the polled nodes, use the commit index of a follower that reports it has caught up.
    if (!group.isSettled && group.isCaughtUp !== true) continue;
    indexes.set(name, Math.max(indexes.get(name) ?? 0, group.commitIndex));
  }
  return indexes;
}

/** Says whether every group keeps a caught-up majority without node `id`. @throws ConfigError if there is no such node. */
export function stopVerdict(readiness: Readiness, id: number): StopVerdict {
  const { samples } = readiness;
  const statuses = samples.flatMap(({ status }) => status ?? []);
  // Take the member list from the nodes' statuses too, because the caller may have named only some of the nodes.
  const members = new Set([...samples, ...statuses.flatMap(({ peers }) => peers)].map((member) => member.id));
  if (!members.has(id)) throw new ConfigError("node", `there is no node ${id}; known are ${[...members].join(", ")}`);
  const others = samples.filter((sample) => sample.id !== id);
  const views = groupViews(samples);
  const lacking = views.flatMap((view) => {
    const voters = votersOf(view, readiness);
    const votes = votesWithout(voters, [id]);
    const reason = `group ${view.name} needs ${majorityOf(voters)} caught-up nodes, and would keep ${votes}`;
    return votes < majorityOf(voters) ? { isListed: statuses.some(({ groups }) => view.name in groups), reason } : [];
  });
  // An unlisted system group is named only if it is the sole problem.
  const listed = lacking.filter(({ isListed }) => isListed);
  const reasons =
    views.length === 0 ? ["no node answers"] : (listed.length > 0 ? listed : lacking).map(({ reason }) => reason);
  if (reasons.length === 0) return { canStop: true, reasons };
  for (const other of members) {
    if (other === id) continue;
    const sample = others.find((each) => each.id === other);
    const problems = sample === undefined ? ["it is not in the list of nodes given"] : readiness.problemsOf(sample);
    reasons.push(...problems.map((problem) => `node ${other}: ${problem}`));
  }
  return { canStop: false, reasons };
}
