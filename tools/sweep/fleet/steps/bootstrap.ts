// Starts the clusters and stores of a fleet, as an operator would.

import type { Random } from "../../../../runtime/index.js";
import type { Fleet } from "../fleet.js";
import { nameOf, Site, Store } from "../inventory.js";
import type { ClusterPlan, StorePlan } from "../plan.js";
import { APP_PREFIX, APP_USER } from "../programs/program.js";

/** Starts the nodes of a new cluster, with ids from 1. */
export function startCluster(fleet: Fleet, store: Store, { size }: ClusterPlan, random: Random): Site {
  const { pool } = fleet;
  // `groupsMade` numbers all clusters of a store, also of one without shards.
  const site = new Site(`${store.name}${store.shardMap.groupsMade++}`, store);
  for (let id = 1; id <= size; id++) site.members.push(pool.makeService(site, id, pool.take(random)));
  for (const member of site.members) {
    member.settings = { ...member.settings, nodes: site.nodes };
    fleet.note(`start ${nameOf(member)}`);
    pool.start(member);
  }
  return site;
}

/** Waits until a new cluster has its identity, as an operator would see in `kvraft status`. */
export function awaitCluster(fleet: Fleet, site: Site): Promise<void> {
  return fleet.until("convergence", () => {
    const late = site.members.find((member) => !fleet.pool.machineOf(member).node?.status().clusterIdentity);
    return late === undefined ? null : `${nameOf(late)} does not know its cluster's identity`;
  });
}

/** Makes a cluster a shard group of its store, or tells the map its new addresses. */
export async function joinGroup(fleet: Fleet, site: Site): Promise<void> {
  const { name, addresses, store } = site;
  await fleet.command(store.home, `shards join ${name} ${addresses.join(",")}`, ({ shards }, report, signal) =>
    shards.join(name, addresses, { signal, onProgress: (progress) => report(JSON.stringify(progress)) }),
  );
  site.isGroup = true;
}

/** Starts a store's clusters, and gives it its shard groups and the programs' user. */
export async function bootstrapStore(fleet: Fleet, name: string, plan: StorePlan): Promise<Store> {
  const store = new Store(name, plan);
  const random = fleet.makeRandom();
  fleet.stores.push(store);
  store.sites = [plan.home, ...plan.groups].map((cluster) => startCluster(fleet, store, cluster, random));
  await Promise.all(store.sites.map((site) => awaitCluster(fleet, site)));
  const prefixes = [APP_PREFIX, `locks/${APP_PREFIX}`];
  const rights = { read: prefixes, write: prefixes, newSecret: true };
  store.secret = String(
    await fleet.command(store.home, `user add ${APP_USER}`, ({ users }) => users.set(APP_USER, rights)),
  );
  if (!store.isSharded) return store;
  store.features.add("sharded");
  await fleet.command(store.home, "shards init", ({ shards }) => shards.init({ count: plan.shards }));
  for (const site of store.sites.slice(plan.isHomeGroup ? 0 : 1)) await joinGroup(fleet, site);
  return store;
}
