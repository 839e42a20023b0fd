// Connects a node's parts to its duties in a sharded store: moving shards between clusters (node-mover.ts), and
// checking a cluster that is to join the store (join-check.ts).

import type { ShardGroup } from "../../../shards/internal.js";
import type { NodeParts } from "../parts.js";
import type { LinkOptions } from "../../client/link.js";
import { optionsForGroup } from "../../client/options.js";
import { USERS_GROUP } from "../../config/settings.js";
import { KvClient } from "../../connect.js";
import type { UserTable } from "../../system-group/users.js";
import { admitGroup } from "./join-check.js";
import { NodeMover } from "./node-mover.js";
import type { Admission, AdmitRequest } from "../../protocol/shards.js";
import type { StoreRoutes } from "../../client/store-routes.js";

type LinkParts = Pick<NodeParts, "config" | "transportOptions">;

/**
 * Returns the settings with which a node calls other clusters. The node secret or a node's certificate makes it an
 * operator there.
 */
export function linkOptionsOf({ config: { clusterId }, transportOptions }: LinkParts): LinkOptions {
  return { ...transportOptions, clusterId, useReserve: true };
}

/** Returns a client of a shard group, with the node's credentials. The caller must close it. */
export function clientOf(parts: LinkParts, group: ShardGroup): KvClient {
  const link = linkOptionsOf(parts);
  return new KvClient(optionsForGroup(link, group), link.keyring, group.clusterIdentity);
}

/** Lets each key/value group run a mover whenever it holds a shard map and this node leads it. */
export function startMovers(
  parts: LinkParts & Pick<NodeParts, "runtime" | "logger" | "shutdown" | "groups" | "listed" | "clients" | "users">,
  users: () => Promise<UserTable>,
): void {
  const { runtime, logger, shutdown: signal } = parts;
  const connectTo = (group: ShardGroup): KvClient => clientOf(parts, group);
  const retiredKeys = (): readonly Uint8Array[] => parts.users?.retiredKeys ?? [];
  const usersLog = () => parts.groups.get(USERS_GROUP)?.raft.status();
  const accounts = parts.users === null ? null : { connectTo, users, usersLog, retiredKeys };
  for (const group of parts.listed.values()) {
    if (group.kv === null) continue;
    const routes = (): StoreRoutes => parts.clients.routesOf(group);
    new NodeMover({ group, routes, accounts, clock: runtime.clock, logger, signal }).start();
  }
}

export function admitOnNode(
  parts: LinkParts & Pick<NodeParts, "runtime" | "shutdown" | "group" | "clients" | "users">,
  [mapGroup, group, dryRun]: AdmitRequest,
  users: () => Promise<UserTable>,
): Promise<Admission> {
  const context = {
    routes: parts.clients.routesOf(parts.group(mapGroup)),
    clock: parts.runtime.clock,
    connectTo: (other: ShardGroup) => clientOf(parts, other),
    users: parts.users === null ? null : users,
    retiredKeys: parts.users?.retiredKeys ?? [],
    signal: parts.shutdown,
  };
  return admitGroup(context, group, dryRun);
}
