// @module-tag quick

import { expect, test } from "vitest";

import { poll } from "../../runtime/index.js";
import { simulate } from "../../sim/index.js";
import { SEED } from "../harness/runner/depth.js";

test("poll resolves to the first result, even a falsy one, and waits an interval between attempts", () =>
  simulate({ seed: SEED }, async ({ clock }) => {
    const results = [undefined, false, 0, 1] as const;
    let attempts = 0;
    const start = clock.now();
    expect(await poll(clock, { intervalMs: 10 }, () => results[attempts++])).toBe(0);
    expect(clock.now() - start).toBe(20);
  }));

test.each([
  [25, [25, 15, 5, -5]],
  [0, [0]],
])("poll gives up after a timeout of %i ms, and tells each attempt the time left", (timeoutMs, expected) =>
  simulate({ seed: SEED }, async ({ clock }) => {
    const left: number[] = [];
    expect(await poll(clock, { intervalMs: 10, timeoutMs }, (leftMs) => void left.push(leftMs))).toBeUndefined();
    expect(left).toEqual(expected);
  }),
);

test("poll rejects with the error of an attempt, or with the reason of its signal", () =>
  simulate({ seed: SEED }, async ({ clock }) => {
    const error = new Error("stop");
    await expect(poll(clock, { intervalMs: 10 }, () => Promise.reject(error))).rejects.toBe(error);
    const stop = new AbortController();
    clock.setTimeout(() => stop.abort(error), 15);
    await expect(poll(clock, { intervalMs: 10, signal: stop.signal }, () => false)).rejects.toBe(error);
  }));
