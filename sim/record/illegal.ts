import { checkLinearizable, type CheckedOperation, type CheckResult } from "../checker/index.js";
import type { HistoryEvent } from "../history.js";
import type { IllegalOperation } from "./format.js";

/**
 * Finds the operation that makes a history non-linearizable. `operations` maps each invocation's position among the
 * history's invocations to its number in the record. Returns null if the history is linearizable or could not be
 * decided.
 */
export function findIllegal(history: readonly HistoryEvent[], operations: readonly number[]): IllegalOperation | null {
  const result: CheckResult = checkLinearizable(history);
  const { counterexample, window } = result;
  if (result.verdict !== "not-linearizable" || counterexample === undefined || window === undefined) return null;
  const invocations = history.filter((event) => event.type === "invoke");
  const numberOf = (checked: CheckedOperation): number | undefined => {
    const at = invocations.findIndex(
      ({ process, key, time, f }) =>
        process === checked.process && key === checked.key && time === checked.call && f === checked.f,
    );
    return operations[at];
  };
  // In a history that is ordered by revisions, the culprit need not be the last operation to return.
  const culprit = result.reason ? counterexample.at(-1) : counterexample.find(({ return: to }) => to === window.to);
  const operation = culprit && numberOf(culprit);
  if (operation === undefined) return null;
  const all = counterexample.map(numberOf).filter((number) => number !== undefined);
  return { operation, others: all.filter((number) => number !== operation), text: result.explanation };
}
