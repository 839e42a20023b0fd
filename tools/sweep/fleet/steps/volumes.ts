// The step in which a node starts before its volume is mounted, and gets the volume back later.

import { chance, pick } from "../../index.js";
import { directoryOf, nameOf } from "../inventory.js";
import { membersProblem } from "../verdict.js";
import { readFiles, writeFiles } from "./files.js";
import { itself, type Step } from "./step.js";

/** A replacement takes up to about this long. */
const REPLACEMENT_MS = 1500;

/**
 * The node finds an empty mount point, so it replaces itself as a member that has lost its data, or begins to. When the
 * volume returns, the node must rejoin from that outdated directory without help.
 */
export const returnVolume: Step = {
  fits: ({ voters, members }, { pool }) =>
    voters.length > 2 && members.every((member) => pool.machineOf(member).node?.status().clusterIdentity),
  claims: itself,
  async run(site, { fleet, random }) {
    const { clock, pool } = fleet;
    const settled = (): Promise<void> => fleet.until("membersReached", () => membersProblem(fleet, site));
    await settled();
    const member = pick(random, site.members);
    const machine = pool.machineOf(member);
    const directory = directoryOf(member);
    machine.stop(false);
    const volume = await readFiles(machine.disk.mount(), directory);
    fleet.note(`${nameOf(member)} starts without its volume`);
    machine.disk.lose(directory);
    member.settings = { ...member.settings, nodes: site.nodes, replaceLostData: true };
    pool.start(member);
    await (chance(random, 0.5) ? settled() : clock.sleep(random.int(0, REPLACEMENT_MS)));

    fleet.note(`the volume of ${nameOf(member)} returns`);
    machine.stop(false);
    machine.disk.lose(directory);
    await writeFiles(fleet, machine, volume);
    member.mayBeOutdated = true;
    pool.start(member);
    // A fault may have delayed the request for the first replacement, which must not arrive during a later step.
    await clock.sleep(Math.max(0, fleet.calmAtMs - clock.now()) + REPLACEMENT_MS);
    await settled();
    member.mayBeOutdated = false;
  },
};
