import { expect, test } from "vitest";

import { isWriteOp } from "../../../kvraft/command-checks.js";
import { touchedByWrite } from "../../../kvraft/command-table.js";
import { MAX_TRANSACTION_RANGES, RANGE } from "../../../kvraft/commands.js";
import { KvStore, OpKind, type RangeCondition, type SimpleOp, type WriteOp } from "../../../kvraft/internal.js";
import { SortedList } from "../../../kvraft/store/tree/sorted-list.js";
import { NO_LIMITS } from "../../../service/internal.js";
import { simulate } from "../../../sim/index.js";
import { ModelStore } from "../../../tools/sweep/invariants/model-store.js";
import { randomWrites } from "../../harness/random-writes.js";
import { FIRST_SEEDS, FIXED_SEED } from "../../harness/runner/depth.js";

test("checking a range again reads only the blocks that have changed", () => {
  const list = new SortedList<{ key: string; modified: number }>();
  let reads = 0;
  const itemOf = (key: string, modified: number) => ({
    key,
    get modified() {
      reads++;
      return modified;
    },
  });
  for (let i = 0; i < 20_000; i++) list.add(itemOf(String(100_000 + i), 1));
  expect([...list.modifiedAfter(1, "", "")]).toEqual([]);
  list.add(itemOf("110000x", 2));
  reads = 0;
  expect([...list.modifiedAfter(1, "", "")].map(({ key }) => key)).toEqual(["110000x"]);
  expect(reads).toBeLessThan(300);
});

test("a range condition and an increment need the right to read, and a transaction's ranges are limited", () => {
  const range: RangeCondition = ["a/", RANGE, 0, 0, "", ""];
  const withRanges = (length: number): WriteOp => [OpKind.transaction, Array.from({ length }, () => range), [], []];
  expect(touchedByWrite(withRanges(1)).read).toEqual(["a/"]);
  expect(touchedByWrite([OpKind.increment, "n", 1])).toEqual({ read: ["n"], write: ["n"] });
  expect([0, 1].map((more) => isWriteOp(withRanges(MAX_TRANSACTION_RANGES + more)))).toEqual([true, false]);
});

test.each(FIRST_SEEDS)(
  "range conditions, increments and puts with a TTL agree with the model, also after a restore (seed %i)",
  { tags: "slow" },
  (seed) =>
    simulate({ seed }, async ({ random }) => {
      const context = { rules: 2, limits: { ...NO_LIMITS, historyBytes: 1e6 } };
      const model = new ModelStore();
      let store = new KvStore();
      const outcomes = new Set<unknown>();
      for (let i = 1; i <= 400; i++) {
        const key = `a/${random.int(0, 6)}`;
        const revision = Math.max(0, model.revision - random.int(0, 6));
        const range: RangeCondition = ["a/", RANGE, model.at(revision, "a/").length, revision, "", ""];
        const timed: SimpleOp = [OpKind.put, key, "1", 1000 + i, 500];
        // The last step is often refused, which rolls back the new lease.
        const steps: SimpleOp[] = [timed, [OpKind.putIf, `b/${i % 7}`, "2", 0, random.int(1, 12)]];
        const own: WriteOp[] = [
          [OpKind.transaction, [range], steps, []],
          [OpKind.increment, key, random.int(-3, 3)],
          [OpKind.putIf, key, "7", 0, 2000 + i, 500],
        ];
        for (const op of [...randomWrites(random, 2100), own[i % 3]!]) {
          const result = store.apply(op, context);
          expect(JSON.stringify(result)).toBe(JSON.stringify(model.apply(op, context)));
          if (op === own[0]) outcomes.add((result as readonly unknown[])[0]);
        }
        if (i % 100 > 0) continue;
        while (store.work());
        expect(store.leases.size).toBe(model.leases.size);
        const chunks = Array.from(store.snapshot(), (chunk) => new Uint8Array(chunk));
        await (store = new KvStore()).restore(chunks);
      }
      if (seed === FIXED_SEED) expect(outcomes.size).toBe(3);
    }),
);
