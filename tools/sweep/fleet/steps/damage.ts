// The steps in which the hardware of a minority fails, and the operator does nothing. The cluster must repair itself.

import { OpAt, OpKind } from "../../../../kvraft/internal.js";
import type { Random } from "../../../../runtime/index.js";
import { chance, pick, shuffled } from "../../index.js";
import { Corrupter, type Corruption } from "../corruption.js";
import type { Fleet } from "../fleet.js";
import { directoryOf, nameOf, type Service, type Site } from "../inventory.js";
import { comparisonProblem, membersProblem } from "../verdict.js";
import { itself, type Step } from "./step.js";

const GROUPS = ["kv", "users"];
const MAX_STRIKES = 4;
const MAX_PAUSE_MS = 600;

/** Waits until all members have their data, and returns some that the majority can do without. */
async function minorityOf(fleet: Fleet, site: Site, random: Random): Promise<Service[]> {
  await fleet.until("membersReached", () => membersProblem(fleet, site));
  const count = random.int(1, (site.voters.length - 1) >> 1);
  return shuffled(random, site.members.length)
    .slice(0, count)
    .map((i) => site.members[i] as Service);
}

/** Damages any files of a minority, while the nodes run, restart or are off. */
export const corrupt: Step = {
  fits: ({ voters }) => voters.length > 2,
  claims: itself,
  async run(site, { fleet, random }) {
    const members = await minorityOf(fleet, site, random);
    const struck = await Promise.all(members.map((member) => strike(fleet, member, random)));
    await fleet.until("damageRepaired", () => {
      const left = struck.flat().find((corruption) => corruption.remains());
      return left === undefined ? membersProblem(fleet, site) : `${left.path} still has its ${left.kind}`;
    });
  },
};

async function strike(fleet: Fleet, member: Service, random: Random): Promise<Corruption[]> {
  const machine = fleet.pool.machineOf(member);
  const own = directoryOf(member);
  // These are the settings of the files in deploy/. They apply from the next start on.
  member.settings = { ...member.settings, nodes: member.site.nodes, replaceLostData: true };
  const corrupter = new Corrupter(machine.disk, [own, ...GROUPS.map((group) => `${own}/${group}`)], random);
  const struck: Corruption[] = [];
  for (let left = random.int(1, MAX_STRIKES); left > 0; left--) {
    await fleet.clock.sleep(random.int(0, MAX_PAUSE_MS));
    const restart = pick(random, ["no", "no", "before", "after"]);
    if (restart === "before") machine.crash(chance(random, 0.5));
    const corruption = corrupter.strike();
    if (corruption !== null) {
      fleet.note(`${nameOf(member)} gets a ${corruption.kind} in ${corruption.path} at byte ${corruption.position}`);
      struck.push(corruption);
    }
    if (restart === "after") machine.crash(chance(random, 0.5));
    if (restart !== "no") machine.start();
  }
  return struck;
}

/** Makes a minority apply one write differently. No program reads its key, because only a comparison can find the difference. */
export const diverge: Step = {
  fits: ({ voters, isHeld, store }) => voters.length > 2 && !isHeld && !store.isSharded,
  claims: itself,
  async run(site, { fleet, random }) {
    const members = await minorityOf(fleet, site, random);
    const key = `canary-${random.int(0, 1e6)}`;
    site.store.mayDiverge = true;
    for (const member of members) {
      const store = fleet.pool.machineOf(member).node?.groupOf("kv").kv?.store;
      if (store === undefined) continue;
      fleet.note(`${nameOf(member)} will apply the write of ${key} wrongly`);
      const apply = store.apply.bind(store);
      store.apply = (op, context) => apply(op[OpAt.key] === key ? [OpKind.put, key, "wrong"] : op, context);
    }
    await fleet.command(site, `put ${key}`, ({ clerk }) => clerk.put(key, "right"));
    const valuesOf = (): unknown[] =>
      site.members.map((member) => fleet.pool.machineOf(member).node?.groupOf("kv").kv?.store.query(key)?.[0]);
    // A wrong snapshot may reach a lagging node before the comparison, so the majority's value need not be the right one.
    await fleet.until("damageRepaired", () => {
      const values = valuesOf();
      const areEqual = values.every((value) => value !== undefined && value === values[0]);
      return areEqual ? (membersProblem(fleet, site) ?? comparisonProblem(fleet, site)) : `${key} is ${values.join()}`;
    });
  },
};
