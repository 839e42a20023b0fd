// Decides when a node that has lost its data may ask its peers to overwrite the incarnation that they have recorded for
// it, and so vote again. This is how such a node returns at cluster version 1, where the members cannot change; see
// admission.ts.
//
// The node has forgotten its votes and the entries that it acknowledged, so nothing may depend on them any longer. Each
// group must meet three conditions:
//
// 1. All peers follow one leader in the same term. Then no node can campaign in a term in which this node may have
//    voted.
// 2. All peers hold every entry that earlier leaders may have committed with this node's help. Newer commits do not
//    depend on this node, whose messages are dropped. So the peers only need to reach a fixed index, the catch-up
//    target.
// 3. The leader has never had an acknowledgement from this node, which it would count towards later commits.
//
// Peers that are not admitted have lost their data too and take no part. They are ignored as long as the rest form a
// majority, because that majority holds all new commits, whichever node is admitted first.

import type { NodeStatus } from "../protocol/status.js";

export interface OverwriteOptions {
  readonly myid: number;
  /** Asks node `id` to transfer leadership of a group to `target`. */
  readonly transfer: (id: number, group: string, target: number) => Promise<unknown>;
}

/**
 * The index that all peers must reach before a node that lost its data may vote again: the group's commit index when
 * the leader of `term` was first seen to have committed an entry of that term.
 */
export interface CatchUpTarget {
  readonly term: number;
  readonly index: number;
}

/**
 * Resolves to whether all groups meet the three conditions. If only the third fails in a group, this function asks the
 * leader to transfer leadership, so that a later call can succeed. The caller keeps `targets` between its calls.
 */
export async function prepareOverwrite(
  options: OverwriteOptions,
  statuses: readonly (NodeStatus | null)[],
  targets: Map<string, CatchUpTarget>,
): Promise<boolean> {
  // A peer that has not answered has the status null. It may still have its data, so it stays in the list, where it
  // fails the checks.
  const intactOrSilent = statuses.filter((status) => status?.isAdmitted !== false);
  const names = Object.keys(intactOrSilent[0]?.groups ?? {});
  const results = await Promise.all(names.map((name) => prepareGroup(options, name, intactOrSilent, targets)));
  return names.length > 0 && results.every((isReady) => isReady);
}

/** Does the work of `prepareOverwrite` for the group `name`. */
async function prepareGroup(
  { myid, transfer }: OverwriteOptions,
  name: string,
  statuses: readonly (NodeStatus | null)[],
  targets: Map<string, CatchUpTarget>,
): Promise<boolean> {
  const replicas = statuses.map((status) => status?.groups[name]);
  const leaderAt = replicas.findIndex((replica) => replica?.role === "leader");
  const leader = replicas[leaderAt];
  // A leader is settled once it has committed an entry in its term.
  if (leader?.isSettled !== true) return false;

  // The catch-up target stays fixed for as long as the term lasts.
  const { term } = leader;
  const previous = targets.get(name);
  const target = previous?.term === term ? previous : { term, index: leader.commitIndex };
  targets.set(name, target);

  const others = leader.followers.filter(({ id }) => statuses.some((status) => status?.id === id));
  const haveCaughtUp =
    replicas.every((replica) => replica?.term === term && replica.failure === null) &&
    others.every(({ active, matchIndex }) => active && matchIndex >= target.index);
  if (!haveCaughtUp) return false;

  const thisNode = leader.followers.find(({ id }) => id === myid);
  // `hasStored` says whether the leader has had an acknowledgement from this node.
  if (thisNode?.hasStored === false) return true;
  await transfer((statuses[leaderAt] as NodeStatus).id, name, (others[0] as { id: number }).id);
  return false;
}
