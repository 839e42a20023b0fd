// Creates the clients of a sharded store. Each is an ordinary Clerk whose calls go through a `Router` (router.ts),
// which looks up their group in the shard map. A key's folder decides its shard.

import type { CallRouter } from "../../service/internal.js";
import { KV_SERVICE, makeCore, type Clerk } from "../../kvraft/internal.js";
import { ShardMap } from "../map.js";
import { checkShardOptions, type GroupEnds, type ShardOptions } from "../options.js";
import { MAP_EPOCH } from "../protocol.js";
import type { MapView } from "./directory.js";
import { Router, type RouterOptions } from "./router.js";

type ClerkSettings = Pick<ShardOptions, "runtime" | "maxBytes" | "onWaiting">;

/** Creates the router for the clerks of a sharded store. `onClose` is called when they close it. */
export function makeRouter(
  { map: clerk, ...options }: ShardOptions & Pick<RouterOptions, "onRestored">,
  onClose?: () => Promise<void>,
): CallRouter {
  const map = new ShardMap(clerk);
  return new Router({ ...options, read: (signal) => map.tryRead({ signal }), ...(onClose && { onClose }) });
}

function routedClerk({ runtime, maxBytes }: ClerkSettings, router: () => CallRouter): Clerk {
  return makeCore({ name: KV_SERVICE, servers: [], runtime, ...(maxBytes && { maxBytes }), makeRouter: router }).clerk;
}

/**
 * Creates a client of a sharded store. Within one folder it works like any other clerk, also while shards move. A call
 * that would span folders rejects with `CrossFolderError`, except `scan`.
 * @throws InvalidArgumentError
 * @example
 * const clerk = makeShardClerk({ map, endsOf: ({ servers }) => servers.map(endTo), runtime });
 * await clerk.put("acme/orders/7", "paid");
 */
export function makeShardClerk(options: ShardOptions): Clerk {
  checkShardOptions("makeShardClerk", options);
  return routedClerk(options, () => makeRouter(options));
}

/**
 * Creates a client of the shard map that a group keeps after `createMap`. Its calls reject with `NotShardedError`
 * before that.
 */
export function makeMapClerk(servers: GroupEnds, options: ClerkSettings): Clerk {
  const owner = { name: "map", servers: [] };
  const view: MapView = {
    config: { number: 0, shards: [owner.name], groups: [owner] },
    placements: [{ shard: 0, owner, epoch: MAP_EPOCH, to: null, problem: null }],
  };
  const read = (): Promise<MapView> => Promise.resolve(view);
  return routedClerk(options, () => new Router({ ...options, endsOf: () => servers, read, isMap: true }));
}
