import { describe, expect, test } from "vitest";

import { ParsedTxn } from "../../etcd/kv-requests.js";
import type { TxnRequest } from "../../etcd/messages.js";
import { isEtcdOp } from "../../kvraft/etcd-checks.js";
import { MAX_TXN_DEPTH, OpKind } from "../../kvraft/internal.js";
import { SeededRandom } from "../../runtime/index.js";
import { compare, put, range, remove, txn, type Step } from "../harness/sim/etcd-requests.js";
import { SEED } from "../harness/runner/depth.js";

const times = <T>(length: number, make: (i: number) => T): T[] => Array.from({ length }, (_, i) => make(i));
const gets = (length: number): Step[] => times(length, () => range("a"));
const nested = (depth: number): TxnRequest => txn(depth === 1 ? [] : [nested(depth - 1)]);

function errorOf(request: TxnRequest): string {
  try {
    return isEtcdOp([OpKind.etcdTxn, ...new ParsedTxn(request).branches]) ? "none" : "the leader would refuse it";
  } catch (error) {
    return (error as Error).message.replace("etcdserver: ", "");
  }
}

const NO_KEY = "key is not provided";
const TOO_MANY = "too many operations in txn request";
const DUPLICATE = "duplicate key given in txn request";

describe("the validation of a transaction", () => {
  test.each<[string, TxnRequest, string]>([
    ["a comparison without a key", txn([null], [], compare("")), NO_KEY],
    ["a range without a key", txn([range("", { sortOrder: 3 })]), NO_KEY],
    ["a delete without a key", txn([], [remove("", "\0")]), NO_KEY],
    ["the longest key", txn([put("k".repeat(8192))]), "none"],
    ["a longer key", txn([put("k".repeat(8193))]), "request is too large"],
    ["an empty step", txn([null, put("")]), "key not found"],
    ["an ignored value", txn([put("a", "x", { ignoreValue: true, ignoreLease: true, lease: 1 })]), "value is provided"],
    ["an ignored lease", txn([put("a", "x", { ignoreLease: true, lease: 1 })]), "lease is provided"],
    ["an unknown sort order", txn([range("a", { sortOrder: -1 })]), "invalid sort option"],
    ["an unknown sort target", txn([range("a", { sortTarget: 5 })]), "invalid sort option"],
    ["128 steps in each branch", txn(gets(128), gets(128)), "none"],
    ["129 steps", txn([null], gets(129)), TOO_MANY],
    ["128 steps with nested ones", txn([txn(gets(28))], gets(100)), "none"],
    ["129 steps with nested ones", txn([txn(gets(29))], gets(100)), TOO_MANY],
    ["the deepest nesting", nested(MAX_TXN_DEPTH), "none"],
    ["deeper nesting", nested(MAX_TXN_DEPTH + 1), TOO_MANY],
    ["4,096 steps in all", txn(times(64, () => txn(gets(63)))), "none"],
    [
      "more steps in all",
      txn(
        times(64, () => txn(gets(63))),
        gets(1),
      ),
      TOO_MANY,
    ],
    ["a duplicate before an invalid step", txn([put("a"), put("a")], [put("")]), NO_KEY],
    ["two puts of a key", txn([], [put("a"), put("a")]), DUPLICATE],
    ["a put in each branch", txn([txn([put("a")], [put("a")])], [put("a")]), "none"],
    ["a put in two nested transactions", txn([txn([put("a")]), txn([], [put("a")])]), DUPLICATE],
    ["a nested put in a deleted range", txn([txn([put("b")]), remove("a", "c")]), DUPLICATE],
    ["a put after a nested delete", txn([txn([remove("a")]), txn([put("a")])]), DUPLICATE],
    ["a nested put before a nested delete", txn([txn([put("a")]), txn([remove("a")])]), "none"],
    ["a put and a delete without an end", txn([remove("a", "\0"), put("b")]), "none"],
  ])("judges %s as etcd does", (_name, request, expected) => {
    expect(errorOf(request)).toBe(expected);
  });

  test("finds a put among overlapping deletes exactly if one of them covers it", { tags: "slow" }, () => {
    const random = new SeededRandom(SEED);
    const key = (): string => "abcdefgh"[random.int(0, 7)] + "\0".repeat(random.int(0, 1));
    for (let i = 0; i < 4000; i++) {
      const deletes = times(random.int(1, 5), () => remove(key(), random.int(0, 3) ? key() : ""));
      const target = key();
      const isCovered = deletes.some((each) => each.key <= target && target < (each.rangeEnd || `${each.key}\0`));
      expect(errorOf(txn([...deletes, put(target)]))).toBe(isCovered ? DUPLICATE : "none");
    }
  });

  test("turns any numbers into a command that the leader accepts", () => {
    const numbers = [-Number.MAX_SAFE_INTEGER, -1, -0, 0, 1, 3, 4, 5, Number.MAX_SAFE_INTEGER];
    for (const n of numbers) {
      const filters = { minModRevision: n, maxModRevision: n, minCreateRevision: n, maxCreateRevision: n };
      const steps = [range("\xff", { limit: n, revision: n, ...filters }), put("a", "", { lease: n })];
      const operands = { version: n, createRevision: n, modRevision: n, lease: n };
      const compares = numbers.flatMap((target) =>
        numbers.map((result) => compare("a", { target, result, ...operands })),
      );
      expect(errorOf(txn(steps, [put("a", Uint8Array.of(255), { lease: -(2n ** 63n) })], ...compares))).toBe("none");
    }
  });
});
