import { expect, test } from "vitest";

import { Pipe, simulate } from "../../sim/internal.js";
import { SEED } from "../harness/runner/depth.js";

/** When each transfer, begun at a time and of a size, is through a pipe of 100 bytes a millisecond. */
function endsOf(
  transfers: readonly (readonly [atMs: number, bytes: number])[],
  during?: (pipe: Pipe) => void,
): Promise<number[]> {
  return simulate({ seed: SEED }, async ({ clock }) => {
    const pipe = new Pipe(clock, 100);
    const ends = transfers.map(
      ([atMs, bytes]) =>
        new Promise<number>((resolve) => {
          clock.setTimeout(() => pipe.send(bytes, () => resolve(Math.round(clock.now() * 1000) / 1000)), atMs);
        }),
    );
    if (during !== undefined) clock.setTimeout(() => during(pipe), 5);
    return Promise.all(ends);
  });
}

test("a single transfer gets the full bandwidth", async () => {
  expect(
    await endsOf([
      [0, 1000],
      [20, 500],
    ]),
  ).toEqual([10, 25]);
});

test("transfers share the bandwidth evenly, so a small one overtakes a large one", async () => {
  expect(
    await endsOf([
      [0, 10_000],
      [10, 100],
    ]),
  ).toEqual([101, 12]);
  expect(
    await endsOf([
      [0, 1000],
      [0, 1000],
      [0, 1000],
    ]),
  ).toEqual([30, 30, 30]);
});

test("a bandwidth change also applies to transfers in flight", async () => {
  expect(await endsOf([[0, 1000]], (pipe) => void (pipe.bytesPerMs = 50))).toEqual([15]);
  expect(await endsOf([[0, 1000]], (pipe) => void (pipe.bytesPerMs = Infinity))).toEqual([5]);
});
