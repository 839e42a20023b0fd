// Opens the port on which a node serves etcd's API. The module etcd/ implements that API, and is loaded only if
// `etcdPort` is set. This file gives it what it needs from the node: the store, the members and the credentials.
// The "front" is that module's server.

import type { Front, HostMember } from "../../../etcd/index.js";
import type { NodeKVServer } from "../../../kvraft/internal.js";
import { UnsafeBindError, type Memory } from "../../../transport/index.js";
import { addressText } from "../../config/address-text.js";
import { LOOPBACK, type ResolvedNode } from "../../config/config.js";
import { ETCD_VERSION, isWildcard, type ResolvedEtcd } from "../../config/etcd-config.js";
import { awaitName } from "../peers/await-name.js";
import { isFoundingIdentity } from "../../protocol/instance.js";
import { notReady } from "../../protocol/status.js";
import { authHostOf } from "./etcd-auth.js";
import { EtcdMembers } from "./etcd-members.js";
import type { NodeOptions } from "../options.js";
import type { EtcdPort, NodeParts } from "../parts.js";
import { nodeStatus } from "../status.js";
import { transferWithRetry } from "./transfer-leadership.js";

/** The states of a node at the first start of a new cluster. With `replaceLostData`, it begins as "replacing". */
const FOUNDING_STATES = ["founding", "replacing", "founder"];

/**
 * Loads the module etcd/. Loading blocks the event loop, so it comes before the node sets its timers. Returns a
 * function that opens the port once the groups and the listener are open, and that throws ListenError.
 * The simulator passes `openSimulatedFront`, which replaces the module.
 * @throws UnsafeBindError
 */
