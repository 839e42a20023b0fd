// Starts this node's replica of one group, which is a replicated log with its state machine. assembly.ts calls it for
// each group. It turns the node's settings, storage and peer connections into the options of `Group`.

import { Internal } from "../../runtime/index.js";
import type { Member } from "../../consensus/index.js";
import type { ClientEnd } from "../../labrpc/internal.js";
import { resolveLimits } from "../../transport/index.js";
import { RESTING_CLUSTER_VERSION, supports, type ClusterView } from "../../service/internal.js";
import { USERS_GROUP } from "../config/settings.js";
import { stateLimitsOf } from "../config/state-limits.js";
import { engineOptionsOf } from "../group/config.js";
import { Group, type AnyStateMachine, type GroupListener } from "../group/group.js";
import { PREFERENCE_SERVICE } from "../group/leader-preference.js";
import type { AdmissionFilter } from "../identity/admission.js";
import { needsListing } from "../identity/member-state.js";
import type { System } from "../membership/system.js";
import type { NodeParts } from "../parts/node-parts.js";
import { warnOfMachine, watchedSettingsOf } from "./machine-warnings.js";

interface GroupParts extends NodeParts {
  readonly system: System;
  readonly stateMachines: Readonly<Record<string, AnyStateMachine>>;
  readonly clusterView: ClusterView;
}

/**
 * Whether a program sees this group. The system group, which holds the users and the desired members, is hidden in a
 * cluster without authentication, because earlier releases have no such group then.
 */
export function isListed({ users }: Pick<NodeParts, "users">, group: string): boolean {
  return group !== USERS_GROUP || users !== null;
}

/** Starts a group whose storage the node has opened. */
export function startGroup(node: GroupParts, group: string, admission: AdmissionFilter, hasPort: boolean): Group {
  const { config, identity, options, peers, runtime } = node;
  const { guard, audit } = node.access;
  const stateMachine = node.stateMachines[group];
  const listed = isListed(node, group);
  const endOf = (member: Member): ClientEnd =>
    admission.end(peers.endOf(member, group), member, peers.callerEndOf(member.id, group));
  // Whether this node is forbidden to begin the group with the cluster's first members (`identity.founders`).
  const isFenced = (): boolean => node.system.starts.isFenced(group);
  const announcePause = (): void => {
    for (const id of peers.ids) void peers.call(id, `${PREFERENCE_SERVICE}.Pause`, group);
  };
  const maxRaftState = options.maxRaftStates?.[group] ?? config.maxRaftState;
  const started = new Group({
    name: group,
    runtime,
    logger: node.logger,
    listener: listed ? node.events : unlistedListener(node),
    observer: listed ? node.metrics?.observerOf(group) : undefined,
    watcher: listed ? options.watch?.(group) : undefined,
    storage: node.files.storageOf(group),
    space: node.files.space,
    consensus: engineOptionsOf(config, runtime, resolveLimits(options.limits).maxFrameBytes, hasPort),
    peers: {
      ids: identity.founders,
      myid: node.id,
      ends: peers.endsOf(group),
      members: {
        endOf: listed ? endOf : (member) => fromMembersVersion(node.clusterView, endOf(member)),
        incarnation: identity.memberIncarnation,
        // Whether the node must wait until a member list names its incarnation, the id of its data directory. This can
        // be a function, because a node that replaces its lost data learns only from its peers whether it will be added
        // again.
        isJoining: needsListing(identity.state) || (() => needsListing(identity.state) || isFenced()),
      },
      admission,
      isFenced,
      announcePause,
    },
    service: {
      maxRaftState,
      maxPendingBytes: config.maxPendingBytes,
      maxSessions: config.maxSessions,
      limits: stateLimitsOf(config, runtime),
      maxClusterVersion: config.maxClusterVersion,
      clusterView: hasPort ? node.clusterView : embeddedView(node.clusterView),
    },
    integrity: {
      intervalMs: config.verifyInterval,
      ...(group === USERS_GROUP && { scrubOthers: () => node.files.scrubIdentity() }),
      copyFrom: (id, signal, store) => node.backups.copyOf(group, id, signal, store),
    },
    state:
      stateMachine === undefined
        ? { kind: "kv", guard: node.users === null ? undefined : guard, audit, settings: config }
        : { kind: "custom", stateMachine, settings: watchedSettingsOf(node, group) },
  });
  started.raft[Internal.preferredLeaders] = config.preferredLeaders ?? [];
  if (options.awaitsShards === true) started.kv?.awaitShards();
  const given = options.groupSettings?.[group]?.maxRaftState ?? options.maxRaftStates?.[group];
  // A `maxRaftState` of -1 turns snapshots off. If none was given, a small store also takes early snapshots.
  const isByDefault = (given ?? options.maxRaftState) === undefined;
  const takesSnapshots = (given ?? maxRaftState) !== -1;
  warnOfMachine(node, started, takesSnapshots);
  return node.files.adopt(started, takesSnapshots, isByDefault);
}

/** Returns the view of an embedded store, which rests at an older cluster version, and has no peers to wait for. */
function embeddedView(view: ClusterView): ClusterView {
  return {
    isNew: () => view.isNew(),
    reachedVersion: () => view.reachedVersion(),
    [Internal.restingVersion]: RESTING_CLUSTER_VERSION,
  };
}

/**
 * Drops the calls of the hidden system group until the cluster version supports changes of members. Before that, a peer
 * may run a release without the group.
 */
function fromMembersVersion(view: ClusterView, end: ClientEnd): ClientEnd {
  const isAwake = (): boolean => supports(view.reachedVersion(), "memberChanges");
  return { ...end, call: (method, args, hint) => (isAwake() ? end.call(method, args, hint) : Promise.resolve(null)) };
}

/**
 * Returns the listener of the hidden system group. A program gets only the event of that group's failure, and only if
 * no listed group has failed with the same error.
 */
function unlistedListener({ events, listed }: GroupParts): GroupListener {
  return {
    onElection: () => {},
    onLeader: () => {},
    onSnapshot: () => {},
    onFailure: (group, error) => {
      if (![...listed.values()].some(({ failure }) => failure === error)) events.onFailure(group, error);
    },
  };
}
