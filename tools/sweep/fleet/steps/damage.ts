// The step in which the disks of a minority fail, and the operator does nothing. The cluster must repair itself.

import type { Random } from "../../../../runtime/index.js";
import { chance, pick, shuffled } from "../../index.js";
import { Corrupter, type Corruption } from "../corruption.js";
import type { Fleet } from "../fleet.js";
import { directoryOf, nameOf, type Service, type Site } from "../inventory.js";
import { membersProblem } from "../verdict.js";
import { itself, type Step } from "./step.js";

const GROUPS = ["kv", "users"];
const MAX_STRIKES = 4;
const MAX_PAUSE_MS = 600;

/** Waits until all members have their data, and returns some that the majority can do without. */
export async function minorityOf(fleet: Fleet, site: Site, random: Random): Promise<Service[]> {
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
    for (const member of members) member.mayBeOutdated = false;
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
      // The block may hold a whole earlier version of the node's identity file. The node cannot tell that from the
      // return of an earlier volume.
      if (corruption.kind === "stale block" && corruption.path.endsWith("/node.json")) member.mayBeOutdated = true;
    }
    if (restart === "after") machine.crash(chance(random, 0.5));
    if (restart !== "no") machine.start();
  }
  return struck;
}
