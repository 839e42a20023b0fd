// Rolling upgrades: the cluster version and the state machine version (`rules`).
//
// Replicas of different releases apply the same log during a rolling upgrade. So a change to entries, snapshots or
// `apply` never takes effect with a release, but with a version entry in the log. The leader polls all members, and
// proposes that entry once each of them supports the version. A new cluster has nothing to stay compatible with, and
// does not wait for absent servers. server/upgrader.ts runs the polls.
//
// There are two special cases:
// - A node may run several consensus groups, each with its own log. The first group to raise the cluster version
//   "chooses" it, by a poll. The other groups "adopt" that version, without needing a reply from every member.
// - An embedded store, which runs inside a program's own process, stops at a "resting" cluster version below the
//   newest. It rises further only when a call needs that, so that earlier releases can still open its files.

import { Internal } from "../runtime/index.js";
import type { MemberList } from "../consensus/index.js";
import { supports } from "./features.js";
import type { StateLimits } from "./state-machine.js";

/** The cluster version of a log that has no version entry. */
export const FIRST_CLUSTER_VERSION = 1;
/** The newest cluster version that this release supports. features.ts lists what each one adds. */
export const CLUSTER_VERSION: number = 6;
/** The cluster version at which an embedded store stays until a call needs a higher one. */
export const RESTING_CLUSTER_VERSION: number = 4;
/** The first state machine version with client sessions. Version 0 stands for logs in the format of release 0.1. */
export const FIRST_RULES = 1;

export interface Versions {
  /** The cluster version, which determines the log entries and snapshot fields that kvraft itself may write. */
  readonly cluster: number;
  /** The state machine version. */
  readonly rules: number;
}

/** The version information that all consensus groups of a node share. */
export interface ClusterView {
  /**
   * Whether this node started without data, and has since seen no sign that the cluster runs an older release or
   * version.
   */
  isNew(): boolean;
  /** The highest cluster version in any of the node's logs. Its other groups adopt it without polling their servers. */
  reachedVersion(): number;
  /** @internal Like `reachedVersion`, but 1 unless every group at that version includes all of `members`. */
  readonly [Internal.versionReachedWith]?: (members: MemberList) => number;
  /**
   * @internal Whether another group has a member that is not in `polled`. Such a member might run an older release, and
   * the poll would not have shown that.
   */
  readonly [Internal.hasUnpolledMembers]?: (polled: MemberList) => Promise<boolean>;
  /** @internal If set, the cluster version rises above this one only for a client that needs more. */
  readonly [Internal.restingVersion]?: number;
}

/**
 * The reply to a version poll: the highest versions that the server supports, its `ClusterView.isNew`, and the state
 * machine version that is in force there. Servers of cluster version 1 send only the first field.
 */
export type VersionReport = readonly [maxRules: number, maxCluster?: number, isNew?: boolean, rulesInForce?: number];

/**
 * Returns the size limits that a leader puts into force under this cluster version. Before the feature "memoryBudget",
 * the log has no separate heap limit, and a replica may hold the whole state on its heap. So the heap limit then caps
 * the size of the whole state.
 */
export function limitsUnder(clusterVersion: number, limits: StateLimits): StateLimits {
  const { heapBytes, ...others } = limits;
  if (supports(clusterVersion, "memoryBudget") || heapBytes === undefined) return limits;
  return { ...others, stateBytes: Math.min(others.stateBytes, heapBytes) };
}

/**
 * Returns the message of a VersionError. If `isCluster` is true, it names the cluster version, not the state machine's.
 */
export function versionTooLow(needed: number, inForce: number, isCluster: boolean): string {
  const [what, setting] = isCluster ? ["cluster version", "maxClusterVersion"] : ["state machine version", "maxRules"];
  return (
    `this call needs ${what} ${needed}, but version ${inForce} is in force; upgrade and start all nodes, and remove ` +
    `${setting} if it is set. "kvraft status" shows the versions`
  );
}
