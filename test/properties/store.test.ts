import * as fc from "fast-check";
import { expect, test } from "vitest";

import { KvStore } from "../../kvraft/index.js";
import { holds, isWholeRun } from "./property.js";
import { command, contentOf, sent } from "./store.shared.js";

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
    300,
  );
  if (isWholeRun) expect(mostParts).toBeGreaterThan(2);
});
