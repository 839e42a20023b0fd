// The step in which a running node's directory is moved away, and back again.

import { pick } from "../../index.js";
import { nameOf } from "../inventory.js";
import { membersProblem } from "../verdict.js";
import { itself, type Step } from "./step.js";

const MAX_AWAY_MS = 5500;

/** The node must notice, take no part while the files are away, and then resume without help. */
export const moveFiles: Step = {
  fits: () => true,
  // No other step may change this cluster meanwhile.
  claims: itself,
  async run(site, { fleet, random }) {
    const settled = (): Promise<void> => fleet.until("membersReached", () => membersProblem(fleet, site));
    await settled();
    const member = pick(random, site.members);
    const machine = fleet.pool.machineOf(member);
    const { node } = machine;
    if (node === null) return;
    const hasCrashed = (): boolean => machine.node !== node;
    const position = (): string =>
      Object.values(node.status().groups)
        .map(({ role, lastIndex }) => `${role} at index ${lastIndex}`)
        .join(", ");

    fleet.note(`the directory of ${nameOf(member)} is moved away`);
    machine.moveFilesAway();
    await fleet.until("goneFilesNoticed", () =>
      hasCrashed() || node.status().filesGone !== undefined ? null : `${nameOf(member)} has not noticed`,
    );
    const before = position();
    await fleet.clock.sleep(random.int(0, MAX_AWAY_MS));
    if (!hasCrashed() && (position() !== before || before.includes("leader"))) {
      fleet.fail("goneFilesNoticed", `${nameOf(member)} was ${before}, and is ${position()}`);
    }

    fleet.note(`the directory of ${nameOf(member)} returns`);
    machine.moveFilesBack();
    await fleet.until("goneFilesNoticed", () => machine.node?.status().filesGone ?? null);
    await settled();
  },
};
