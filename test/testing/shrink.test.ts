import { expect, test } from "vitest";

import { KvraftError } from "../../runtime/index.js";
import { chaosFaultsOf, type Run } from "../../testing/run.js";
import { shrink } from "../../testing/shrink.js";

/** Shrinks a run with `count` faults that fails if it has all of `causes`. */
async function shrinkTo(count: number, causes: readonly number[], events = 1) {
  const tried: string[] = [];
  const runOf = (faults: readonly number[]): Run => {
    const fails = causes.every((cause) => faults.includes(cause));
    const failure = fails ? { error: new KvraftError("LOST", "an order was lost") } : undefined;
    return { faults: faults.map((number) => ({ number })), report: { events }, failure } as Run;
  };
  const { run, isMinimal } = await shrink(runOf(Array.from({ length: count }, (_, i) => i)), async (faults) => {
    tried.push(faults.join());
    return runOf(faults);
  });
  return { faults: chaosFaultsOf(run), isMinimal, tried };
}

test.each([[[]], [[3]], [[49]], [[0, 49]], [[7, 8, 30]]])(
  "shrinking finds the faults %j, and repeats no run",
  async (causes) => {
    const { faults, isMinimal, tried } = await shrinkTo(50, causes);
    expect({ faults, isMinimal }).toEqual({ faults: causes, isMinimal: true });
    expect(new Set(tried).size).toBe(tried.length);
  },
);

test("shrinking tries no fault first, and then the latest faults alone", async () => {
  expect((await shrinkTo(5, [2])).tried).toEqual(["", "4", "3", "2"]);
});

test("a search that reaches its limit keeps a failing run, and does not call it minimal", async () => {
  const { faults, isMinimal, tried } = await shrinkTo(5, [1, 3], 1_000_000);
  expect({ faults, isMinimal, runs: tried.length }).toEqual({ faults: [0, 1, 2, 3, 4], isMinimal: false, runs: 2 });
});
