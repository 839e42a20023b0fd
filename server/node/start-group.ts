// Starts this node's replica of one group, which is a replicated log with its state machine. assembly.ts calls it for
// each group. It turns the node's settings, storage and peer connections into the options of `Group`.
//
// The founders are the cluster's first members. An incarnation is the random id of a node's data directory. An "end" is
// the RPC endpoint of a peer.

import { Internal } from "../../runtime/index.js";
import type { Member } from "../../consensus/index.js";
import type { ClientEnd } from "../../labrpc/internal.js";
import { resolveLimits } from "../../transport/index.js";
import type { ClusterView } from "../../service/internal.js";
import { USERS_GROUP } from "../config/settings.js";
import { stateLimitsOf } from "../config/state-limits.js";
import { engineOptionsOf } from "./group/config.js";
import { Group, type AnyStateMachine, type GroupListener } from "./group/group.js";
import { PREFERENCE_SERVICE } from "./group/leader-preference.js";
import type { GroupOptions } from "./group/options.js";
import type { AdmissionFilter } from "./joining/admission-filter.js";
import { needsListing } from "./joining/member-state.js";
import { scrubIdentity } from "./files/repair.js";
import type { Membership } from "./membership/membership.js";
import type { NodeParts } from "./parts.js";
import { describeFounding } from "../protocol/founding.js";

/** This value of `maxRaftState` turns snapshots off. */
const NO_SNAPSHOTS = -1;

interface GroupParts extends NodeParts {
  readonly membership: Membership;
  readonly stateMachines: Readonly<Record<string, AnyStateMachine>>;
  readonly clusterView: ClusterView;
}

/**
 * Whether a program sees this group. The system group, which holds the users and the desired members, is hidden in a
 * cluster without authentication.
 */
export function isListed({ users }: Pick<NodeParts, "users">, group: string): boolean {
  return group !== USERS_GROUP || users !== null;
}

/** Starts a group whose storage the node has opened. */
export function startGroup(node: GroupParts, group: string, admission: AdmissionFilter, hasPort: boolean): Group {
  const { config, options, runtime } = node;
  const isVisible = isListed(node, group);

  const started = new Group({
    name: group,
    runtime,
    logger: node.logger,
    // Three parties follow a group: the node's events, its metrics, and the hooks of the option `watch`.
    listener: isVisible ? node.events : unlistedListener(node),
    observer: isVisible ? node.metrics?.observerOf(group) : undefined,
    watcher: isVisible ? options.watch?.(group) : undefined,
    storage: node.files.storageOf(group),
    space: node.space.gate,
    consensus: engineOptionsOf(config, runtime, resolveLimits(options.limits).maxFrameBytes, hasPort),
    peers: peerOptionsOf(node, group, admission),
    service: {
      // For a custom state machine, a value in `groupSettings` overrides this one.
      maxRaftState: config.maxRaftState,
      maxPendingBytes: config.maxPendingBytes,
      maxSessions: config.maxSessions,
      limits: stateLimitsOf(config, runtime),
      maxClusterVersion: config.maxClusterVersion,
      clusterView: node.clusterView,
    },
    integrity: {
      intervalMs: config.verifyInterval,
      // The identity file, node.json, belongs to no group. So the system group checks it when an operator verifies.
      ...(group === USERS_GROUP && { scrubOthers: () => scrubIdentity(node) }),
      copyFrom: (id, signal, store) => node.backups.copyOf(group, id, signal, store),
    },
    state: stateOptionsOf(node, group),
  });
  started.raft[Internal.preferredLeaders] = config.preferredLeaders ?? [];
  // A cluster that is about to be sharded holds back writes and watches until then.
  if (options.awaitsShards === true) started.kv?.awaitShards();

  // A small store also takes snapshots before its log reaches the default size.
  const takesEarlySnapshots = hasDefaultMaxRaftState(options, group);
  return node.space.adopt(started, takesSnapshots(node, group), takesEarlySnapshots);
}

export function takesSnapshots({ options, config }: Pick<NodeParts, "options" | "config">, group: string): boolean {
  const ofGroup = options.groupSettings?.[group]?.maxRaftState;
  return (ofGroup ?? config.maxRaftState) !== NO_SNAPSHOTS;
}

function hasDefaultMaxRaftState(options: GroupParts["options"], group: string): boolean {
  const ofGroup = options.groupSettings?.[group]?.maxRaftState;
  return (ofGroup ?? options.maxRaftState) === undefined;
}

/** Returns how the group's replica reaches its peers, and when it may take part. */
function peerOptionsOf(node: GroupParts, group: string, admission: AdmissionFilter): GroupOptions["peers"] {
  const { identity, peers } = node;

  const endOf = (member: Member): ClientEnd => {
    const atListedAddress = peers.endOf(member, group);
    // Only a Paxos replica that catches up uses the address that the peer itself has announced.
    const atAnnouncedAddress = peers.callerEndOf(member.id, group);
    // The filter adds the incarnations to each message.
    return admission.end(atListedAddress, member, atAnnouncedAddress);
  };

  // A group that is added after the members have changed must not begin with the founders, or two disjoint majorities
  // could each start a log. The node is then "fenced" from doing so (membership/group-starts.ts).
  const isFenced = (): boolean => node.membership.starts.isFenced(group);

  // A joining node does not campaign until a leader has added its incarnation to the members. A node may learn only
  // later that it is joining, as when it replaces its lost data. So the engine asks again before each campaign.
  const isJoiningFromStart = needsListing(identity.state);
  const isJoiningNow = (): boolean => needsListing(identity.state) || isFenced();

  // A leader that steps down for an operator or over its disk pauses `preferredLeaders` on all nodes, so that the next
  // leader does not hand the group straight back.
  const announcePause = (): void => {
    for (const id of peers.ids) void peers.call(id, `${PREFERENCE_SERVICE}.Pause`, group);
  };

  return {
    ids: identity.founders,
    myid: node.id,
    ends: peers.endsOf(group),
    members: {
      endOf,
      incarnation: identity.memberIncarnation,
      isJoining: isJoiningFromStart ? true : isJoiningNow,
    },
    admission,
    isFenced,
    whyNotBegun: () => (identity.awaitedFounders.length > 0 ? describeFounding(identity.awaitedFounders) : undefined),
    announcePause,
  };
}

/** Describes the group's state machine: the key/value store, or a custom one. */
function stateOptionsOf(node: GroupParts, group: string): GroupOptions["state"] {
  const stateMachine = node.stateMachines[group];
  if (stateMachine !== undefined) {
    return { kind: "custom", stateMachine, settings: node.options.groupSettings?.[group] ?? {} };
  }

  const { guard, audit } = node.access;
  return { kind: "kv", guard: node.users === null ? undefined : guard, audit, settings: node.config };
}

/**
 * Returns the listener of the hidden system group. A program gets only the event of that group's failure, and only if
 * no listed group has failed with the same error.
 */
function unlistedListener({ events, listed: listedGroups }: GroupParts): GroupListener {
  return {
    onElection: () => {},
    onLeader: () => {},
    onSnapshot: () => {},
    onFailure: (group, error) => {
      if (![...listedGroups.values()].some(({ failure }) => failure === error)) events.onFailure(group, error);
    },
  };
}
