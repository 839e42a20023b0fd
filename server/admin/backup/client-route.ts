// Lets a `KvClient` take an online backup. It adapts the client's connections to the interfaces through which online.ts
// calls the nodes: `BackupRoute` for one cluster, and `ShardRoutes` for the other clusters of a sharded store.

import type { Clock, Runtime } from "../../../runtime/index.js";
import type { ShardController, ShardGroup } from "../../../shards/internal.js";
import type { Discovery } from "../../client/discovery.js";
import type { Router } from "../../client/router.js";
import { NODE_GROUP } from "../../config/settings.js";
import type { BackupRoute, ShardRoutes } from "./online.js";
import type { Closable } from "./sharded.js";

/** Returns a remote client's way to the nodes: direct, or through a node that forwards. */
export function clientRoute(
  runtime: Runtime,
  discovery: Discovery,
  router: Router,
  fatalError: () => Error | null,
): BackupRoute {
  return {
    runtime,
    fatalError,
    ids: () => discovery.members.map(({ id }) => id),
    call: async <R>(id: number, method: string, args: unknown) => {
      const reply = await router.call<R & { readonly leader?: number | null }>(id, `${NODE_GROUP}/${method}`, args);
      const leader = reply?.leader ?? id;
      if (reply === null || !discovery.members.some((member) => member.id === leader)) discovery.refresh();
      return reply;
    },
  };
}

/** The members of `KvClient.shards` that a backup uses. */
interface Shards<Client> {
  controller(): ShardController;
  connectTo(group: ShardGroup, clock?: Clock): Client;
}

/** Returns the ways from a client of `group` to the other clusters of a sharded store. */
export function shardRoutes<Client extends Closable & { readonly shards: Shards<Client> }>(
  shards: Shards<Client>,
  group: string,
  discovery: Discovery,
  routeOf: (client: Client) => BackupRoute,
): ShardRoutes {
  return {
    group,
    onChange: (listener) => discovery.onChange(listener),
    openMap: (name, clock) => {
      const client = shards.connectTo({ name, servers: discovery.addresses, group: name }, clock);
      return { controller: client.shards.controller(), close: () => client.close() };
    },
    openCluster: (member) => {
      const client = shards.connectTo(member);
      return { route: routeOf(client), close: () => client.close() };
    },
  };
}
