// The step that replaces the nodes' secret, in the two rounds of the manual. All stores of a fleet share that secret.

import { chance } from "../../index.js";
import type { Fleet } from "../fleet.js";
import { nameOf, type Service } from "../inventory.js";
import type { Secrets } from "../machine.js";
import { isHome, type Step, type StepContext } from "./step.js";

const membersOf = (fleet: Fleet): Service[] => fleet.sites.flatMap(({ members }) => members);

/** Gives every machine these secrets, one after the other, by a reload or a restart. */
async function rollOut({ fleet, random }: StepContext, secrets: Secrets): Promise<void> {
  for (const machine of fleet.pool.machines) {
    machine.secrets = secrets;
    if (machine.node === null) continue;
    if (chance(random, 0.2)) {
      machine.crash(false);
      machine.start();
    } else machine.node.reload(secrets);
    await fleet.clock.sleep(random.int(0, 300));
  }
}

function whyKeepPrevious(fleet: Fleet): string | null {
  const isReady = (member: Service): boolean =>
    fleet.pool.machineOf(member).node?.status().previousSecret === "removable";
  const waiting = membersOf(fleet).find((member) => !isReady(member));
  return waiting === undefined ? null : `${nameOf(waiting)} still needs the previous secret`;
}

export const rotateSecret: Step = {
  fits: (site, fleet) => isHome(site) && fleet.sites.every(({ isHeld }) => !isHeld),
  claims: (_, fleet) => fleet.stores.flatMap(({ whole }) => whole),
  async run(_, context) {
    const { fleet, involved } = context;
    involved.push(...fleet.sites);
    const previousSecret = fleet.secret;
    const secret = `the secret of the nodes from ${fleet.clock.now()} ms on`;
    await rollOut(context, { secret, previousSecret });
    fleet.secret = secret;
    await fleet.until("usersAgree", () => whyKeepPrevious(fleet));
    fleet.note("remove the previous secret");
    await rollOut(context, { secret });
    for (const store of fleet.stores) {
      store.revoked.add(previousSecret);
      // The users in an older backup need the secret of its time.
      store.backup = null;
    }
  },
};
