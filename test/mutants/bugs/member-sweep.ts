import type { Mutant } from "../mutant.js";
import { memberChangeMutants } from "./member-changes.js";

/** Within how many seeds the sweep must catch each bug. */
const SEEDS: Readonly<Record<string, number>> = {
  "learners-commit": 200,
  "learners-confirm-reads": 50,
  "non-voter-campaigns": 50,
  "snapshot-has-the-latest-members": 100,
};

/** Bugs of membership changes that the sweep's oracles must catch without a script. */
export const memberSweepMutants: readonly Mutant[] = Object.entries(SEEDS).map(([name, sweep]) => {
  const { bug, edits } = memberChangeMutants.find((mutant) => mutant.name === name) as Mutant;
  return { name: `${name}-in-a-sweep`, bug, edits, scenario: "changing", sweep };
});
