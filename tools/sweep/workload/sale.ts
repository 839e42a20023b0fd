// One sale of a worker: a transaction that increments keys at its commit, and stores an order.
// invariants/sales.ts checks its outcome.

import { InvalidArgumentError } from "../../../runtime/index.js";
import { deleteRangeOnCommit, incrementOnCommit, OutOfBoundsError, VersionError } from "../../../kvraft/internal.js";
import type { Clerk, KvCallOptions, Transaction } from "../../../kvraft/internal.js";
import { supports } from "../../../service/internal.js";
import { hasMetTtl, type Sale } from "../invariants/sales.js";
import { ACCOUNTS, type SaleStep } from "../plan/workers.js";
import type { WorkloadContext } from "./context.js";

/** Makes a sale, and records its outcome. A refusal because of a bound or of the cluster version is no error. */
export async function sell(
  all: WorkloadContext,
  clerk: Clerk,
  steps: readonly SaleStep[],
  options: KvCallOptions,
): Promise<void> {
  const model = all.modelOf(ACCOUNTS);
  const { revision: began, clusterVersion } = model.store;
  const sale = all.sales.begin(steps);
  const timed = steps.filter((step) => step.kind === "increment").filter(({ ttlMs }) => ttlMs !== undefined);
  for (const { key, ttlMs = 0 } of timed) model.onTtlCall?.(key, ttlMs, all.clock.now());
  try {
    await clerk.transaction((tx) => runSteps(tx, sale), options);
    sale.outcome = "done";
    if (sale.isLarge) all.mark("largeCommitted");
  } catch (error) {
    if ((error as { maybeApplied?: boolean }).maybeApplied === false) sale.outcome = "not done";
    const mayBeTooLarge = sale.isLarge && (all.hasHeldGroups || !supports(clusterVersion, "largeTransactions"));
    if (error instanceof InvalidArgumentError && mayBeTooLarge) return all.mark("largeRefused");
    // A TTL in a transaction needs cluster version 2, and keeping one needs version 3.
    const mayLackTtls = all.hasHeldGroups || !supports(clusterVersion, "ttlCalls");
    if (error instanceof VersionError && mayLackTtls) {
      if (timed.length > 0 || hasMetTtl(sale, model.store, began)) return;
    }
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
