// @module-tag slow

import * as fc from "fast-check";
import { expect, test } from "vitest";

import { isWriteOp, ITEM_BYTES, KvStore, OpKind, type WriteOp } from "../../kvraft/internal.js";
import { decode, encode, EncodeError, SeededRandom, type Random } from "../../runtime/index.js";
import { NO_LIMITS, type StateLimits } from "../../service/internal.js";
import { randomBytes, randomKey, randomText, textOfSize } from "../harness/contents.js";
import { byDepth } from "../harness/runner/depth.js";
import { holds } from "./property.js";
import { leaseRowsOf } from "../harness/leases.js";

const LARGE = 150_000;
const drawn = <T>(draw: (random: Random) => T): fc.Arbitrary<T> =>
  fc.noBias(fc.nat()).map((seed) => draw(new SeededRandom(seed)));
const text = fc.oneof(
  { weight: 6, arbitrary: drawn(randomText) },
  // Lone surrogates, which must be rejected.
  { weight: 2, arbitrary: fc.constantFrom("\ud83d", "\udca9", "💩", "é", "漢") },
  // These make snapshots with several chunks.
  { weight: 1, arbitrary: drawn((random) => textOfSize(random, LARGE)) },
);
const key = fc.oneof(
  { weight: 5, arbitrary: fc.constantFrom("a", "b", "c", "") },
  { weight: 1, arbitrary: fc.oneof(text, drawn(randomKey)) },
);
const value = fc.oneof({ weight: 4, arbitrary: text }, { weight: 1, arbitrary: drawn(randomBytes) });
const whatever = fc.oneof(value, fc.integer({ min: -1, max: 5 }), fc.constant(null));

/** A write from an untrusted client: often valid, sometimes not. */
const simple = fc.oneof(
  { weight: 8, arbitrary: fc.tuple(fc.constantFrom(OpKind.put, OpKind.append), key, value) },
  { weight: 2, arbitrary: fc.tuple(fc.constant(OpKind.delete), key) },
  { weight: 3, arbitrary: fc.tuple(fc.constant(OpKind.putIf), key, value, fc.nat(4)) },
  {
    weight: 2,
    arbitrary: fc.tuple(fc.constant(OpKind.deleteRange), key, fc.constantFrom("", "b"), fc.constantFrom("", "c")),
  },
  { weight: 1, arbitrary: fc.tuple(fc.constant(OpKind.grant), fc.nat(3), fc.nat(9)) },
  { weight: 1, arbitrary: fc.tuple(fc.constant(OpKind.revoke), fc.nat(3)) },
  { weight: 2, arbitrary: fc.tuple(fc.constant(OpKind.putFor), key, value, fc.nat(3), fc.nat(9)) },
  { weight: 1, arbitrary: fc.tuple(fc.constant(OpKind.put), key, value, fc.nat(3)) },
  { weight: 1, arbitrary: fc.array(whatever, { maxLength: 5 }) },
);
const condition = fc.tuple(key, fc.nat(3), fc.constantFrom("=", "!=", "<", ">", "~"), whatever);
const steps = fc.array(
  fc.oneof({ weight: 5, arbitrary: simple }, { weight: 1, arbitrary: fc.tuple(fc.constant(OpKind.get), key) }),
  {
    maxLength: 5,
  },
);
const transaction = fc.tuple(fc.constant(OpKind.transaction), fc.array(condition, { maxLength: 2 }), steps, steps);
const command = fc.oneof({ weight: 4, arbitrary: simple }, { weight: 1, arbitrary: transaction });

