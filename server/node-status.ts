import { CLUSTER_VERSION } from "../service/internal.js";
import type { Sample } from "./load.js";
import type { NodeParts } from "./node-parts.js";
import { addressText } from "./peers.js";
import { RELEASE } from "./release.js";
import type { NodeAddress } from "./settings.js";
import type { NodeStatus } from "./status.js";

export function nodeStatus(parts: NodeParts): NodeStatus {
  const { clusterId, enableDataPersistence, maxClusterVersion = CLUSTER_VERSION } = parts.config;
  const transport = parts.transport;
  const peers = parts.peers.status();
  const connections = transport.connections();
  const queued = [...peers, ...connections].reduce((sum, { queuedBytes }) => sum + queuedBytes, 0);
  return {
    id: parts.id,
    clusterId,
    release: RELEASE,
    clusterVersion: Math.min(...Array.from(parts.groups.values(), ({ service }) => service.versions.cluster)),
    maxClusterVersion: Math.min(maxClusterVersion, CLUSTER_VERSION),
    address: addressText(transport.address),
    advertised: addressText(transport.advertised),
    http: parts.http === undefined ? null : addressText(parts.http.address),
    pid: parts.runtime.pid ?? 0,
    uptimeMs: Math.round(parts.runtime.clock.now() - parts.startedAt),
    persistent: enableDataPersistence,
    engine: parts.config.engine,
    isAdmitted: parts.identity.isAdmitted,
    isClosing: parts.isClosing,
    groups: Object.fromEntries([...parts.groups].map(([group, each]) => [group, each.status()])),
    peers,
    clients: connections.filter(({ role }) => role === "client").length,
    queuedBytes: queued,
  };
}

/** Returns the status of every node, sorted by id. The peers are queried over the existing connections. */
export async function clusterStatus(parts: NodeParts): Promise<Sample[]> {
  const { host, port } = parts.config.nodes.find(({ id }) => id === parts.id) as NodeAddress;
  const address = port === 0 ? addressText(parts.transport.address) : addressText({ host, port });
  const own: Sample = { id: parts.id, address, status: nodeStatus(parts), error: null };
  return [own, ...(await parts.peers.statuses())].sort((a, b) => a.id - b.id);
}
