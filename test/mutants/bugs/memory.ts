import type { Edit, Mutant } from "../mutant.js";

const LEADER_ALONE: Edit = [
  "server/node/memory/default-limits.ts",
  "return [leader, ...majorities];",
  "return [leader, ...majorities.slice(0, 0)];",
];

/** Bugs in the limits of nodes with unequal memory. */
export const memoryMutants: readonly Mutant[] = [
  {
    name: "limit-of-leader-alone",
    bug: "only the leader's memory limits the store",
    edits: [LEADER_ALONE],
    scenario: "nodes",
    sweep: 30,
  },
  {
    name: "fleet-limit-of-leader-alone",
    bug: "only the leader's memory limits a store of a fleet",
    edits: [LEADER_ALONE],
    scenario: "fleet",
    sweep: 30,
  },
];
