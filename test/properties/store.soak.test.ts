import * as fc from "fast-check";
import { expect, test } from "vitest";

import { ITEM_BYTES, KvStore } from "../../kvraft/index.js";
import type { StateLimits } from "../../service/index.js";
import { holds, isWholeRun } from "./property.js";
import { command, contentOf, sent } from "./store.shared.js";

const small = (max: number): fc.Arbitrary<number> => fc.oneof(fc.nat(max), fc.constant(Infinity));
const limits: fc.Arbitrary<StateLimits> = fc.record({
  valueBytes: small(40),
  stateBytes: small(8 * ITEM_BYTES),
  keys: small(5),
  historyBytes: fc.constantFrom(0, 500, 1e6),
});

const largestIn = (store: KvStore): number =>
  Math.max(0, ...Array.from(store.entries(), (item) => Buffer.byteLength(item.value)));

test("no command that a client may send makes the store throw, or exceed its limits", () => {
  let refused = 0;
  holds(
    fc.property(fc.array(fc.tuple(limits, fc.array(command, { maxLength: 20 })), { maxLength: 3 }), (phases) => {
      const store = new KvStore();
      for (const [allowed, list] of phases) {
        for (const op of sent(list)) {
          const before = { size: store.size, bytes: store.bytes, content: contentOf(store) };
          const largest = largestIn(store);
          const result = store.apply(op, { rules: 1, limits: allowed });
          // What was stored before the limits were lowered may stay, and shrink.
          expect(store.size).toBeLessThanOrEqual(Math.max(allowed.keys, before.size));
          expect(store.bytes).toBeLessThanOrEqual(Math.max(allowed.stateBytes, before.bytes));
          expect(largestIn(store)).toBeLessThanOrEqual(Math.max(allowed.valueBytes, largest));
          if (typeof result === "number" || typeof result[0] === "boolean" || result.length === 2) continue;
          refused++;
          expect(contentOf(store)).toEqual(before.content);
        }
        let counted = 0;
        for (const item of store.entries()) {
          counted += ITEM_BYTES + Buffer.byteLength(item.key) + Buffer.byteLength(item.value);
        }
        expect(store.bytes).toBe(counted);
      }
    }),
    500,
  );
  if (isWholeRun) expect(refused).toBeGreaterThan(100);
});
