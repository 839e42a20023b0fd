import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";

import { describe, expect, test } from "vitest";

import type { WriteOp } from "../../kvraft/index.js";
import { encode, decode } from "../../runtime/index.js";
import { LimitedStore } from "./limits.shared.js";

describe("memory of the store", () => {
  setFlagsFromString("--expose-gc");
  const collect = runInNewContext("gc") as () => void;
  const heap = (): number => {
    // Garbage that the first collection finds may have kept more objects alive.
    for (let i = 0; i < 2; i++) collect();
    return process.memoryUsage().heapUsed;
  };

  test("small values written in batches do not retain the strings of their batches", () => {
    const store = new LimitedStore();
    const before = heap();
    const batch = 64;
    const requests = 4000;
    for (let request = 0; request < requests; request++) {
      const ops = Array.from({ length: batch }, (_, i) => [
        1,
        i === 0 ? `kept/${request}` : `again/${i}`,
        "v".repeat(60),
      ]);
      for (const op of decode(encode(ops)) as WriteOp[]) store.apply(op);
    }
    // With slices of the batches it is 6 KB a key.
    expect((heap() - before) / requests).toBeLessThan(700);
  });

  test("a string that grows by single characters takes a few times its size", () => {
    const store = new LimitedStore();
    const before = heap();
    const length = 500_000;
    for (let i = 0; i < length; i++) store.append("x", "é");
    // V8 needs some 60 bytes for each character until it joins them.
    expect((heap() - before) / length).toBeLessThan(8);
    expect(store.query("x")?.[1]).toBe(length);
  });
});
