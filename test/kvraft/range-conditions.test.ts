import { expect, test } from "vitest";

import { isWriteOp } from "../../kvraft/command-checks.js";
import { touchedByWrite } from "../../kvraft/command-table.js";
import { MAX_TRANSACTION_RANGES, RANGE } from "../../kvraft/commands.js";
import { OpKind, type RangeCondition, type WriteOp } from "../../kvraft/index.js";
import { SortedList } from "../../kvraft/store/tree/sorted-list.js";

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
