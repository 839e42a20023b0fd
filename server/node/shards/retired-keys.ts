// One step of changing the nodes' secret in a sharded store (../users/rotation.ts). A user recognizes the nodes by a
// signing key that derives from their secret at the time when the user was added. So every cluster of the store needs
// the keys of the earlier secrets, which are called retired keys.

import { ignoreExpected } from "../../../runtime/index.js";
import { groupsOf, NotShardedError, type ShardGroup } from "../../../shards/internal.js";
import type { SigningKeys } from "../../../transport/index.js";
import type { NodeParts } from "../parts.js";
import type { Group } from "../group/group.js";
import { clientOf } from "./node-shards.js";

const CALL_TIMEOUT_MS = 2000;

/**
 * Copies the retired signing keys to each group in this node's shard maps. Returns whether all groups can do without
 * the previous secret: each has stored those keys, and has answered with the current secret, which opens them.
 */
export async function shareRetiredKeys(
  parts: Pick<NodeParts, "config" | "transportOptions" | "listed" | "clients" | "shutdown">,
  keys: SigningKeys,
): Promise<boolean> {
  const shareWith = async (group: ShardGroup): Promise<boolean> => {
    const client = clientOf(parts, group);
    try {
      const { overview, users } = await client.users.read(CALL_TIMEOUT_MS);
      if (overview === undefined) return true;
      if (users.some(({ verifier }) => verifier !== null)) {
        await client.users.addRetiredKeys(keys.sealed, CALL_TIMEOUT_MS);
      }
      return keys.isCurrent(overview.nodesKey);
    } finally {
      await client.close();
    }
  };
  const groupsIn = async (map: Group): Promise<ShardGroup[]> => {
    const controller = parts.clients.routesOf(map).controller();
    try {
      return [...groupsOf(await controller.state({ signal: parts.shutdown, timeoutMs: CALL_TIMEOUT_MS })).values()];
    } catch (error) {
      // An interrupted `shards init` leaves a map without a configuration.
      if (error instanceof NotShardedError) return [];
      throw error;
    }
  };
  const maps = [...parts.listed.values()].filter(({ holdsMap }) => holdsMap);
  const groups = (await Promise.all(maps.map(groupsIn))).flat();
  const results = await Promise.all(groups.map((group) => shareWith(group).catch(ignoreExpected)));
  return results.every((isReady) => isReady === true);
}
