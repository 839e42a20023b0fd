import * as fc from "fast-check";

import { isWriteOp, KvStore, type WriteOp } from "../../kvraft/index.js";
import { decode, encode, EncodeError } from "../../runtime/index.js";

const LARGE = 150_000;
const text = fc.oneof(
  { weight: 6, arbitrary: fc.string({ unit: "binary", maxLength: 12 }) },
  // Lone surrogates, which must be rejected.
  { weight: 2, arbitrary: fc.constantFrom("\ud83d", "\udca9", "💩", "é", "漢") },
  // These make snapshots with several chunks.
  { weight: 1, arbitrary: fc.constantFrom("a".repeat(LARGE), "漢".repeat(LARGE / 3)) },
);
const key = fc.oneof({ weight: 5, arbitrary: fc.constantFrom("a", "b", "c", "") }, { weight: 1, arbitrary: text });
const value = fc.oneof({ weight: 4, arbitrary: text }, { weight: 1, arbitrary: fc.uint8Array({ maxLength: 20 }) });
const whatever = fc.oneof(value, fc.integer({ min: -1, max: 5 }), fc.constant(null));

/** A write from an untrusted client: often valid, sometimes not. */
const simple = fc.oneof(
  { weight: 8, arbitrary: fc.tuple(fc.constantFrom(1, 2), key, value) },
  { weight: 2, arbitrary: fc.tuple(fc.constant(3), key) },
  { weight: 3, arbitrary: fc.tuple(fc.constant(4), key, value, fc.nat(4)) },
  { weight: 2, arbitrary: fc.tuple(fc.constant(5), key, fc.constantFrom("", "b"), fc.constantFrom("", "c")) },
  { weight: 1, arbitrary: fc.tuple(fc.constant(7), fc.nat(3), fc.nat(9)) },
  { weight: 1, arbitrary: fc.tuple(fc.constant(8), fc.nat(3)) },
  { weight: 2, arbitrary: fc.tuple(fc.constant(9), key, value, fc.nat(3), fc.nat(9)) },
  { weight: 1, arbitrary: fc.tuple(fc.constant(1), key, value, fc.nat(3)) },
  { weight: 1, arbitrary: fc.array(whatever, { maxLength: 5 }) },
);
const condition = fc.tuple(key, fc.nat(3), fc.constantFrom("=", "!=", "<", ">", "~"), whatever);
const steps = fc.array(
  fc.oneof({ weight: 5, arbitrary: simple }, { weight: 1, arbitrary: fc.tuple(fc.constant(10), key) }),
  {
    maxLength: 5,
  },
);
const transaction = fc.tuple(fc.constant(6), fc.array(condition, { maxLength: 2 }), steps, steps);
export const command = fc.oneof({ weight: 4, arbitrary: simple }, { weight: 1, arbitrary: transaction });

/** Commands as they come out of the log. What cannot be sent never gets there. */
export function sent(list: readonly unknown[]): WriteOp[] {
  return list.flatMap((one) => {
    try {
      const arrived = decode(encode(one));
      return isWriteOp(arrived) ? [arrived as WriteOp] : [];
    } catch (error) {
      if (error instanceof EncodeError) return [];
      throw error;
    }
  });
}

export const contentOf = (store: KvStore): unknown[] => [
  store.revision,
  store.bytes,
  store.leases.rows(),
  ...Array.from(store.entries(), (item) => ({ ...item })),
];
