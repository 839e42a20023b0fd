// The step that replaces the nodes' secret, in two rounds: all nodes get the new secret beside the previous one, and
// then lose the previous one. All stores of a fleet share that secret.

import { chance, pick } from "../../index.js";
import type { Fleet } from "../fleet.js";
import { nameOf, type Service, type Site } from "../inventory.js";
import type { Secrets } from "../machine.js";
import { isHome, type Step, type StepContext } from "./step.js";

/** How long a shard group stays down after the other machines have got the new secret. */
const ABSENCE_MS = 2000;

const membersOf = (fleet: Fleet): Service[] => fleet.sites.flatMap(({ members }) => members);

/** Gives every machine these secrets, one after the other, by a reload or a restart. */
function rollOut({ fleet, random }: StepContext, secrets: Secrets): Promise<void> {
  return fleet.interruptions.run("the rollout of the secrets", async (signal, onStep) => {
    for (const machine of fleet.pool.machines) {
      machine.secrets = secrets;
      if (machine.node === null) continue;
      if (chance(random, 0.2)) {
        machine.crash(false);
        machine.start();
      } else {
        machine.node.reload(secrets);
      }
      onStep();
      await fleet.clock.sleep(random.int(0, 300), signal);
    }
  });
}

/**
 * Rolls the secrets out while a shard group is down. The map's cluster must not call the previous secret removable
 * meanwhile.
 */
async function rollOutWithout(context: StepContext, secrets: Secrets, { name, members, store }: Site): Promise<void> {
  const { fleet } = context;
  fleet.note(`group ${name} is down during the rollout`);
  for (const member of members) fleet.pool.stop(member, false);
  await rollOut(context, secrets);
  await fleet.clock.sleep(ABSENCE_MS);
  const hasty = store.home.members.find((member) => saysRemovable(fleet, member));
  if (hasty !== undefined) {
    fleet.fail("adviceIsSafe", `${nameOf(hasty)} calls the previous secret removable, but group ${name} needs it`);
  }
  for (const member of members) fleet.pool.start(member);
}

function saysRemovable({ pool }: Fleet, member: Service): boolean {
  return pool.machineOf(member).node?.status().previousSecret === "removable";
}

function whyKeepPrevious(fleet: Fleet): string | null {
  const waiting = membersOf(fleet).find((member) => !saysRemovable(fleet, member));
  return waiting === undefined ? null : `${nameOf(waiting)} still needs the previous secret`;
}

export const rotateSecret: Step = {
  fits: isHome,
  claims: (_, fleet) => fleet.stores.flatMap(({ whole }) => whole),
  async run(_, context) {
    const { fleet, involved, random } = context;
    involved.push(...fleet.sites);
    const previousSecret = fleet.secret;
    const secret = `the secret of the nodes from ${fleet.clock.now()} ms on`;
    const groups = fleet.sites.filter((site) => !isHome(site));
    const both = { secret, previousSecret };
    if (groups.length > 0 && chance(random, 0.5)) {
      await rollOutWithout(context, both, pick(random, groups));
    } else {
      await rollOut(context, both);
    }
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
