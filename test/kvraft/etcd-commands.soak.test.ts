import { describe, expect, test } from "vitest";

import { RangeFlag, SortOrder, SortTarget } from "../../kvraft/internal.js";
import { filled, put, range, remove } from "./etcd-commands.shared.js";

describe("large ranges", () => {
  const COUNT = 60_000;

  test("a read takes many slices and sees one revision, while its keys are rewritten and deleted", () => {
    const store = filled(COUNT);
    store.limits = { ...store.limits, historyBytes: 0 };
    let slices = 0;
    const [revision, rows, more, count] = store.read(range("k", "l"), () => {
      store.txn(put("k059999", "new"), remove(`k0${50 + slices++}`, "k059"));
    });
    expect(slices).toBeGreaterThan(COUNT / 10_000);
    expect([revision, rows.length, more, count]).toEqual([COUNT, COUNT, false, COUNT]);
    expect(rows.at(-1)[1]).toBe("v");
  });

  test("a page counts its range without a pause, also at an earlier revision, and sorting pauses", () => {
    const store = filled(COUNT);
    store.txn(remove("k000001"), put("k000000", "new"), put("ka"), put("kb"));
    let slices = 0;
    const read = (options: object) => store.read(range("k", "l", { limit: 2, ...options }), () => void slices++);
    expect(read({ at: COUNT })).toMatchObject([COUNT + 1, [{ 0: "k000000", 1: "v" }, { 0: "k000001" }], true, COUNT]);
    expect(read({ flags: RangeFlag.countOnly })).toEqual([COUNT + 1, [], false, COUNT + 1]);
    expect(slices).toBe(0);
    const [, rows] = read({ order: SortOrder.descend, target: SortTarget.created, limit: 3 });
    expect(rows.map(([key]: string[]) => key)).toEqual(["ka", "kb", "k059999"]);
    expect(slices).toBeGreaterThan(COUNT / 10_000);
  });
});
