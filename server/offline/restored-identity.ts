// Writes the node.json (../node/identity/identity.ts) of a data directory that is restored from a backup. The restore
// chooses the incarnation of every node's directory, so the nodes know each other from the start.

import type { Disk } from "../../runtime/index.js";
import { MIN_SERVING_VERSION } from "../../service/internal.js";
import type { ClosedEnd } from "../../storage/index.js";
import type { KnownPeer } from "../protocol/admin.js";
import { makeDirectory, write } from "../node/identity/identity-file.js";

/** One node of a cluster that a restore creates. */
export interface RestoredNode {
  readonly clusterId: string;
  /** The same for all nodes, and new for each restore. Make it with `randomIncarnation`. */
  readonly instanceId: string;
  readonly clusterIdentity?: string;
  /** The address of each node, by id. */
  readonly addresses?: Readonly<Record<string, string>>;
  readonly hasRestrictedUsers?: true;
  readonly engine: string;
  readonly myid: number;
  /** All nodes, this one included. */
  readonly members: readonly { readonly id: number; readonly incarnation: string }[];
  /** Where the log of each group ends. A start checks that, because the directory is often copied to its machine. */
  readonly ends: Readonly<Record<string, ClosedEnd>>;
}

/**
 * Writes the node.json of a restored node, which may vote and knows its peers. Call it after the groups' logs are
 * written to `directory`: it records them, and a directory with logs but without the file does not start.
 * @throws DiskFullError, DiskFailedError
 */
export async function writeRestoredIdentity(directory: string, node: RestoredNode, disk: Disk): Promise<void> {
  const { engine, myid, members, ...cluster } = node;
  const peers: Record<string, KnownPeer> = {};
  for (const { id, incarnation } of members) peers[id] = { incarnation, metFresh: false };
  const { incarnation } = peers[myid] as KnownPeer;
  delete peers[myid];
  const nodes = members.map(({ id }) => id).sort((a, b) => a - b);
  await makeDirectory(directory, disk);
  const groups = Object.fromEntries(Object.entries(node.ends).map(([group, { segment }]) => [group, segment]));
  const own = { myid, nodes, engine, incarnation, admitted: true, peers, groups, clusterVersion: MIN_SERVING_VERSION };
  await write(directory, { format: 2, ...cluster, ...own }, disk);
}
