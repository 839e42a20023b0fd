// @module-tag slow

import { isDeepStrictEqual } from "node:util";

import { expect, test } from "vitest";

import { KvStore, OpKind, type WriteOp } from "../../kvraft/internal.js";
import { decode, encode, SeededRandom } from "../../runtime/index.js";
import { NO_LIMITS } from "../../service/internal.js";
import { ModelStore } from "../../tools/sweep/invariants/model-store.js";
import { randomKey, randomText, randomValue } from "../harness/contents.js";
import { byDepth, SEED } from "../harness/runner/depth.js";

test.each([1, 2, 3, 4])("a store of version %i keeps every kind of key and value as its model does", async (rules) => {
  const random = new SeededRandom(SEED + rules);
  const keys = Array.from({ length: 40 }, () => randomKey(random));
  const context = { rules, limits: NO_LIMITS };
  const store = new KvStore();
  const model = new ModelStore();
  const isWhole = (key: string) => isDeepStrictEqual(store.query(key)?.[0], model.items.get(key)?.value);

  for (let round = 1; round <= byDepth(500, 5000); round++) {
    const key = keys[random.int(0, keys.length - 1)];
    const op: WriteOp =
      round % 4 === 0 ? [OpKind.append, key, randomText(random)] : [OpKind.put, key, randomValue(random, Infinity)];
    expect(store.apply(decode(encode(op)), context)).toEqual(model.apply(op, context));
    expect(isWhole(key), `the value of round ${round}`).toBe(true);
    if (round % 50 !== 0) continue;
    await store.restore(Array.from(store.snapshot(), (chunk) => new Uint8Array(chunk)));
    expect(keys.every(isWhole), `the snapshot of round ${round}`).toBe(true);
  }
});
