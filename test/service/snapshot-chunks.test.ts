import { expect, test } from "vitest";

import { concatBytes } from "../../runtime/index.js";
import { joinChunks, splitChunks, streamChunks } from "../../service/snapshot-chunks.js";
import { simulate } from "../../sim/index.js";

const bytes = Uint8Array.of(1, 2, 3);

test("a snapshot does not rest for long because its process slept, or its disk hung", () =>
  simulate({ seed: 1 }, async ({ clock }) => {
    const atTurnEnd = (fn: () => void): void => void clock.setTimeout(fn, 0);
    const hour = 3_600_000;
    let pieces = 0;
    for await (const piece of streamChunks([bytes, bytes, bytes], { clock, atTurnEnd }, 1)) {
      expect(piece.length).toBeGreaterThan(0);
      if (pieces++ === 0) await clock.sleep(hour);
    }
    expect(pieces).toBe(4);
    expect(clock.now() - hour).toBeLessThanOrEqual(1000);
  }));

test("a service may change the parts that it is restored from", () => {
  const stored = [concatBytes([...joinChunks([bytes])])];
  splitChunks(stored)[0]!.fill(0);
  expect(splitChunks(stored)).toEqual([bytes]);
});