export async function loadEtcdPort(
  config: ResolvedNode,
  etcd: ResolvedEtcd,
  openSimulatedFront: NodeOptions["openEtcdFront"],
): Promise<(parts: NodeParts) => Promise<EtcdPort>> {
  const { secret, maxWatches, electionTimeout: electionTimeoutMs } = config;
  const hasTls = (config.etcdTls ?? config.tls) !== undefined;
  const { host, port } = etcd;
  const allowsRemoteCallers = hasTls || secret !== undefined || config.allowUnauthenticated;
  if (!allowsRemoteCallers && !LOOPBACK.test(host)) throw new UnsafeBindError(host);
  const openFront = openSimulatedFront ?? (await import("../../../etcd/index.js")).openFront;

  return async (parts) => {
    const { runtime, logger, identity } = parts;

    // 1. Describe the members, for etcd's MemberList.
    const group = parts.group(etcd.group);
    const others = new EtcdMembers(parts, group.name);
    const urlOf = ({ address }: Front): string => advertisedUrl(etcd, address.port, config.address.host, hasTls);
    const members = async (): Promise<HostMember[]> => {
      await others.refresh();
      // This node's own URL needs the bound port, so it waits for the front that step 3 opens.
      const urls = { ...others.urls, [parts.id]: urlOf(await frontOpened) };
      // Until a restarted node hears from a leader, it knows of no commit after its snapshot, so its committed list may
      // be from long ago. `complete` fills in the addresses that a list lacks.
      const { committed, latest } = group.raft.members();
      const list = parts.peers.complete(group.service.isCurrent ? committed : latest, parts.transport.advertised);
      return list.members.map(({ id, isVoter, address }) => {
        const peerUrl = address === "" ? undefined : `kvraft://${address}`;
        return { id, isVoter, peerUrl, clientUrl: urls[id] };
      });
    };

    // 2. Collect what the front needs from the node.
    const server = group.kv as NodeKVServer;
    const metrics = parts.metrics ?? parts.makeMetrics();
    const auth = authHostOf(parts);
    const options = {
      host,
      port,
      keyring: parts.credentials.etcdKeyring,
      runtime,
      logger,
      maxWatches,
      electionTimeoutMs,
      maxTxnOps: etcd.maxTxnOps,
      maxRequestBytes: etcd.maxRequestBytes,
      retentionMs: etcd.retentionMs,
      metrics: { isExposed: config.exposeMetrics, contentType: metrics.contentType, text: () => metrics.text() },
      // The host names by which callers know this port.
      names: [config.address.host, ...(etcd.url === undefined ? [] : [new URL(etcd.url).hostname])],
      server,
      client: parts.clients.pooledOf(group),
      memory: parts.transportOptions.memory as Memory,
      connectionBudget: parts.connectionBudget,
      auth,
      cluster: {
        id: parts.id,
        version: etcd.version ?? ETCD_VERSION,
        members,
        isReady: () => notReady(nodeStatus(parts)).length === 0,
        isDiskFull: () => parts.space.keeper.state === "full",
        transfer: (target: number, signal: AbortSignal, deadlineMs: number) =>
          transferWithRetry(parts, {
            group: group.name,
            target,
            options: { signal },
            leftMs: deadlineMs - parts.runtime.clock.now(),
          }),
        isCorrupt: () => {
          const { comparison, isRebuilding } = group.status();
          return identity.isDamaged || isRebuilding || comparison?.verdict === "conflict";
        },
      },
      storeName: `${config.clusterId} ${group.name}`,
      distinction: () => distinctionOf(parts),
      isJoining: () => !FOUNDING_STATES.includes(identity.state.name),
    };

    // 3. Open the front. `awaitName` retries while the host name does not resolve yet.
    const wait = { host, timeoutMs: config.resolveTimeout, clock: runtime.clock, logger };
    const frontOpened = awaitName(wait, () => openFront(options));
    const front = await frontOpened;

    // 4. The front does not serve a sharded group, and the group may become sharded at any time.
    const refuseIfSharded = (): void => {
      const shardState = group.kv?.group;
      if (shardState?.isSharded === true) front.refuseSharded();
    };
    group.onShards(refuseIfSharded);
    refuseIfSharded();

    // 5. Return the port.
    const url = urlOf(front);
    // A port with TLS and no authority takes only passwords, because it can verify no certificate.
    const isCertificateEnough = auth.isCertificateEnough && config.etcdTls?.ca !== "";
    return {
      address: front.address,
      url,
      status: () => ({
        address: addressText(front.address),
        url,
        group: group.name,
        ...(isCertificateEnough && { isCertificateEnough }),
        connections: front.connections,
        watches: front.watches,
        compactRevision: Math.max(0, server.store.view.compacted),
        evictedRevisions: server.store.evictedRevisions,
        historyLimit: historyLimitOf(etcd),
        calls: front.calls(),
        peerUrls: others.freshUrls,
      }),
      warmUp: front.warmUp,
      compactPeriodically: front.compactPeriodically,
      refreshMembers: () => others.refresh(),
      close: (timeoutMs) => front.close(timeoutMs),
    };
  };
}

/**
 * Returns what sets a cluster's id apart from that of others with its name: the id of its restore, or else the identity
 * with which it began. It is "" for a cluster that began under an earlier release, whose nodes must agree in a rolling
 * upgrade. Returns null while the identity is still to come.
 */
function distinctionOf({ identity, systemState }: NodeParts): string | null {
  if (identity.instanceId !== null) return identity.instanceId;
  // The system group has the identity before node.json does.
  const clusterIdentity = identity.clusterIdentity ?? systemState.clusterIdentity;
  if (clusterIdentity !== null) return isFoundingIdentity(clusterIdentity) ? clusterIdentity : "";
  return identity.isPersistent ? null : "";
}

/** Names the setting that limits the history, or returns null if the history is kept until a client compacts it. */
function historyLimitOf(etcd: ResolvedEtcd): "historyRetention" | "maxHistoryBytes" | null {
  if (etcd.retentionMs !== undefined) return "historyRetention";
  return etcd.keepsHistory ? null : "maxHistoryBytes";
}

/** Returns the URL to advertise for a port that was bound as `port`. `nodeHost` is the node's own advertised host. */
export function advertisedUrl(etcd: ResolvedEtcd, port: number, nodeHost: string, hasTls: boolean): string {
  const host = isWildcard(etcd.host) ? nodeHost : etcd.host;
  return etcd.url ?? `${hasTls ? "https" : "http"}://${addressText({ host, port })}`;
}
