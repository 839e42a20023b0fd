// @module-tag slow

// The pages of a survey are bounded, and cover each key and lease once. A lock's key names its process.
import { expect, test } from "vitest";

import { claimOf, claimSuffix } from "../../../kvraft/client/locks/claims.js";
import { isInQueue } from "../../../kvraft/commands.js";
import { KvStore, OpKind, type WriteOp } from "../../../kvraft/internal.js";
import { leasesPage, sizesPage } from "../../../kvraft/server/survey-pages.js";
import { FIRST_EMPTY_LEASE, type SurveyPage } from "../../../kvraft/survey.js";
import { realRuntime, SLICE_WORK, workDone } from "../../../runtime/index.js";
import { NO_LIMITS } from "../../../service/internal.js";
import { Tally } from "../../../tools/cli/survey/tally.js";

const KEYS = 40_000;
const LEADER = { caller: undefined, remainingMs: () => 1 };

function storeWith(opsOf: (i: number) => WriteOp[]) {
  const store = new KvStore();
  const apply = (op: WriteOp) => store.apply(op, { rules: 3, limits: NO_LIMITS });
  for (let i = 0; i < KEYS; i++) for (const op of opsOf(i)) apply(op);
  return { store, apply };
}

/** Reads all pages, and expects that none takes a whole slice of work. */
function walk<Row>(first: string | number, page: (cursor: never) => SurveyPage<Row>): Row[] {
  const pages: (readonly Row[])[] = [];
  for (let cursor: string | number | null = first; cursor !== null;) {
    const before = workDone();
    const [next, rows] = page(cursor as never);
    expect(workDone() - before).toBeLessThan(SLICE_WORK);
    pages.push(rows);
    cursor = next;
  }
  expect(pages.length).toBeGreaterThan(2);
  return pages.flat();
}

test("pages of sizes and leases do bounded work, and cover their prefix once", () => {
  const { store, apply } = storeWith((i) => [[OpKind.put, `k/é${i}`, "value"]]);
  const sizes = walk("", (cursor) => sizesPage(store.view, "k/", cursor));
  expect([sizes.length, sizes.reduce((sum, [, , memory]) => sum + memory, 0)]).toEqual([KEYS, store.bytes]);
  apply([OpKind.grant, 7, 1000]);
  for (const key of ["a", "k/a", "k/é9", "z"]) apply([OpKind.put, key, "", 7]);
  expect(walk("", (cursor) => leasesPage(store.view, "k/", cursor, LEADER))).toEqual([[7, 1000, 1, 2, "k/a", null]]);
  // The cursor is the caller's, so it must not lead out of the prefix.
  expect(sizesPage(store.view, "z", "a")).toEqual([null, [["z", 1, expect.any(Number)]]]);
});

test("no empty lease is missed while others end between the pages", () => {
  const { store, apply } = storeWith((i) => [[OpKind.grant, 1 + i, 1000]]);
  let revoked = 0;
  const rows = walk(FIRST_EMPTY_LEASE, (cursor) => {
    apply([OpKind.revoke, ++revoked]);
    return leasesPage(store.view, "", cursor, LEADER);
  });
  expect(new Set(rows.map(([id]) => id).filter((id) => id > revoked)).size).toBe(KEYS - revoked);
});

test("a tally of more prefixes than it keeps has exact totals and largest entries", () => {
  const tally = new Tally("", 1, 2);
  for (let i = 0; i < 120_000; i++) tally.add([`${i}/k`, i === 5 ? 900 : 1, i === 5 ? 1000 : 10]);
  tally.add(["last:k", 50, 60]);
  expect(tally.total).toEqual({ keys: 120_001, bytes: 120_949, memoryBytes: 1_201_050 });
  expect(tally.largestPrefixes().map(({ prefix }) => prefix)).toEqual(["5/", "last:"]);
  expect(tally.largestKeys().map(([key]) => key)).toEqual(["5/k", "last:k"]);
});

test("any host name leaves a lock's key in its queue, and a runtime without one adds nothing", () => {
  const runtime = { ...realRuntime(), hostname: "a/b:\u001b@c.d", pid: 7, timeOfDay: () => 99 };
  const key = `locks/x/id${claimSuffix(runtime, 3)}`;
  expect([isInQueue("locks/x/", key), claimOf(key)]).toEqual([
    true,
    { host: "a_b___c.d", pid: 7, sinceMs: 99, permits: 3 },
  ]);
  expect([claimSuffix({ ...runtime, hostname: undefined }, 3), claimOf("locks/x/id")]).toEqual(["", null]);
});
