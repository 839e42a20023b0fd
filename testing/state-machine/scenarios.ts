// The scenarios of a `checkStateMachine` trial (trial.ts), in the order in which they run. Each says how its replica is
// treated, and which method of the state machine is to blame if that replica differs from the one before it.

import { types } from "node:util";

import { Fault } from "./replica.js";

export interface Scenario {
  /** Names the replica in a report. */
  readonly replica: string;
  /**
   * The method to blame if this scenario goes differently, and what is then wrong with that method. The report joins
   * the two into one sentence, such as "query() changes the state".
   */
  readonly method: string;
  readonly problem: string;
  /** Whether timers and promises run after each command. */
  readonly pauses?: boolean;
  readonly isQueried?: boolean;
  /**
   * Whether the scenario may change how a correct snapshot is laid out, so that only a canonical one can be compared.
   */
  readonly changesLayout?: boolean;
  /** The snapshot or restore step that the trial runs between log entries. */
  readonly between?: "snapshot" | "restore fresh" | "restore older";
}

const NOT_DETERMINISTIC_PROBLEM =
  "is not deterministic; put times and random values into the command, and keep all state in the object, not in its module";

export const SCENARIOS: readonly Scenario[] = [
  { replica: "the first replica", method: "apply", problem: NOT_DETERMINISTIC_PROBLEM },
  { replica: "a replica that has started later", method: "apply", problem: NOT_DETERMINISTIC_PROBLEM },
  {
    replica: "a replica that pauses after each command",
    method: "apply",
    problem: "changes the state after it has returned; make every change at once, without a timer or a promise",
    pauses: true,
  },
  {
    replica: "a replica that is queried between commands",
    method: "query",
    problem: "changes the state, or answers from a stale cache; let it only read",
    isQueried: true,
  },
  {
    replica: "a replica that takes snapshots",
    method: "snapshot",
    problem: "changes the state; let it only read",
    isQueried: true,
    changesLayout: true,
    between: "snapshot",
  },
  {
    replica: "a restored replica",
    method: "snapshot",
    // The report reads "snapshot() or restore() loses state".
    problem: "or restore() loses state; save and restore every field, with its type and any order that matters",
    isQueried: true,
    changesLayout: true,
    between: "restore fresh",
  },
  {
    replica: "a replica restored over older state",
    method: "restore",
    problem: "keeps some of the older state; replace all of it, including caches",
    isQueried: true,
    between: "restore older",
  },
];

/** The blame if two canonical snapshots have the same bytes, but in a different order. */
export const WRONG_ORDER_BLAME = {
  method: "canonicalSnapshot",
  problem:
    "depends on the order of entries; sort them, or if their order matters, let snapshot() and restore() keep it",
};

/** If a method throws that has worked in an earlier scenario, this one has broken the state, and gets the blame. */
export function reassignBlame(fault: Fault, scenario: Scenario): Fault {
  if (!hasWorkedBefore(fault.method, scenario) || !types.isNativeError(fault.cause)) return fault;
  const problem = `${scenario.problem}\n  Then ${fault.method}() failed: ${String(fault.cause)}`;
  return new Fault(scenario.method, problem, fault.cause);
}

/**
 * Whether a method counts as having worked. `apply` does once the scenarios that test it are over. `query` and the
 * snapshot methods do once the scenarios that restore begin. `restore` never does.
 */
function hasWorkedBefore(method: string, scenario: Scenario): boolean {
  if (method === "apply") return scenario.method !== "apply";
  if (method === "restore") return false;
  return scenario.between === "restore fresh" || scenario.between === "restore older";
}
