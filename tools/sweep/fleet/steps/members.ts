// The steps that change a cluster's members.
//
// A joiner is a node that waits to be added.

import type { KvClient, MemberChangeOptions } from "../../../../server/internal.js";
import { chance, pick } from "../../index.js";
import { codeOf, type Fleet } from "../fleet.js";
import { directoryOf, nameOf, textOf, type Service, type Site } from "../inventory.js";
import type { FleetMachine } from "../machine.js";
import { watchJoiner } from "../verdict.js";
import { itself, type Step, type StepContext } from "./step.js";

/** Ids are few, so that clusters use each other's ids, and their own former ones. */
const IDS = [1, 2, 3, 4, 5, 6];
const MAX_MEMBERS = IDS.length - 1;

const canGrow = (site: Site, { pool }: Fleet): boolean => pool.free.length > 0 && site.members.length < MAX_MEMBERS;
const unusedIds = ({ nodes }: Site): number[] => IDS.filter((id) => !nodes.some((node) => node.id === id));
/** Whether the other voters are a majority, before and after the member's removal. */
const canSpare = ({ voters }: Site, member: Service): boolean => !member.isVoter || voters.length > 2;
const removable = ({ members, voters }: Site): Service[] =>
  members.filter(({ isVoter }) => !isVoter || voters.length > 1);

type Change = (client: KvClient, options: MemberChangeOptions) => Promise<unknown>;

function change({ fleet }: StepContext, site: Site, name: string, act: Change): Promise<unknown> {
  return fleet.command(site, `member ${name}`, (client, report, signal) =>
    act(client, { signal, onProgress: ({ message }) => report(message) }),
  );
}

/** Starts an empty node that knows itself and one member. */
function startJoiner({ fleet, random }: StepContext, site: Site, id: number, machine: FleetMachine): Service {
  const joiner = fleet.pool.makeService(site, id, machine);
  const others = site.members.filter((member) => member.address.id !== id && !member.isRemoved);
  joiner.settings = { ...joiner.settings, join: true, nodes: [joiner.address, pick(random, others).address] };
  site.joiners.add(joiner);
  fleet.note(`start ${nameOf(joiner)} with --join`);
  fleet.pool.start(joiner);
  void watchJoiner(fleet, joiner);
  return joiner;
}

function admit(joiner: Service): void {
  joiner.site.joiners.delete(joiner);
  joiner.site.members.push(joiner);
}

/** Marks a member as leaving, and sometimes kills it first. */
function doom({ fleet, random }: StepContext, member: Service): void {
  member.isRemoved = true;
  if (!canSpare(member.site, member) || !chance(random, 0.4)) return;
  member.site.store.features.add("deadMember");
  fleet.note(`${nameOf(member)} dies`);
  fleet.pool.stop(member, true);
}

/**
 * Returns a former member's machine to the pool. Half of them are switched off at once, and the others find out by
 * themselves.
 */
function retire({ fleet, random }: StepContext, member: Service): void {
  if (chance(random, 0.5)) fleet.pool.stop(member, true);
  fleet.pool.retire(member);
}

async function addOn(
  context: StepContext,
  site: Site,
  id: number,
  machine: FleetMachine,
  learner: boolean,
): Promise<Service> {
  const joiner = startJoiner(context, site, id, machine);
  joiner.isVoter = !learner;
  const name = `add ${id}=${textOf(joiner.address)}${learner ? " --learner" : ""}`;
  await change(context, site, name, ({ members }, options) => members.add(joiner.address, { ...options, learner }));
  admit(joiner);
  return joiner;
}

async function removeMember(context: StepContext, member: Service): Promise<void> {
  const { id } = member.address;
  await change(context, member.site, `remove ${id}`, ({ members }, options) => members.remove(id, options));
  retire(context, member);
}

export const add: Step = {
  fits: canGrow,
  claims: itself,
  async run(site, context) {
    const { fleet, random } = context;
    await addOn(context, site, pick(random, unusedIds(site)), fleet.pool.take(random), chance(random, 0.3));
  },
};

/** Promotes a learner, which it adds first if the cluster has none. */
export const promote: Step = {
  fits: (site, fleet) => site.voters.length < site.members.length || canGrow(site, fleet),
  claims: itself,
  async run(site, context) {
    const { fleet, random } = context;
    const learner =
      site.members.find(({ isVoter }) => !isVoter) ??
      (await addOn(context, site, pick(random, unusedIds(site)), fleet.pool.take(random), true));
    const { address } = learner;
    await change(context, site, `add ${address.id}`, ({ members }, options) => members.add(address, options));
    learner.isVoter = true;
  },
};

