import type { Edit, Mutant } from "../mutant.js";

const CONTENDER = "kvraft/client/transactions/contention/contender.ts";
const SHEDDING = "kvraft/client/transactions/contention/load-shedding.ts";

const tested = (name: string, bug: string, edit: Edit): Mutant => ({
  name,
  bug,
  edits: [edit],
  scripts: ["test/kvraft/client/transactions/load-shedding.test.ts"],
});

/** Bugs in which transactions give up their place on an overloaded key, and in what they do afterwards. */
export const loadSheddingMutants: readonly Mutant[] = [
  tested("any-timeout-overloads", "a caller that gives up in the queue makes the key count as overloaded", [
    SHEDDING,
    "if (isInTurn || this.isShed) ",
    "",
  ]),
  tested("overload-lapses", "an overload ends although transactions are still shed", [
    SHEDDING,
    "isInTurn || this.isShed",
    "isInTurn",
  ]),
  tested("late-batch-inflates-the-turn", "each member of a batch that times out raises the estimate of a turn", [
    SHEDDING,
    "this.turnSoFarMs > contended.turnMs",
    "true",
  ]),
  tested("shed-transaction-commits", "a transaction commits after it has given up its place", [
    CONTENDER,
    '    if (this.#isShed) return "shed";\n',
    "",
  ]),
  tested("shed-transaction-retries", "a transaction runs again after it has given up its place", [
    CONTENDER,
    "await untilAborted(signal as AbortSignal);",
    "void untilAborted(signal as AbortSignal);",
  ]),
];
