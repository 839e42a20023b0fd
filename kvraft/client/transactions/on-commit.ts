// `incrementOnCommit` and `deleteRangeOnCommit`, and the checks of their arguments. They are functions and not
// methods of `Transaction`, because a new method would break the programs that implement that interface.
//
// Each of them calls a hidden method of the `tx`. The `tx` may come from another installed copy of the package, of an
// earlier or a later release. So the two methods are a protocol between releases, and their keys, arguments and results
// must not change:
// - `Internal.bufferIncrement` takes `[key, by, atLeast, atMost]`, with null for no bound, and a TTL.
// - `Internal.bufferRangeDelete` takes a prefix and `DeleteBounds`.
// A new kind of write, or a new option, needs a new method, so that its absence from an older `tx` can be detected.
//
// Each method returns false if `this` is only a wrapper of a `tx`, such as a proxy. Its caller then throws.

import { checkEveryOption, Internal, InvalidArgumentError, mustBe } from "../../../runtime/index.js";
import { checkSurplus } from "../../surplus-arguments.js";
import { Known } from "../arguments.js";
import { encodeBounds } from "../bounded-increment.js";
import type { DeleteBounds, IncrementBounds } from "../call-options.js";
import { checkTtl } from "../leases/lease.js";
import type { Tx } from "./tx.js";
import type { Transaction } from "./interfaces.js";

/** Options of `incrementOnCommit`. */
export interface IncrementOnCommitOptions extends IncrementBounds {
  /** The TTL of the counter, if this increment creates it. An existing key keeps its own TTL, or none. */
  readonly ttlMs?: number | undefined;
}

const NAME = "incrementOnCommit";

/**
 * Adds `by` to a key's integer when the transaction commits, as `Clerk.increment` would. It reads nothing, so any
 * number of transactions can increment one key without a conflict. It needs the rights to read and to write the key.
 *
 * A transaction's writes apply in their order. Each increment counts as one write towards the limit on a transaction's
 * size. If the function reads the key, it gets the sum so far, and conflicts with other writers as after any read.
 * Steady increments can then starve it.
 *
 * Transactions of one Clerk that only increment a key do not wait for each other on that key. A later transaction may
 * therefore commit first, if the earlier one is still reading other keys or has to run again.
 *
 * If a sum would be outside its bounds, the transaction writes nothing, and rejects with `OutOfBoundsError`. It runs
 * again instead if a key that it has read has changed.
 * @throws InvalidArgumentError for an unknown option, or if `tx` is not the object that a Clerk has passed.
 *
 * @example
 * ```ts
 * await kv.transaction((tx) => {
 *   incrementOnCommit(tx, "shop/stock/lamp", -1, { atLeast: 0 });
 *   tx.putJSON(`shop/orders/${id}`, order);
 * });
 * ```
 */
export function incrementOnCommit(tx: Transaction, key: string, by?: number, options?: IncrementOnCommitOptions): void;
export function incrementOnCommit(
  tx: Transaction,
  key: string,
  by = 1,
  options?: IncrementOnCommitOptions,
  ...surplus: unknown[]
): void {
  checkSurplus(NAME, surplus);
  if (!Number.isSafeInteger(by)) throw mustBe(`the amount of ${NAME}`, "a safe integer", by);
  checkEveryOption(NAME, options ?? undefined, Known.incrementStep);
  const ttlMs = options?.ttlMs;
  if (ttlMs !== undefined) checkTtl(ttlMs);
  const bounds = encodeBounds(NAME, options ?? {});

  const bufferIncrement = prototypeOf(tx)?.[Internal.bufferIncrement];
  const isBuffered = bufferIncrement?.call(tx, [key, by, ...bounds], ttlMs);
  if (isBuffered !== true) throw notATransaction(NAME);
}

/**
 * Deletes the keys that start with `prefix` when the transaction commits, as `Clerk.deleteRange` would, with the same
 * bounds and rights. It counts as one write towards the limit on a transaction's size, however many keys it deletes. It
 * reads nothing, so a concurrent change in the range causes no conflict, and a key that is added there before the
 * commit is deleted too.
 *
 * The transaction's later reads and lists do not see those keys, and its later writes stay. A list still fetches
 * the deleted keys and then drops them. So it takes as long as before, and conflicts with changes among them.
 * @throws InvalidArgumentError for an unknown option, or if `tx` is not the object that a Clerk has passed.
 *
 * @example
 * ```ts
 * await kv.transaction((tx) => {
 *   tx.delete(`users/${id}`);
 *   deleteRangeOnCommit(tx, `posts/${id}/`);
 *   incrementOnCommit(tx, "stats/users", -1);
 * });
 * ```
 */
export function deleteRangeOnCommit(tx: Transaction, prefix: string, options?: DeleteBounds): void;
export function deleteRangeOnCommit(
  tx: Transaction,
  prefix: string,
  options?: DeleteBounds,
  ...surplus: unknown[]
): void {
  const name = "deleteRangeOnCommit";
  checkSurplus(name, surplus);
  const bounds = options ?? {};
  checkEveryOption(name, bounds, Known.deleteRangeStep);

  const bufferRangeDelete = prototypeOf(tx)?.[Internal.bufferRangeDelete];
  const isBuffered = bufferRangeDelete?.call(tx, prefix, bounds);
  if (isBuffered !== true) throw notATransaction(name);
}

function notATransaction(call: string): Error {
  return new InvalidArgumentError(
    `${call} takes the \`tx\` that a Clerk's transaction passes to its function, not a wrapper or a copy of it. ` +
      "Pass that object",
  );
}

/**
 * The hidden methods are looked up on the prototype, so that a wrapper of `tx` is always refused. If they were read
 * from `tx` itself, a proxy could supply a method of its own, or bind ours to the real `tx`, and so go unnoticed.
 */
function prototypeOf(tx: unknown): Partial<Tx> | null {
  return typeof tx === "object" && tx !== null ? (Object.getPrototypeOf(tx) as Partial<Tx> | null) : null;
}
