// Builds a node's `NodeStatus` from its parts. `node.status()`, the admin RPC `Status`, the health probes and the
// metrics all use it.

import { newestClusterVersion } from "../../service/internal.js";
import { addressText } from "../config/address-text.js";
import { RELEASE } from "../config/release.js";
import { USERS_GROUP } from "../config/settings.js";
import type { Group } from "./group/group.js";
import { takesPart } from "./joining/member-state.js";
import { loopbackWarning } from "./peers/loopback-name.js";
import { hasItsPlace } from "../protocol/standing.js";
import type { GroupStatus, MemberStateName, NodeStatus, Sample } from "../protocol/status.js";
import { keptFilesStatus } from "./space/kept-files.js";
import type { NodeParts } from "./parts.js";

/**
 * Returns the name of the node's membership state (joining/member-state.ts). A node that was added to a running cluster
 * is "catching-up" until every group has given it its intended role, and then a "member".
 */
function memberStateOf({ id, identity, groups, membership }: NodeParts): MemberStateName {
  const { name } = identity.state;
  if (name !== "added") return name;

  // In Raft, a promotion takes effect once it is in the log, but in Paxos only once it is committed. `raft` may be
  // either engine, so the latest member list counts only if the engine already treats this node as a voter.
  const lists = Array.from(groups.values(), ({ raft }) => {
    const { latest, committed } = raft.members();
    const isVoter = raft.status().members.includes(id);
    return isVoter ? latest : committed;
  });
  const hasIntendedRole = hasItsPlace({ id, incarnation: identity.incarnation }, lists, membership.desired());
  return hasIntendedRole ? "member" : "catching-up";
}

export function nodeStatus(parts: NodeParts): NodeStatus {
  const newest = newestClusterVersion(parts.runtime);
  const { clusterId, enableDataPersistence, maxClusterVersion = newest } = parts.config;
  const transport = parts.transport;
  const peers = parts.peers.status();
  const connections = transport.connections();
  const { used, limits } = parts.connectionBudget;
  const queued = [...peers, ...connections].reduce((sum, { queuedBytes }) => sum + queuedBytes, 0);
  const statusOf = (group: Group): GroupStatus => ({
    ...group.status(),
    isChangingMembers: parts.membership.isChanging(group),
  });
  const clusterVersion = Math.min(...Array.from(parts.listed.values(), ({ service }) => service.versions.cluster));

  // `USERS_GROUP` is the system group, which holds the users and the desired members. `listed` has the groups that a
  // program sees, and lacks the system group if there is no authentication. The status then reports that group
  // separately.
  const hiddenSystem = parts.listed.has(USERS_GROUP) ? undefined : parts.groups.get(USERS_GROUP);

  const memberState = memberStateOf(parts);
  // A new member's promotion may wait until a shard map lists its address.
  const changeWaitsFor = parts.membership.announcements.obstacle();
  const keptFiles = keptFilesStatus(parts.space.keeper.keptFiles);
  const loopback = loopbackWarning(parts);
  const expiryWarnings = parts.credentials.expiryWarnings();
  const { split } = parts.peers;
  const { awaitedFounders } = parts.identity;
  const previousSecret = parts.rotation.status();
  return {
    id: parts.id,
    clusterId,
    clusterIdentity: parts.identity.clusterIdentity,
    release: RELEASE,
    clusterVersion,
    maxClusterVersion: Math.min(maxClusterVersion, newest),

    // The ports.
    address: addressText(transport.address),
    advertised: addressText(transport.advertised),
    ...(loopback && { loopbackWarning: loopback }),
    http: parts.http === undefined ? null : addressText(parts.http.address),
    // A node with `etcdPort` reports either that port's status, or that the port is not open yet.
    ...(parts.config.etcd && (parts.etcd ? { etcd: parts.etcd.status() } : { isOpeningEtcd: true })),

    // Warnings about credentials. The default user is "open" if it may use every key although other users exist.
    ...(expiryWarnings.length > 0 && { expiryWarnings }),
    ...(previousSecret && { previousSecret }),
    ...(parts.users?.isDefaultOpen === true && { isDefaultOpen: true }),

    // The process and its disk.
    pid: parts.runtime.pid ?? 0,
    uptimeMs: Math.round(parts.runtime.clock.now() - parts.startedAt),
    persistent: enableDataPersistence,
    freeDiskBytes: parts.space.freeBytes ?? null,
    diskSpace: parts.space.keeper.state,
    ...(parts.space.isOutOfInodes && { isOutOfInodes: true }),
    ...(parts.files.watch.error && { filesGone: parts.files.watch.error.message }),
    ...(parts.slowness.found.length > 0 && { slow: parts.slowness.found }),
    ...(parts.config.preferredLeaders && { preferredLeaders: parts.config.preferredLeaders }),
    reserveBytes: parts.files.reserve.bytes,
    ...(keptFiles && { keptFiles }),
    isDamaged: parts.identity.isDamaged,
    damageFound: parts.identity.damageFound,

    // The node's part in the cluster.
    engine: parts.config.engine,
    memberState,
    // Whether this node would found a new cluster by itself if its disk were empty.
    foundsAlone: parts.config.nodes.length === 1 && parts.options.isManaged !== true,
    // An operator who has replaced a disk waits for this field before stopping the next node. So it stays false until
    // the node has been promoted.
    isAdmitted: takesPart(parts.identity.state) && memberState !== "catching-up",
    ...(awaitedFounders.length > 0 && { awaitedFounders }),
    isClosing: parts.isClosing,
    groups: Object.fromEntries([...parts.listed].map(([name, group]) => [name, statusOf(group)])),
    ...(hiddenSystem && { system: statusOf(hiddenSystem) }),
    desired: parts.membership.desired(),
    ...(changeWaitsFor !== undefined && { changeWaitsFor }),
    isRemoved: memberState === "removed",
    ...(split.length > 0 && { split }),

    // The connections.
    peers,
    clients: connections.filter(({ role }) => role === "client").length,
    connections: { used, limit: limits.clients, setBy: limits.setBy },
    queuedBytes: queued,
  };
}

/** Returns the status of every node, sorted by id. The peers are queried over the existing connections. */
export async function clusterStatus(parts: NodeParts): Promise<Sample[]> {
  const { host, port } = parts.config.address;
  // Port 0 lets the operating system choose a port, so only the listener knows the real address.
  const address = port === 0 ? addressText(parts.transport.address) : addressText({ host, port });
  const own: Sample = { id: parts.id, address, status: nodeStatus(parts), error: null };
  return [own, ...(await parts.peers.statuses())].sort((a, b) => a.id - b.id);
}
