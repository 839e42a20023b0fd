// The steps that change a sharded store.

import type { ShardChangeOptions } from "../../../../server/internal.js";
import { chance, pick } from "../../index.js";
import type { Site } from "../inventory.js";
import { awaitCluster, joinGroup as join, startCluster } from "./bootstrap.js";
import { isHome, type Step } from "./step.js";

const MAX_CLUSTERS = 4;

const reporting = (report: (progress: string) => void, signal: AbortSignal): ShardChangeOptions => ({
  signal,
  onProgress: (progress) => report(JSON.stringify(progress)),
});

/** Returns the object that stands for the store's shard map. A step `claims` (locks) it to keep other steps out. */
const mapOf = ({ store }: Site): object[] => [store.shardMap];

/** Adds a shard group: a new cluster, or the home cluster if that is no group yet. */
export const joinGroup: Step = {
  fits: (site, { pool }) =>
    isHome(site) && site.store.isSharded && site.store.sites.length < MAX_CLUSTERS && pool.free.length > 0,
  claims: (site) => (site.isGroup ? mapOf(site) : [site, ...mapOf(site)]),
  async run(home, { fleet, random, involved }) {
    const { store } = home;
    if (!home.isGroup && chance(random, 0.3)) return join(fleet, home);
    const size = Math.min(pick(random, [1, 1, 2, 3]), fleet.pool.free.length);
    const site = startCluster(fleet, store, { size }, random);
    // `involved` lists the clusters that the step's faults may hit.
    involved.push(site);
    await awaitCluster(fleet, site);
    await join(fleet, site);
    store.sites.push(site);
  },
};

/**
 * Lets a group leave. Unless it holds the map, its machines return to the pool of free machines at once, switched off
 * or running.
 */
export const leaveGroup: Step = {
  fits: (site) => site.isGroup && site.store.groups.length > 1,
  claims: (site) => [site, ...mapOf(site)],
  async run(site, { fleet, random, involved }) {
    const { store, name } = site;
    involved.push(...store.sites);
    store.shardMap.haveGroupsLeft = true;
    await fleet.command(store.home, `shards leave ${name}`, ({ shards }, report, signal) =>
      shards.leave(name, reporting(report, signal)),
    );
    site.isGroup = false;
    if (isHome(site)) return;
    store.sites.splice(store.sites.indexOf(site), 1);
    // Another step may still be reading the users of this cluster.
    await fleet.until("commandsFinish", () => (site.commands === 0 ? null : `a command still runs on ${name}`));
    const switchesOff = chance(random, 0.5);
    for (const member of [...site.members]) {
      if (switchesOff) fleet.pool.stop(member, true);
      fleet.pool.retire(member);
    }
  },
};

export const moveShard: Step = {
  fits: (site) => site.isGroup && site.store.groups.length > 1,
  claims: mapOf,
  async run({ store, name }, { fleet, random, involved }) {
    const shard = random.int(0, store.plan.shards - 1);
    involved.push(...store.sites);
    await fleet.command(store.home, `shards move ${shard} ${name}`, ({ shards }, report, signal) =>
      shards.move(shard, name, reporting(report, signal)),
    );
  },
};
