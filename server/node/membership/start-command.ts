// Builds the command that starts a new node for this cluster. The errors of a refused change of members quote it
// (plan-change.ts).

import { shell } from "../../../runtime/index.js";
import { addressText } from "../../config/address-text.js";
import { LOOPBACK, type ResolvedCluster } from "../../config/config.js";
import { DEFAULT_DATA_DIR, DEFAULT_GROUP, nodeSettings, USERS_GROUP, type NodeAddress } from "../../config/settings.js";
import type { NodeStatus } from "../../protocol/status.js";

interface Cluster {
  /** The status of the leader. */
  readonly own: NodeStatus;
  /** The environment variables in which a node of this cluster can get its credentials. */
  readonly credentials?: readonly string[];
}

/** Returns the environment variables that give a new node the kinds of credentials that this cluster has. */
export function credentialVariablesOf({ secret, tls }: ResolvedCluster): string[] {
  return [
    ...(secret === undefined ? [] : ["KVRAFT_SECRET"]),
    ...(tls === undefined ? [] : ["KVRAFT_TLS_CA_FILE", "KVRAFT_TLS_CERT_FILE", "KVRAFT_TLS_KEY_FILE"]),
    ...(tls?.nodeName === undefined ? [] : ["KVRAFT_TLS_NODE_NAME"]),
  ];
}

/**
 * Says how to start an empty node with the settings of a cluster, and which credentials it needs. If the machine
 * `hasData`, the command names a new data directory, so that nothing has to be deleted.
 */
export function startCommandOf(node: NodeAddress, { own, credentials = [] }: Cluster, hasData = false): string {
  // The successor of the leader has the leader's id, so it needs another member to ask.
  const contacts = [{ id: own.id, address: own.advertised }, ...own.peers.filter(({ error }) => error === null)];
  const contact = contacts.find(({ id }) => id !== node.id) ?? { id: node.id + 1, address: own.advertised };
  const nodes = `${node.id}=${addressText(node)},${contact.id}=${contact.address}`;
  const listed = Object.entries(own.groups).filter(([name]) => name !== USERS_GROUP);
  if (listed.some(([, { kind }]) => kind === "custom")) {
    const options = `join: true, myid: ${node.id} and nodes: "${nodes}"`;
    return `run your program, which has the cluster's state machines, with ${options}`;
  }
  const groups = listed.map(([name]) => name).join(",");
  const directory = `${DEFAULT_DATA_DIR}-${own.clusterIdentity ?? "new"}-${own.desired?.generation ?? 0}`;
  const flags = [
    ...(own.clusterId === nodeSettings.clusterId.defaultValue ? [] : ["--cluster-id", own.clusterId]),
    ...(own.engine === nodeSettings.engine.defaultValue ? [] : ["--engine", own.engine]),
    ...(groups === DEFAULT_GROUP ? [] : ["--groups", groups]),
    ...(credentials.length > 0 || LOOPBACK.test(node.host) ? [] : ["--allow-unauthenticated"]),
    ...(hasData ? ["--data-dir", directory] : []),
  ];
  const environment = credentials.length === 0 ? "" : `with ${credentials.join(", ")} set for this cluster, run `;
  return environment + shell`kvraft serve --join --myid ${node.id} --nodes ${nodes} ${flags}`;
}
