// Decides whether the store must refuse a write, because it would exceed a limit or is an invalid increment. A refusal
// is a result and not an exception, because it arises in `apply`, where every replica must decide alike.
//
// A `Refusal` is the tuple [reason, the amount that the write would reach, the limit]. If the reason is not a limit,
// both numbers are 0.

import { followsOldRule, type ApplyContext } from "../../service/internal.js";
import { OUT_OF_BOUNDS, Refused, type IncrementRefusal, type IncrementStep, type Refusal } from "../commands.js";
import { bytesOf, countsTheSame, heapBytesOf, LEASE_OBJECT_BYTES, type Sized } from "./items/footprint.js";
import type { Item } from "./items/items.js";
import type { Keyspace } from "./keyspace.js";
import type { StoredValue } from "./items/stored-value.js";

/** The hard limit on a value's size. V8 cannot create or decode a string of more than 512 MiB. */
export const MAX_VALUE_BYTES = 256 << 20;

/**
 * The settings under which a write is applied. `rules` is the cluster version, a number that says which features are in
 * force, and `limits` bounds the store's size. Replicas that agree on both get the same result.
 */
export type WriteContext = Pick<ApplyContext, "rules" | "limits">;

/** A write that is allowed returns a number. */
export function isRefusal(result: number | Refusal): result is Refusal {
  return typeof result !== "number";
}

/**
 * Checks a write against the limits, and returns null if it is allowed. `item` is the key's present item, if the key
 * exists, and `next` is what the write would store. A write that grows nothing is allowed even above the limits.
 */
export function refusalOf(keys: Keyspace, item: Item | undefined, next: Sized, context: WriteContext): Refusal | null {
  if (item !== undefined && countsTheSame(item, next)) return null;

  const { limits } = context;
  const maxBytes = Math.min(limits.valueBytes, MAX_VALUE_BYTES);
  if (next.bytes > maxBytes && next.bytes > (item?.bytes ?? 0)) return [Refused.valueBytes, next.bytes, maxBytes];
  if (item === undefined && keys.items.size >= limits.keys) return [Refused.keys, keys.items.size + 1, limits.keys];

  // The store's size includes deleted items that are not freed yet. So if the write seems too large,
  // `collectUntilWithin` frees such items, and measures the size again after each block of them.
  const growth = bytesOf(next, context.rules) - bytesOf(item, context.rules);
  if (growth > 0 && keys.bytesIn(context.rules) + growth > limits.stateBytes) {
    const sizeAfterWrite = (): number => keys.bytesIn(context.rules) + growth;
    if (!keys.collectUntilWithin(sizeAfterWrite, limits.stateBytes)) {
      return [Refused.stateBytes, sizeAfterWrite(), limits.stateBytes];
    }
  }

  return heapRefusalOf(keys, heapBytesOf(next, context.rules) - heapBytesOf(item, context.rules), context);
}

/**
 * Checks a growth of the state on V8's heap. The refusal is `Refused.stateBytes` too.
 */
export function heapRefusalOf(keys: Keyspace, growth: number, { limits, rules }: WriteContext): Refusal | null {
  const { heapBytes = Infinity } = limits;
  if (growth <= 0 || keys.heapBytesIn(rules) + growth <= heapBytes) return null;
  const sizeAfterWrite = (): number => keys.heapBytesIn(rules) + growth;
  return keys.collectUntilWithin(sizeAfterWrite, heapBytes) ? null : [Refused.stateBytes, sizeAfterWrite(), heapBytes];
}

/**
 * Checks that the heap has room for a new lease that is dedicated to an existing key. The caller uses this if the lease
 * will be a JavaScript object, as a lock's is, and not a packed record. `refusalOf` would miss that growth, because the
 * item itself may keep its size.
 */
export function leaseObjectRefusalOf(keys: Keyspace, item: Item | undefined, context: WriteContext): Refusal | null {
  if (item === undefined || followsOldRule(context.rules, "freeLeaseObjects")) return null;

  // If the key has such a lease already, the new lease only replaces it.
  if (keys.leases.table.objectOf(item.lease)?.isDedicated === true) return null;
  return heapRefusalOf(keys, LEASE_OBJECT_BYTES, context);
}

// ---- increments -----------------------------------------------------------------------------------------------------

/**
 * Parses a value as a decimal integer, and adds `by` to it. An absent value counts as 0. Both the value and the sum
 * must be safe integers.
 */
export function sumOf(value: StoredValue | undefined, by: number): number | Refusal {
  const text = value ?? "0";
  if (typeof text !== "string" || !/^-?\d{1,32}$/.test(text)) return [Refused.notInteger, 0, 0];
  const sum = Number(text) + by;
  if (!Number.isSafeInteger(Number(text)) || !Number.isSafeInteger(sum)) return [Refused.overflow, 0, 0];
  // Adding 0 turns -0 into 0.
  return sum + 0;
}

/**
 * Like `sumOf`, for the increment at `position` in a transaction, which may have bounds for the sum. Its refusal is the
 * tuple [reason, position, the value found]. The value is 0 unless the reason is `OUT_OF_BOUNDS`.
 */
export function boundedSumOf(
  value: StoredValue | undefined,
  step: IncrementStep,
  position: number,
): number | IncrementRefusal {
  const [, , by, atLeast, atMost] = step;
  const sum = sumOf(value, by);
  if (typeof sum !== "number") {
    const reason = sum[0] as IncrementRefusal[0];
    return [reason, position, 0];
  }

  const isWithin = sum >= (atLeast ?? -Infinity) && sum <= (atMost ?? Infinity);
  const found = sum - by;
  return isWithin ? sum : [OUT_OF_BOUNDS, position, found];
}