/** Commands as they come out of the log. What cannot be sent never gets there. */
function sent(list: readonly unknown[]): WriteOp[] {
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

const contentOf = (store: KvStore, leases = leaseRowsOf(store)): unknown[] => [
  store.revision,
  store.bytes,
  leases,
  ...Array.from(store.entries(), (item) => ({ ...item })),
];

test("a snapshot is a point-in-time view, whatever is written between its chunks", () => {
  const free = { rules: 1, limits: { valueBytes: Infinity, stateBytes: Infinity, keys: Infinity, historyBytes: 1e6 } };
  let mostParts = 0;
  holds(
    fc.property(fc.array(command, { maxLength: 40 }), fc.array(fc.nat(40), { maxLength: 3 }), (list, moments) => {
      const store = new KvStore();
      const snapshots: { next: () => void; parts: Uint8Array[]; content: unknown[] }[] = [];
      const take = (): void => {
        const state = store.snapshot()[Symbol.iterator]();
        const parts: Uint8Array[] = [];
        const next = (): void => {
          const part = state.next();
          if (part.done !== true) parts.push(new Uint8Array(part.value));
        };
        snapshots.push({ next, parts, content: contentOf(store) });
      };
      for (const [i, op] of sent(list).entries()) {
        if (moments.includes(i)) take();
        store.apply(op, free);
        for (const { next } of snapshots) if (i % 3 === 0) next();
      }
      take();
      for (const { next, parts, content } of snapshots) {
        for (let count = -1; count < parts.length; next()) count = parts.length;
        const restored = new KvStore();
        restored.apply([1, "was here before", "x"], free);
        void restored.restore(parts);
        expect(contentOf(restored)).toEqual(content);
        mostParts = Math.max(mostParts, parts.length);
      }
    }),
    byDepth(100, 300),
    () => expect(mostParts).toBeGreaterThan(2),
  );
});

test("the store returns what was put and appended, under any key", () => {
  const context = { rules: 4, limits: NO_LIMITS };
  const anyText = drawn((random) => randomText(random, Infinity));
  holds(
    fc.property(drawn(randomKey), anyText, anyText, (name, start, end) => {
      const store = new KvStore();
      store.apply([OpKind.put, name, start], context);
      store.apply([OpKind.append, name, end], context);
      expect(store.query(name)[0] === start + end).toBe(true);
    }),
    300,
  );
});

const small = (max: number): fc.Arbitrary<number> => fc.oneof(fc.nat(max), fc.constant(Infinity));
const limits: fc.Arbitrary<StateLimits> = fc.record({
  valueBytes: small(40),
  stateBytes: small(8 * ITEM_BYTES),
  keys: small(5),
  historyBytes: fc.constantFrom(0, 500, 1e6),
});

const largestIn = (store: KvStore): number =>
  Math.max(0, ...Array.from(store.entries(), (item) => Buffer.byteLength(item.value)));

/**
 * Returns what a refusal of `op` must leave unchanged. In cluster version 1, a rollback can lose a lease that is
 * dedicated to a key, because its replicas must agree with release 0.1.0.
 */
function keptByRefusal(store: KvStore, op: WriteOp, rules: number): unknown[] {
  if (rules > 1 || op[0] !== OpKind.transaction) return contentOf(store);
  const sharedLeases = leaseRowsOf(store).filter(([, , isDedicated]) => !isDedicated);
  return contentOf(store, sharedLeases);
}

test.each([1, 2, 3, 4])("no client's command makes a store of version %i throw, or exceed its limits", (rules) => {
  let refused = 0;
  holds(
    fc.property(fc.array(fc.tuple(limits, fc.array(command, { maxLength: 20 })), { maxLength: 3 }), (phases) => {
      const store = new KvStore();
      for (const [allowed, list] of phases) {
        for (const op of sent(list)) {
          const before = { size: store.size, bytes: store.bytes, content: keptByRefusal(store, op, rules) };
          const largest = largestIn(store);
          const result = store.apply(op, { rules, limits: allowed });
          // What was stored before the limits were lowered may stay, and shrink.
          expect(store.size).toBeLessThanOrEqual(Math.max(allowed.keys, before.size));
          expect(store.bytes).toBeLessThanOrEqual(Math.max(allowed.stateBytes, before.bytes));
          expect(largestIn(store)).toBeLessThanOrEqual(Math.max(allowed.valueBytes, largest));
          if (typeof result === "number" || typeof result[0] === "boolean" || result.length === 2) continue;
          refused++;
          expect(keptByRefusal(store, op, rules)).toEqual(before.content);
        }
        // Later versions add surcharges to this sum.
        if (rules > 1) continue;
        let counted = 0;
        for (const item of store.entries()) {
          counted += ITEM_BYTES + Buffer.byteLength(item.key) + Buffer.byteLength(item.value);
        }
        expect(store.bytes).toBe(counted);
      }
    }),
    byDepth(150, 500),
    () => expect(refused).toBeGreaterThan(byDepth(30, 100)),
  );
});
