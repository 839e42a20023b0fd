// The part of contention handling that all transactions of a clerk share. contender.ts has the part of each one.

import { KeySet } from "../../../../runtime/index.js";
import { RANGE, type Condition, type RangeCondition } from "../../../commands.js";
import { show } from "../../../errors.js";
import { ContendedKeys } from "./contended-keys.js";
import { HeldCommits } from "./held-commits.js";
import { WaitQueues, type ContentionStore } from "./wait-queues.js";

/** A transaction that has run this often causes a warning. A clerk gives one for each key, up to a maximum. */
export const WARN_AFTER_ATTEMPTS = 20;
const MAX_WARNINGS = 10;
/** Ranges have no wait queues. But if all writers of a range also write one common key, they take turns on that key. */
export const RANGE_ADVICE =
  "Transactions take no turns on a range, so let each writer there use a transaction that also writes one key that this one reads";

export class SharedContention {
  readonly store: ContentionStore;
  readonly heldCommits: HeldCommits = new HeldCommits();
  readonly contendedKeys: ContendedKeys = new ContendedKeys();
  readonly queues: WaitQueues;
  readonly #warnedOf = new KeySet();

  constructor(store: ContentionStore) {
    this.store = store;
    this.queues = new WaitQueues(store);
  }

  warnOfConflicts([key, field]: Condition | RangeCondition): void {
    if (this.#warnedOf.has(key) || this.#warnedOf.size === MAX_WARNINGS) return;
    this.#warnedOf.add(key);
    const cause =
      field === RANGE
        ? `other writers keep changing the keys under ${show(key)}, which it lists. ${RANGE_ADVICE}`
        : `${show(key)} keeps changing`;
    this.store.runtime.warn?.(
      `a transaction has run ${WARN_AFTER_ATTEMPTS} times and still retries, because ${cause}. ` +
        "If its function writes there through another client, it conflicts with itself; write through tx instead",
    );
  }
}
