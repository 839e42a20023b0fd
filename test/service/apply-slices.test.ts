import { expect, test } from "vitest";

import { charge, Internal, mustPause, SLICE_WORK, type Steps } from "../../runtime/index.js";
import { ApplySlices } from "../../service/server/apply-slices.js";

const COMMAND_WORK = 32;

/**
 * Applies entries whose commands each advance the clock by `commandMs`. Returns the number of commands in each turn.
 */
async function commandsPerTurn(entries: number, commands: number, commandMs: number): Promise<number[]> {
  let now = 0;
  const turns = [0];
  const clock = {
    now: () => now,
    setTimeout: (run: () => void) =>
      setImmediate(() => {
        turns.push(0);
        run();
      }),
    clearTimeout: clearImmediate,
  };
  function* entry(): Steps {
    for (let i = 0; i < commands; i++) {
      if (mustPause()) yield;
      charge(COMMAND_WORK);
      now += commandMs;
      turns[turns.length - 1]++;
    }
  }
  const slices = new ApplySlices(
    { clock } as never,
    () => ({ killed: false }) as never,
    () => 0,
  );
  for (let i = 0; i < entries; i++) {
    if (slices.isSpent) await slices.pause();
    await slices.run(entry(), () => {});
  }
  slices.stop();
  return turns;
}

test("if no time passes, as in a simulation, only its work ends a slice", async () => {
  const perSlice = SLICE_WORK / COMMAND_WORK;
  expect(await commandsPerTurn(1, 2 * perSlice + 1, 0)).toEqual([perSlice, perSlice, 1]);
});

test.each([
  [1, 1000],
  [1000, 1],
])("a slow slice ends early, with %i entries of %i commands", async (entries, commands) => {
  const turns = await commandsPerTurn(entries, commands, 1);
  expect(Math.max(...turns)).toBeLessThan(50);
  expect(turns.reduce((sum, count) => sum + count)).toBe(1000);
});

test("the heap's guard learns how much of the log is left, whatever the heap has grown by so far", () => {
  const status = { appliedIndex: 0, lastIndex: 0 };
  let bytesLeft = (): number => NaN;
  const runtime = { [Internal.guardHeap]: (_, following) => void (bytesLeft = following) };
  const slices = new ApplySlices(
    runtime as never,
    () => status as never,
    () => 4000,
  );
  expect(bytesLeft()).toBe(0);
  slices.heapGuard.beginLoad(10);
  Object.assign(status, { appliedIndex: 20, lastIndex: 50 });
  expect(bytesLeft()).toBe(3000);
});
