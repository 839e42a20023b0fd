// @module-tag quick

import { expect, test } from "vitest";

import { concatBytes } from "../../runtime/index.js";
import { joinChunks, splitChunks, streamChunks } from "../../service/snapshot-chunks.js";
import { simulate } from "../../sim/index.js";
import { SEED } from "../harness/runner/depth.js";

const bytes = Uint8Array.of(1, 2, 3);

test("snapshot throttling is capped after a process pause or a disk stall", () =>
  simulate({ seed: SEED }, async ({ clock }) => {
    const atTickEnd = (fn: () => void): void => void clock.setTimeout(fn, 0);
    const hour = 3_600_000;
    let pieces = 0;
    for await (const piece of streamChunks([bytes, bytes, bytes], { clock, atTickEnd }, 1)) {
      expect(piece.length).toBeGreaterThan(0);
      if (pieces++ === 0) await clock.sleep(hour);
    }
    expect(pieces).toBe(4);
    expect(clock.now() - hour).toBeLessThanOrEqual(1000);
  }));

test("a service may mutate the chunks that it is restored from", () => {
  const stored = [concatBytes([...joinChunks([bytes])])];
  splitChunks(stored)[0]!.fill(0);
  expect(splitChunks(stored)).toEqual([bytes]);
});
