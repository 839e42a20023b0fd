// Runs the etcd transactions that write and also read at an earlier revision. kv.ts calls it for those.
//
// Replicas keep different amounts of history, so the state machine's `apply` checks such a revision only against the
// replicated compaction mark (the revision of the last Compact), and this node reads the range afterwards from its own
// history. By then the write has happened, so no error may say "compacted", which tells the client that nothing was
// applied. A revision that is already missing here must therefore fail in `apply`, if its branch is chosen.

import { branchesOf, EtcdTxnResultAt, OpKind, RangeStepAt, StepKind } from "../kvraft/internal.js";
import type { Branches, EtcdStep, EtcdTxnResult, RangeResult, RangeStep } from "../kvraft/internal.js";
import { etcdError, EtcdError, Status, isEtcdError } from "./errors.js";
import type { OldRanges } from "./kv-responses.js";
import type { Replica } from "./replica.js";
import type { Call } from "./rpc.js";

export function atRevision(step: RangeStep, revision: number): RangeStep {
  return step.with(RangeStepAt.revision, revision) as unknown as RangeStep;
}

/**
 * Runs a transaction through the log, and then reads those of `oldRanges` that are in its chosen branches.
 * @throws EtcdError
 */
export async function writeWithOldRanges(
  replica: Replica,
  txn: Branches,
  oldRanges: readonly RangeStep[],
  call: Call,
): Promise<[result: EtcdTxnResult, oldRanges: OldRanges]> {
  const result = await submit(replica, txn, oldRanges, call);
  const steps = chosenRanges(txn, result).filter((step) => step[RangeStepAt.revision] > 0);
  if (steps.length === 0) return [result, new Map()];
  await replica.catchUp();
  // The read ignores the compaction mark (`true`), because a compaction that came after the transaction must not make
  // it fail. The data is still there: a compaction only moves the mark, and frees no history.
  const read = await replica.read([[], steps, []], call, true).catch((error: unknown) => {
    if (!isEtcdError(error, "compacted")) throw error;
    const what = `the transaction was applied at revision ${result[EtcdTxnResultAt.revision]}, but its ranges at earlier revisions have left the history`;
    throw new EtcdError(Status.unknown, `kvraft: ${what}; do not repeat it, and read such ranges before writing`);
  });
  const results = read[EtcdTxnResultAt.results] as readonly RangeResult[];
  return [result, new Map(steps.map((step, i) => [step, results[i] as RangeResult]))];
}

/**
 * Submits the transaction with a future revision in place of each revision that is not compacted but is missing from
 * this replica's history. The transaction then fails if it takes that branch.
 */
async function submit(
  replica: Replica,
  txn: Branches,
  oldRanges: readonly RangeStep[],
  { holder }: Call,
): Promise<EtcdTxnResult> {
  const { compacted, history } = replica.store.view;
  const isMissing = (step: RangeStep): boolean =>
    step[RangeStepAt.revision] >= compacted && step[RangeStepAt.revision] < history.oldest - 1;
  const missing = new Set(oldRanges.filter(isMissing));
  if (missing.size === 0) return await replica.write<EtcdTxnResult>([OpKind.etcdTxn, ...txn], holder);
  const replacedIn = ([compares, success, failure]: Branches) =>
    [compares, success.map(replaced), failure.map(replaced)] as const;
  const replaced = (step: EtcdStep): EtcdStep => {
    if (step[0] === StepKind.txn) return [StepKind.txn, ...replacedIn(branchesOf(step))];
    return step[0] === StepKind.range && missing.has(step) ? atRevision(step, Number.MAX_SAFE_INTEGER) : step;
  };
  try {
    return await replica.write<EtcdTxnResult>([OpKind.etcdTxn, ...replacedIn(txn)], holder);
  } catch (error) {
    const isFuture = isEtcdError(error, "futureRevision");
    throw isFuture && oldRanges.every((step) => step[RangeStepAt.revision] <= replica.store.revision)
      ? etcdError("compacted")
      : error;
  }
}

function chosenRanges([, success, failure]: Branches, [, succeeded, results]: EtcdTxnResult): RangeStep[] {
  return (succeeded ? success : failure).flatMap((step, i) => {
    if (step[0] === StepKind.txn) return chosenRanges(branchesOf(step), results[i] as EtcdTxnResult);
    return step[0] === StepKind.range ? [step] : [];
  });
}
