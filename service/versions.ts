// Rolling upgrades: the cluster version and the state machine version (`rules`).
//
// Replicas of different releases apply the same log during a rolling upgrade. So a change to entries, snapshots or
// `apply` never takes effect with a release, but with a version entry in the log. The leader polls all members, and
// proposes that entry once each of them supports the version. A new cluster has nothing to stay compatible with, and
// does not wait for absent servers. server/upgrader.ts runs the polls.
//
// A server serves only from `MIN_SERVING_VERSION` on, the *floor*. Below it, it replays, follows, votes and takes
// snapshots (server/floor.ts). A leader raises an older log to the floor as soon as a majority answers, because a
// dead member could otherwise keep the cluster from ever serving.
//
// A node may run several consensus groups, each with its own log. The first group to raise the cluster version
// "chooses" it, by a poll. The other groups "adopt" that version, without needing a reply from every member.

import { integer, Internal, InvalidArgumentError, type Check, type Runtime } from "../runtime/index.js";
import type { MemberList } from "../consensus/index.js";

/** The cluster version of a log that has no version entry. */
export const FIRST_CLUSTER_VERSION = 1;
/** The lowest cluster version at which a server serves. */
export const MIN_SERVING_VERSION = 6;
/** The newest cluster version that this release supports. old/rules.ts has what earlier ones did differently. */
export const CLUSTER_VERSION: number = 6;
/** Stands for the next release's cluster version in simulations of an upgrade. It changes nothing but the number. */
export const TEST_CLUSTER_VERSION = CLUSTER_VERSION + 1;
/** The first state machine version with client sessions. Version 0 stands for logs of data format 1. */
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
  /** Like `reachedVersion`, but 1 unless every group at that version includes all of `members`. */
  readonly versionReachedWith?: (members: MemberList) => number;
  /**
   * Whether another group has a member that is not in `polled`. Such a member might run an older release, and
   * the poll would not have shown that.
   */
  readonly hasUnpolledMembers?: (polled: MemberList) => Promise<boolean>;
}

/**
 * The reply to a version poll: the highest versions that the server supports, its `ClusterView.isNew`, and the state
 * machine version that is in force there.
 */
export type VersionReport = readonly [maxRules: number, maxCluster: number, isNew: boolean, rulesInForce: number];

/** Returns the newest cluster version that a server with this runtime supports. */
export function newestClusterVersion(runtime: Runtime): number {
  return runtime[Internal.newestClusterVersion] ?? CLUSTER_VERSION;
}

const positiveInteger = integer(/* min */ 1);

/** Checks `maxClusterVersion`. Ignoring a hold below the floor would silently end the rollback that it is to allow. */
export const versionHold: Check<number> = Object.assign((value: unknown, field: string): number => {
  const version = positiveInteger(value, field);
  if (version >= MIN_SERVING_VERSION) return version;
  throw new InvalidArgumentError(
    `${field} is ${version}, but this release serves only from cluster version ${MIN_SERVING_VERSION} on; ` +
      "remove the setting, which ends a rollback to releases before 0.11.0, or stay with 0.13.0",
    field,
  );
}, positiveInteger);

/** Returns the message of a VersionError. */
export function versionTooLow(needed: number, inForce: number): string {
  return (
    `this call needs state machine version ${needed}, but version ${inForce} is in force; upgrade and start all ` +
    'nodes, and remove maxRules if it is set. "kvraft status" shows the versions'
  );
}
