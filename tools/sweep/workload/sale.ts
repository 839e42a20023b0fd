// One sale of a worker: a transaction that increments keys at its commit, and stores an order.
// invariants/sales.ts checks its outcome.

import { deleteRangeOnCommit, incrementOnCommit, OutOfBoundsError } from "../../../kvraft/internal.js";
import type { Clerk, KvCallOptions, Transaction } from "../../../kvraft/internal.js";
import type { Sale } from "../invariants/sales.js";
import { ACCOUNTS, type SaleStep } from "../plan/workers.js";
import type { WorkloadContext } from "./context.js";

/** A sale with more writes than this counts as large in the coverage. */
const LARGE_WRITES = 1024;

/** Makes a sale, and records its outcome. A refusal because of a bound is no error. */
export async function sell(
  all: WorkloadContext,
  clerk: Clerk,
  steps: readonly SaleStep[],
  options: KvCallOptions,
): Promise<void> {
  const model = all.modelOf(ACCOUNTS);
  const began = model.store.revision;
  const sale = all.sales.begin(steps);
  const timed = steps.filter((step) => step.kind === "increment").filter(({ ttlMs }) => ttlMs !== undefined);
  for (const { key, ttlMs = 0 } of timed) model.onTtlCall?.(key, ttlMs, all.clock.now());
  try {
    await clerk.transaction((tx) => runSteps(tx, sale), options);
    sale.outcome = "done";
    // The order is a write too.
    const writes = sale.steps.filter(({ kind }) => kind !== "get").length + 1;
    if (writes > LARGE_WRITES) all.mark("largeCommitted");
  } catch (error) {
    if ((error as { maybeApplied?: boolean }).maybeApplied === false) sale.outcome = "not done";
    if (!(error instanceof OutOfBoundsError)) throw error;
    sale.outcome = "not done";
    sale.refusal = { key: error.key, value: error.value, began, ended: model.store.revision };
    all.mark("boundHit");
  }
}

async function runSteps(tx: Transaction, { order, steps, seen }: Sale): Promise<void> {
  seen.clear();
  for (const [i, step] of steps.entries()) {
    switch (step.kind) {
      case "get":
        seen.set(i, await tx.get(step.key));
        break;
      case "put":
        tx.put(step.key, String(step.value));
        break;
      case "delete":
        tx.delete(step.key);
        break;
      case "deleteRange": {
        const { kind: _, prefix, ...bounds } = step;
        deleteRangeOnCommit(tx, prefix, bounds);
        break;
      }
      case "increment": {
        const { kind: _, key, by, ...options } = step;
        incrementOnCommit(tx, key, by, options);
      }
    }
  }
  tx.put(order, "sold");
}
