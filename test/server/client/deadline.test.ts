// @module-tag quick

import { expect, test } from "vitest";

import { randomBytes, TimeoutError, withClock, type Clock, type Runtime } from "../../../runtime/index.js";
import { Deadline, untilConnected } from "../../../server/client/deadline.js";
import { simulate } from "../../../sim/index.js";
import type { TcpEnd } from "../../../transport/index.js";
import { SEED } from "../../harness/runner/depth.js";

const onClock = (tell: (clock: Clock) => Promise<void>) => () => simulate({ seed: SEED }, ({ clock }) => tell(clock));

/** Polls in vain, and returns the time that each attempt was given. */
async function attemptsUnder(deadline: Deadline): Promise<number[]> {
  const attempts: number[] = [];
  expect(await deadline.poll(40, async (leftMs) => void attempts.push(leftMs))).toBeUndefined();
  return attempts;
}

test(
  "a poll gets only the time that is left, and makes no attempt without time",
  onClock(async (clock) => {
    const deadline = new Deadline(clock, 1000);
    await clock.sleep(900);
    expect(await attemptsUnder(deadline)).toEqual([100, 60, 20]);
    expect([deadline.leftMs(), await attemptsUnder(deadline)]).toEqual([0, []]);
  }),
);

test(
  "a step starts the timeout again",
  onClock(async (clock) => {
    const deadline = new Deadline(clock, 1000);
    await clock.sleep(900);
    expect([deadline.step().leftMs(), deadline.step(300).leftMs(), deadline.leftMs()]).toEqual([1000, 300, 100]);
  }),
);

test.each([
  { earlyMs: 1, waits: [100] },
  { earlyMs: 30, waits: [100, 30] },
])("a wait for a connection that ends $earlyMs ms early lasts for $waits ms", ({ earlyMs, waits }) =>
  onClock(async (clock) => {
    const seen: number[] = [];
    const ready = async ({ timeoutMs }: { timeoutMs: number }): Promise<never> => {
      await clock.sleep(seen.push(timeoutMs) === 1 ? timeoutMs - earlyMs : timeoutMs);
      throw new TimeoutError("no connection", false);
    };
    const deadlines = [new Deadline(clock, 5000), new Deadline(clock, 100)];
    await expect(untilConnected({ ready } as unknown as TcpEnd, deadlines)).rejects.toThrow(TimeoutError);
    expect(seen).toEqual(waits);
  })(),
);

test("a runtime on another clock keeps the randomness that it has inherited", () => {
  const runtime: Runtime = Object.create({ random: {}, randomBytes: (count: number) => new Uint8Array(count).fill(7) });
  const other = withClock(runtime, {} as Clock);
  expect([other.random, randomBytes(other, 2)]).toEqual([runtime.random, Uint8Array.of(7, 7)]);
});
