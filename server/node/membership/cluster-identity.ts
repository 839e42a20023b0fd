// Gives a cluster its identity: a random id by which nodes and clients tell it from another cluster at the same
// addresses. The leader of the system group commits the id, and every node then copies it into node.json, so that the
// node can show it in handshakes before it has replayed any log.

import { ignoreExpected, poll } from "../../../runtime/index.js";
import { USERS_GROUP } from "../../config/settings.js";
import { newClusterIdentity } from "../../protocol/instance.js";
import { setIdentity } from "../../system-group/system-state.js";
import type { Group } from "../group/group.js";
import type { NodeParts } from "../parts.js";

const POLL_MS = 100;
/** A cluster may lack a majority for long, so the checks slow down after the start. */
const SLOW_POLL_MS = 1000;
const FAST_POLL_FOR_MS = 10_000;

/**
 * Resolves once node.json has the identity that the system group has committed. A cluster without persistence has
 * nowhere to keep one. @throws the signal's reason
 */
export async function nameCluster(parts: NodeParts, signal: AbortSignal): Promise<void> {
  const { clock } = parts.runtime;
  const group = parts.groups.get(USERS_GROUP);
  if (group === undefined || !parts.identity.isPersistent) return;
  // A lost leadership and a full disk are temporary, and other parts of the node report them.
  const attempt = (): Promise<unknown> => step(parts, group, signal).catch(ignoreExpected);
  const isNamed = await poll(clock, { intervalMs: POLL_MS, timeoutMs: FAST_POLL_FOR_MS, signal }, attempt);
  if (isNamed === undefined) await poll(clock, { intervalMs: SLOW_POLL_MS, signal }, attempt);
}

async function step(parts: NodeParts, group: Group, signal: AbortSignal): Promise<boolean> {
  const { identity, logger, runtime, systemState } = parts;
  if (systemState.clusterIdentity === null && group.raft.getState().isLeader) {
    // A node that began its cluster alone, and the nodes of a restore, have the identity before the log does.
    const proposed = identity.clusterIdentity ?? newClusterIdentity(runtime, identity.hasFoundedCluster);
    await parts.clients.clientOf(group).submit(setIdentity(proposed), { signal });
  }
  const { clusterIdentity } = systemState;
  if (clusterIdentity === null || signal.aborted) return false;
  if (clusterIdentity !== identity.clusterIdentity) {
    await identity.recordCluster(clusterIdentity);
    logger.info({ clusterIdentity }, "the cluster has its identity");
  }
  return true;
}
