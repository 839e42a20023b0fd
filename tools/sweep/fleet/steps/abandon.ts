// The step in which a shard group is lost for good, and the operator gives it up with `shards leave --abandon`.

import { KvraftError, type Random } from "../../../../runtime/index.js";
import type { KvClient, ShardLeaveOptions } from "../../../../server/internal.js";
import { shardOf } from "../../../../shards/internal.js";
import { chance, pick } from "../../index.js";
import { codeOf, type Fleet } from "../fleet.js";
import { directoryOf, nameOf, type Site } from "../inventory.js";
import { checkKeys } from "../verdict.js";
import { takeBackup } from "./backups.js";
import { isHome, wholeStore, type Step } from "./step.js";

/** A move of these small shards takes up to about this long. */
const MOVE_MS = 120;
/** A client that waits for a silent group reads the map at least once in this time. */
const MAP_READ_MS = 6000;

/**
 * Destroys a group, often in the middle of a move, and abandons it. The command may be interrupted, and the group may
 * return.
 */
export const abandonGroup: Step = {
  fits: (site) => site.isGroup && !isHome(site) && site.store.groups.length > 1,
  claims: wholeStore,
  async run(site, context) {
    const { fleet, programs, random, involved } = context;
    const { store, name } = site;
    const { clock, pool } = fleet;
    // The lost shards come back from an earlier backup, from a new one, or empty.
    const old = chance(random, 0.5) ? store.backup : null;
    const backup = chance(random, 0.5) ? (old ?? (await takeBackup(context, store))) : null;
    // The step's random faults hit only the surviving clusters.
    involved.splice(0, involved.length, ...store.sites.filter((other) => other !== site));
    await programs.served(store);
    if (chance(random, 0.7)) await beginMove(fleet, site, random);

    const isWiped = chance(random, 0.6);
    fleet.note(`group ${name} is ${isWiped ? "destroyed" : "switched off"}`);
    store.shardMap.haveGroupsLeft = true;
    const members = [...site.members];
    for (const member of members) pool.stop(member, true);
    const doomed = await doomedShards(fleet, site);
    for (const shard of doomed) store.lostUntilMs.set(shard, Infinity);
    // The ledger records the applications' writes. In these shards, only writes from before the backup must survive.
    store.ledger.restore(backup?.beganAtMs ?? -Infinity, (key) => doomed.includes(shardOf(key, store.plan.shards)));
    const options = { abandon: true, ...(backup && { from: backup.bytes }) };
    await abandon(fleet, site, options, random);
    for (const shard of doomed) store.lostUntilMs.set(shard, clock.now());
    site.isGroup = false;
    store.sites.splice(store.sites.indexOf(site), 1);
    await programs.served(store);
    await checkKeys(fleet, store.home, clock.now());
    if (chance(random, 0.3)) await takeBackup(context, store);

    if (!isWiped) await bringBack(fleet, site);
    for (const member of members) {
      const machine = pool.machineOf(member);
      pool.retire(member);
      if (!isWiped) continue;
      machine.disk.lose(directoryOf(member));
      machine.retired.splice(machine.retired.indexOf(member), 1);
    }
  },
};

/** Begins a move from or to the group, and returns at some moment of it. */
async function beginMove(fleet: Fleet, site: Site, random: Random): Promise<void> {
  const { store } = site;
  const others = store.groups.filter((other) => other !== site);
  const { name } = chance(random, 0.5) ? site : pick(random, others);
  const shard = random.int(0, store.plan.shards - 1);
  await fleet.command(store.home, `shards move ${shard} ${name} --no-wait`, ({ shards }) =>
    shards.move(shard, name, { wait: false }),
  );
  await fleet.clock.sleep(random.int(0, MOVE_MS));
}

/**
 * Returns the shards that may lose writes: those that the group owns, and those on their way to it whose move can
 * finish without the group's help.
 */
async function doomedShards(fleet: Fleet, { store, name }: Site): Promise<number[]> {
  const { placements } = await fleet.command(store.home, "shards", ({ shards }) => shards.controller().state());
  // A move that copies while the owner serves has a `phase`, and cannot be cancelled once that is "published".
  return placements.flatMap(({ shard, owner, to, phase }) =>
    owner?.name === name || (to?.name === name && (phase === undefined || phase === "published")) ? shard : [],
  );
}

/** Runs the command until it succeeds. When the operator repeats it, the backup is sometimes forgotten at first. */
async function abandon(fleet: Fleet, site: Site, options: ShardLeaveOptions, random: Random): Promise<void> {
  const { store, name } = site;
  const run = async (client: KvClient, report: (progress: string) => void, signal: AbortSignal): Promise<void> => {
    try {
      if (options.from !== undefined && chance(random, 0.7)) await forgetBackup(fleet, client, name);
      await client.shards.leave(name, {
        ...options,
        signal,
        onProgress: (progress) => report(JSON.stringify(progress)),
      });
    } catch (error) {
      // A fault can keep the command from reaching the other groups. UNAVAILABLE makes the operator repeat it.
      throw codeOf(error) === "MOVE_BLOCKED" ? new KvraftError("UNAVAILABLE", (error as Error).message) : error;
    }
  };
  await fleet.command(store.home, `shards leave ${name} --abandon${options.from ? " --from BACKUP" : ""}`, run);
}

/** Repeats an abandon that has begun, but without its backup. No shard may begin empty because of that. */
async function forgetBackup(fleet: Fleet, { shards }: KvClient, name: string): Promise<void> {
  const { config } = await shards.controller().state();
  if (config.groups.some((group) => group.name === name)) return;
  fleet.note("the operator forgets the backup");
  try {
    const { abandoned } = await shards.leave(name, { abandon: true });
    if (abandoned?.lost.length) fleet.fail("commandsWork", `the abandon of ${name} has forgotten its backup`);
  } catch (error) {
    if (codeOf(error) !== "INVALID_ARGUMENT") throw error;
  }
}

/**
 * Starts an abandoned group again, and waits until it serves nothing. A client with an old map could use it until then.
 */
async function bringBack(fleet: Fleet, site: Site): Promise<void> {
  const { clock, pool } = fleet;
  while (clock.now() < fleet.calmAtMs) await clock.sleep(fleet.calmAtMs - clock.now());
  await clock.sleep(MAP_READ_MS);
  fleet.note(`group ${site.name} returns`);
  for (const member of site.members) pool.start(member);
  const { placements } = await fleet.command(site.store.home, "shards", ({ shards }) => shards.controller().state());
  await fleet.until("abandonedIsSilent", () => {
    const problems = site.members.flatMap((member) => {
      const { node } = pool.machineOf(member);
      if (node?.status().groups["kv"]?.isCaughtUp !== true) return `${nameOf(member)} has not caught up`;
      const serving =
        node
          .groupOf("kv")
          .kv?.shards()
          .filter(({ state }) => state === "serving") ?? [];
      return serving.map(({ shard, epoch }) => {
        return `${nameOf(member)} serves shard ${shard} at epoch ${epoch}; the map has ${placements[shard]?.epoch}`;
      });
    });
    return problems[0] ?? null;
  });
  // The operator stops the group, as the map's leader advises in its log. Left running, the group would mistake a new
  // node on one of its machines for its own member with a wiped disk.
  for (const member of site.members) pool.stop(member, false);
}
