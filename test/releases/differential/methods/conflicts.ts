// The Clerk's transactions that conflict with another Clerk, or queue for a key.

import type { Clerk, Transaction } from "../../../../kvraft/index.js";
import type { CallOptions } from "../../../../runtime/index.js";
import { race, solo, type Arguments, type Method, type Methods, type Targets } from "./method.js";

/**
 * The time that a slow transaction works between its read and its write. After 100 ms, later ones would overtake it.
 */
export const WORK_MS = 50;
const QUICK_WORK_MS = 10;
/** At least this many transactions of a slow batch time out. */
const SURPLUS = 20;
const TRANSACTIONS_PER_CLERK = 4;

type Change = (other: Clerk, args: Arguments) => Promise<unknown>;

const create: Change = (other, { key }) => other.put(key, "stored");
const overwrite: Change = (other, { key, value }) => other.put(key, value);
const remove: Change = (other, { key }) => other.delete(key);

interface Interference {
  /** Sets up the key. */
  readonly before: Change;
  readonly read: (tx: Transaction, args: Arguments) => Promise<unknown>;
  /** Runs between the first attempt's read and its commit. */
  readonly meanwhile: Change;
}

/** Returns what each attempt has read, which shows both a missed conflict and a needless retry. */
function interfered({ before, read, meanwhile }: Interference): Method {
  return solo(async ({ clerk, other }, args) => {
    const seen: unknown[] = [];
    await before(other, args);
    await clerk.transaction(async (tx) => {
      seen.push(await read(tx, args));
      if (seen.length === 1) await meanwhile(other, args);
      tx.put(args.otherKey, `attempt ${seen.length}`);
    }, args.options);
    return seen;
  });
}

const get: Interference["read"] = (tx, { key }) => tx.get(key);
const entry: Interference["read"] = (tx, { key }) => tx.entry(key);
const list: Interference["read"] = (tx, { key }) => tx.list(key, { limit: 2 });

/** Adds one to a counter, and returns the sum. */
function count(clerk: Clerk, key: string, options: CallOptions, work?: () => Promise<void>): Promise<number> {
  return clerk.transaction(async (tx) => {
    const sum = Number(await tx.get(key)) + 1;
    await work?.();
    tx.put(key, String(sum));
    return sum;
  }, options);
}

/** Queues more work than fits into the timeout. Timing decides which of it commits, so there is no result. */
async function overload({ clerk, sleep }: Targets, { key, options }: Arguments): Promise<void> {
  const length = options.timeoutMs! / WORK_MS + SURPLUS;
  await Promise.allSettled(Array.from({ length }, () => count(clerk, key, options, () => sleep(WORK_MS))));
}

export const CONFLICT_METHODS: Methods = {
  "clerk.transaction whose key is overwritten": interfered({ before: create, read: get, meanwhile: overwrite }),
  "clerk.transaction whose key is deleted": interfered({ before: create, read: entry, meanwhile: remove }),
  "clerk.transaction whose absent key is created": interfered({ before: remove, read: get, meanwhile: overwrite }),
  "clerk.transaction whose range gains a key": interfered({ before: remove, read: list, meanwhile: overwrite }),
  "clerk.transaction whose key has a busy neighbour": interfered({
    before: create,
    read: entry,
    meanwhile: (other, { key, value }) => other.put(`${key}/neighbour`, value),
  }),

  "clerk.transaction against another Clerk's": race(async ({ clerk, other }, { key, options }) => {
    const callers = [clerk, other].flatMap((each) => Array<Clerk>(TRANSACTIONS_PER_CLERK).fill(each));
    const sums = await Promise.all(callers.map((each) => count(each, key, options)));
    return sums.toSorted((a, b) => a - b);
  }),
  "clerk.transaction that counts": race(({ clerk, sleep }, { key, options }) =>
    count(clerk, key, options, () => sleep(QUICK_WORK_MS)),
  ),
  "clerk.transaction in a slow batch": race(overload),
};