export const remove: Step = {
  fits: (site) => removable(site).length > 0,
  claims: itself,
  async run(site, context) {
    const member = pick(context.random, removable(site));
    doom(context, member);
    await removeMember(context, member);
  },
};

/** Replaces a member by a node with a new id, by one with its id on another machine, or by itself on a wiped disk. */
export const replace: Step = {
  fits: (_, { pool }) => pool.free.length > 0,
  claims: itself,
  async run(site, context) {
    const { fleet, random } = context;
    const old = pick(random, site.members);
    const { id } = old.address;
    const how = canSpare(site, old) ? pick(random, ["newId", "newId", "sameId", "wiped"]) : "newId";
    if (how === "wiped") return replaceWiped(context, old);
    doom(context, old);
    const seeds = site.members.filter((member) => member !== old);
    // `startJoiner` gives the new node the address of a member that is not marked as removed. So a cluster's only
    // member is marked only afterwards.
    old.isRemoved = seeds.length > 0;
    const joiner = startJoiner(
      context,
      site,
      how === "sameId" ? id : pick(random, unusedIds(site)),
      fleet.pool.take(random),
    );
    old.isRemoved = true;
    joiner.isVoter = old.isVoter;
    const name = `replace ${id} ${joiner.address.id}=${textOf(joiner.address)}`;
    await change(context, site, name, ({ members }, options) => members.replace(id, joiner.address, options));
    admit(joiner);
    retire(context, old);
  },
};

async function replaceWiped(context: StepContext, old: Service): Promise<void> {
  const { pool } = context.fleet;
  const { site, address } = old;
  const machine = pool.machineOf(old);
  machine.stop(true);
  machine.disk.lose(directoryOf(old));
  site.store.features.add("deadMember").add("reusedId");
  const joiner = startJoiner(context, site, address.id, machine);
  joiner.isVoter = old.isVoter;
  await change(context, site, `replace ${address.id}`, ({ members }, options) =>
    members.replace(address.id, undefined, options),
  );
  site.members.splice(site.members.indexOf(old), 1);
  admit(joiner);
}

const targetsOf = (source: Site, { sites }: Fleet): Site[] =>
  sites.filter((site) => site !== source && site.members.length < MAX_MEMBERS);

/** Removes a member, and at once adds its machine to another cluster, if possible under the same id. */
export const moveMachine: Step = {
  fits: (site, fleet) => removable(site).length > 0 && targetsOf(site, fleet).length > 0,
  claims: (_, fleet) => fleet.stores.flatMap(({ whole }) => whole),
  async run(source, context) {
    const { fleet, random, involved } = context;
    const target = pick(random, targetsOf(source, fleet));
    const member = pick(random, removable(source));
    involved.push(target);
    member.isRemoved = true;
    await removeMember(context, member);
    const ids = unusedIds(target);
    const id = ids.includes(member.address.id) && chance(random, 0.7) ? member.address.id : pick(random, ids);
    target.store.features.add("moveMachine");
    await addOn(context, target, id, fleet.pool.take(random, fleet.pool.machineOf(member)), false);
  },
};

/**
 * Asks a cluster to add a node that serves another cluster. It must refuse, and its error must not advise wiping that
 * node without removing it from its cluster first.
 */
export const mistake: Step = {
  fits: (site, fleet) => site.members.length < MAX_MEMBERS && fleet.sites.length > 1,
  claims: (_, fleet) => fleet.stores.flatMap(({ whole }) => whole),
  async run(site, { fleet, random }) {
    const victim = pick(
      random,
      fleet.sites.filter((other) => other !== site).flatMap(({ members }) => members),
    );
    const ids = unusedIds(site);
    const node = { ...victim.address, id: ids.includes(victim.address.id) ? victim.address.id : pick(random, ids) };
    const refusal = await fleet.command(site, `member add ${node.id}=${textOf(node)}, by mistake`, ({ members }) =>
      members.add(node, { wait: false }).then(
        () => fleet.abandon("rightCluster", `${site.name} has accepted ${nameOf(victim)} as a member`),
        (error: Error) => (codeOf(error).startsWith("NODE_") ? error : Promise.reject(error)),
      ),
    );
    fleet.note(`refused with ${codeOf(refusal)}: ${refusal.message}`);
    if (/empty data directory/.test(refusal.message) && !/remove it (from|there)/.test(refusal.message)) {
      fleet.fail("adviceIsSafe", `${nameOf(victim)} serves its cluster, but the advice is: ${refusal.message}`);
    }
  },
};
