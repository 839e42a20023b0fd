// The steps that restart, move and damage nodes without changing who the members are.

import { groupsOf } from "../../../../shards/internal.js";
import { chance, LOST_PARTS, lostPaths, pick, shuffled } from "../../index.js";
import type { Fleet } from "../fleet.js";
import { directoryOf, nameOf, textOf, type Service, type Site } from "../inventory.js";
import { membersProblem } from "../verdict.js";
import { readFiles, writeFiles } from "./files.js";
import { joinGroup } from "./bootstrap.js";
import { isHome, itself, wholeStore, type Step, type StepContext } from "./step.js";

function hasLoggedAddresses({ pool }: Fleet, { members }: Site): boolean {
  return members.every((member) => {
    const listed = pool.machineOf(member).node?.status().groups["kv"]?.members?.members;
    return listed?.every(({ address }) => address !== "") === true;
  });
}

/**
 * Waits until the programs and the shard map can do without a member's address, as the manual asks between two moves.
 */
async function untilOthersAreKnown({ fleet, programs }: StepContext, member: Service): Promise<void> {
  const { name, store, members, isGroup } = member.site;
  const others = members.filter((each) => each !== member).map(({ address }) => textOf(address));
  await programs.served(store);
  if (!isGroup) return;
  await fleet.command(store.home, "shards", ({ shards }) =>
    fleet.until("membersReached", async () => {
      const { servers = [] } = groupsOf(await shards.controller().state()).get(name) ?? {};
      return servers.some((address) => others.includes(address)) ? null : `the map has ${name} at ${servers.join()}`;
    }),
  );
}

/**
 * Moves one node with its data to another machine, or all nodes at once, which may take over each other's addresses.
 */
export const readdress: Step = {
  fits: (_, { pool }) => pool.free.length > 0,
  claims: wholeStore,
  async run(site, context) {
    const { fleet, programs, random } = context;
    const { pool } = fleet;
    const isAll = site.members.length === 1 || chance(random, 0.4);
    const moving = isAll ? [...site.members] : [pick(random, site.members)];
    const spare = pool.take(random);
    const own = moving.map((member) => pool.machineOf(member));
    // Each node takes the machine at its place in this list, and the last machine returns to the pool.
    const isSwap = own.length > 1 && chance(random, 0.4);
    const machines = isSwap ? [...own.slice(1), ...own.slice(0, 1), spare] : [spare, ...own];
    // If all nodes move, the simulated applications know no valid address, so they are restarted.
    const restartsPrograms = isAll && isHome(site);
    if (restartsPrograms) await programs.served(site.store).then(() => programs.stop(site.store));
    if (!isAll && site.former.length > 0) await untilOthersAreKnown(context, moving[0] as Service);
    // The log holds addresses only after the first change of members. Until then, nodes use the addresses in their
    // settings, so all must restart.
    const restarting = hasLoggedAddresses(fleet, site) ? moving : site.members;
    if (isSwap || spare.wasUsed) site.store.features.add("reusedMachine");
    for (const member of moving) pool.stop(member, false);
    const copies = await Promise.all(
      moving.map((member) => readFiles(member.machine.disk.mount(), directoryOf(member))),
    );
    for (const [i, member] of moving.entries()) {
      const machine = machines[i] as (typeof machines)[number];
      fleet.note(`move ${nameOf(member)} with its data to ${machine.host.name}`);
      member.machine.disk.lose(directoryOf(member));
      site.former.push(member.address);
      member.machine = machine;
      member.address = { ...member.address, host: machine.host.name };
    }
    await Promise.all(moving.map((member, i) => writeFiles(fleet, pool.machineOf(member), copies[i] ?? new Map())));
    for (const member of restarting) {
      // A node with `join` or `replaceLostData` needs another one in `nodes`.
      const join = member.settings.join === true && site.members.length > 1;
      const replaceLostData = member.settings.replaceLostData === true && site.members.length > 1;
      member.settings = { ...member.settings, nodes: site.nodes, join, replaceLostData };
      pool.start(member);
    }
    pool.free.push(machines.at(-1) as (typeof machines)[number]);
    await fleet.until("membersReached", () => membersProblem(fleet, site));
    if (isAll && site.isGroup) await joinGroup(fleet, site);
    if (restartsPrograms) await programs.start(site.store);
  },
};

/** Removes some of a member's files. The node must say how to recover, and the operator does as it says. */
export const loseData: Step = {
  fits: ({ voters }) => voters.length > 2,
  claims: itself,
  async run(site, { fleet, random }) {
    const { pool } = fleet;
    // An earlier fault may have left another member behind, and the manual asks for a majority with its data.
    await fleet.until("membersReached", () => membersProblem(fleet, site));
    const member = pick(random, site.members);
    const machine = pool.machineOf(member);
    const part = pick(random, LOST_PARTS);
    const everything = directoryOf(member);
    const paths = {
      everything,
      directory: `${everything}/${pick(random, ["kv", "users"])}`,
      identity: `${everything}/node.json`,
    };
    machine.stop(false);
    for (const path of lostPaths(machine.disk, paths, part)) {
      fleet.note(`${nameOf(member)} loses ${path}`);
      machine.disk.lose(path);
      member.hasLostData = true;
    }
    // An empty node needs the address of a present member. With `join` it would wait for a command, unless it may
    // replace itself.
    member.settings = { ...member.settings, nodes: site.nodes, replaceLostData: member.settings.join === true };
    pool.start(member);
    await fleet.until("membersReached", () => membersProblem(fleet, site));
    member.hasLostData = false;
  },
};

const oldNodesOf = ({ store }: Site, { pool }: Fleet): Service[] =>
  pool.free.flatMap(({ retired, service }) => retired.filter((old) => old.site.store === store && old !== service));

/**
 * Starts retired nodes again with their old data: removed members, groups that have left, and the nodes from before a
 * restore.
 */
export const oldNode: Step = {
  fits: (site, fleet) => isHome(site) && oldNodesOf(site, fleet).length > 0,
  claims: wholeStore,
  async run(site, context: StepContext) {
    const { fleet, programs, random } = context;
    const all = oldNodesOf(site, fleet);
    for (const i of shuffled(random, all.length).slice(0, pick(random, [1, all.length]))) {
      const old = all[i] as Service;
      fleet.note(`the retired ${nameOf(old)} comes back`);
      fleet.pool.start(old);
    }
    await fleet.clock.sleep(2 * fleet.plan.electionTimeout);
    await programs.served(site.store);
  },
};
