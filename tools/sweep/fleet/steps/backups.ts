// The steps that back a store up, and restore it for real or as a trial.
//
// A store's `guests` are its further users. `involved` lists the clusters that the step's random faults hit.
// `programs.served` waits until each simulated application has made a new write.

import { posix } from "node:path";

import { restore as restoreBackup, type RestoredCluster } from "../../../../server/internal.js";
import { SimDisk } from "../../../../sim/internal.js";
import { chance, pick } from "../../index.js";
import { nameOf, Site, textOf, type Backup, type Service, type Store } from "../inventory.js";
import type { FleetMachine } from "../machine.js";
import { checkKeys } from "../verdict.js";
import { readFiles, writeFiles } from "./files.js";
import { isHome, wholeFleet, wholeStore, type Step, type StepContext } from "./step.js";

export async function takeBackup({ fleet, involved }: StepContext, store: Store): Promise<Backup> {
  involved.push(...store.sites);
  const sites = store.sites.map(({ name, isGroup }) => ({ name, isGroup }));
  return (store.backup = await fleet.command(store.home, "backup", async (client, _, signal) => {
    const beganAtMs = fleet.clock.now();
    const bytes: Uint8Array[] = [];
    for await (const chunk of client.backup({ signal, onLoss: (warning) => fleet.note(warning) })) bytes.push(chunk);
    return { bytes, beganAtMs, sites, guests: new Map(store.guests) };
  }));
}

/** Writes the clusters of a backup to the machines that `machines` lists for each, and starts them. */
async function restoreTo(
  { fleet, random, involved }: StepContext,
  store: Store,
  backup: Backup,
  { trial, machines }: { readonly trial: boolean; readonly machines: readonly (readonly FleetMachine[])[] },
): Promise<Site[]> {
  const { clock, pool } = fleet;
  const firstId = pick(random, [1, 1, 2]);
  const sites = backup.sites.map(({ name, isGroup }, i) => {
    const site = new Site(name, store);
    site.isGroup = isGroup;
    site.members.push(...(machines[i] ?? []).map((machine, id) => pool.makeService(site, firstId + id, machine)));
    return site;
  });
  const [home, ...groups] = sites as [Site, ...Site[]];
  fleet.note(
    `restore${trial ? " --trial" : ""} of ${store.name} to ${sites.flatMap(({ members }) => members.map(nameOf)).join(", ")}`,
  );
  const runtime = { clock, random: fleet.makeRandom(), timeOfDay: fleet.timeOfDay };
  const disk = new SimDisk(runtime).mount();
  const shardGroups =
    groups.length === 0 ? undefined : Object.fromEntries(groups.map(({ name, nodes }) => [name, nodes]));
  const options = { dataDir: pool.makeDataDir(), nodes: home.nodes, shardGroups, trial, runtime, disk };
  const report = await fleet.interruptions.run("the restore", (signal) =>
    restoreBackup(backup.bytes, { ...options, signal }),
  );
  const writtenFor = (site: Site): RestoredCluster =>
    report.shardClusters?.find((cluster) => cluster.shardGroups?.some(({ name }) => name === site.name)) ?? report;
  // The restored directories hold all members' addresses, so a node's settings need only its own.
  const knowsAll = chance(random, 0.5);
  const install = async (member: Service): Promise<void> => {
    const { directory = "" } = writtenFor(member.site).nodes.find(({ id }) => id === member.address.id) ?? {};
    await writeFiles(fleet, pool.machineOf(member), await readFiles(disk, directory));
    member.settings = { dataDir: posix.dirname(directory), nodes: knowsAll ? member.site.nodes : [member.address] };
    pool.start(member);
  };
  await Promise.all(sites.flatMap(({ members }) => members.map(install)));
  involved.splice(0, involved.length, ...sites);
  return sites;
}

export const backup: Step = {
  fits: isHome,
  claims: ({ store }) => [store.shardMap, store.guests],
  run: async ({ store }, context) => void (await takeBackup(context, store)),
};

/** The number of clusters that a restore of the store may have to write. */
const clustersOf = ({ sites, backup: taken }: Store): number => Math.max(sites.length, taken?.sites.length ?? 0);

/**
 * Stops a store, and restores it on its own and on other machines. The simulated applications keep running if the store
 * keeps one of the addresses that they know. Otherwise they are restarted.
 */
export const restore: Step = {
  fits: (site, { pool }) => isHome(site) && site.store.sites.length + pool.free.length >= clustersOf(site.store),
  claims: wholeFleet,
  async run({ store }, context) {
    const { fleet, programs, random } = context;
    const { pool } = fleet;
    const taken = store.backup !== null && chance(random, 0.7) ? store.backup : await takeBackup(context, store);
    await programs.served(store);
    const known = store.home.addresses;
    // `kept` is a machine that the restored store reuses, so that clients can find it. It must be a voter's: a client
    // follows a restore only to an address that it has verified, and may not have reached a new learner yet.
    const kept = chance(random, 0.7) ? pool.machineOf(pick(random, store.home.voters)) : undefined;
    for (const member of store.sites.flatMap(({ members }) => members)) {
      pool.stop(member, chance(random, 0.5));
      pool.retire(member);
    }
    // Retired nodes of the store must be stopped too: they may be the cluster from before an earlier restore.
    for (const machine of pool.free) if (machine.service?.site.store === store) machine.stop(false);
    // The ledger records the applications' writes. Only those from before the backup must survive.
    store.ledger.restore(taken.beganAtMs);
    store.restores++;
    // A group that joined after the backup is no part of the restored store.
    const isKept = ({ name }: Site): boolean => taken.sites.some((site) => site.isGroup && site.name === name);
    store.shardMap.haveGroupsLeft ||= !store.groups.every(isKept);
    const machines = taken.sites.map((_, i) => [pool.take(random, i === 0 ? kept : undefined)]);
    for (const own of machines) {
      for (let more = pick(random, [0, 0, 1, 2, 2]); more > 0 && pool.free.length > 1; more--) {
        own.push(pool.take(random));
      }
    }
    if (kept === undefined) programs.stop(store);
    const sites = await restoreTo(context, store, taken, { trial: false, machines });
    const { former } = store.home;
    store.sites = sites;
    store.home.former.push(...former.filter((address) => !known.includes(textOf(address))));
    store.guests.clear();
    for (const [name, guest] of taken.guests) store.guests.set(name, guest);
    for (const { secret } of taken.guests.values()) store.revoked.delete(secret);
    await (kept === undefined ? programs.start(store) : programs.served(store));
  },
};

/** Restores a backup as a trial on machines of the pool, checks its keys, and leaves it running. */
export const trial: Step = {
  fits: (site, { pool }) => isHome(site) && pool.free.length >= clustersOf(site.store),
  claims: wholeStore,
  async run({ store }, context) {
    const { fleet, programs, random } = context;
    const { pool } = fleet;
    const old = chance(random, 0.5) ? store.backup : null;
    const machines = (old ?? store).sites.map(() => [pool.take(random)]);
    const taken = old ?? (await takeBackup(context, store));
    const [home] = await restoreTo(context, store, taken, { trial: true, machines });
    context.involved.push(...store.sites);
    await checkKeys(fleet, home as Site, taken.beganAtMs);
    await programs.served(store);
    pool.free.push(...machines.flat());
  },
};
