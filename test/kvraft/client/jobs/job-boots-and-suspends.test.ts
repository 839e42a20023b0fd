// @module-tag slow

import { uptime } from "node:os";

import { describe, expect, test } from "vitest";

import { Internal, realRuntime } from "../../../../runtime/index.js";
import {
  DAY,
  expectCaughtUp,
  expectOnTime,
  HOUR,
  JUST_BOOTED_MS,
  PERIOD,
  type Process,
  range,
  type Scene,
  scene,
  sceneAt,
  settle,
  START,
} from "./scene.js";

describe("if the clock is set after the boot", () => {
  const BEHIND_MS = 14 * HOUR;
  const booted = (tell: (scene: Scene) => Promise<void>) => sceneAt(JUST_BOOTED_MS, tell);

  test.each([1, 2, 3])("a daily job of %d processes runs on time", (count) =>
    booted(async (s) => {
      s.skippedMs = DAY - 20 * PERIOD;
      const processes: Process[] = [];
      for (let i = 0; i < count; i++) processes.push(await s.join(-BEHIND_MS, {}, DAY));
      for (const each of processes) each.wrongMs = 0;
      await s.pass(21);
      expect(s.runs).toEqual([{ dueMs: START + DAY, atMs: expect.closeTo(START + DAY, -3) }]);
      expect(s.reports[0]).toContain("jumped 14 hours forward, which the job ignores for 2 minutes");
    }),
  );

  test("a daily job that was created just ahead of its first period still runs that period", () =>
    booted(async (s) => {
      s.skippedMs = DAY - 20 * PERIOD;
      (await s.join(3 * HOUR, {}, DAY)).wrongMs = 0;
      await s.pass(21);
      expect(s.runs).toEqual([{ dueMs: START + DAY, atMs: expect.closeTo(START + DAY, -3) }]);
    }));

  test.each([
    [false, range(1, 200)],
    [true, [100, 200]],
  ])("an older job makes up its downtime (skipMissed: %s)", (skipMissed, expected) =>
    booted(async (s) => {
      await (await s.join(0, {}, HOUR)).job.close();
      s.skippedMs = 200.5 * HOUR;
      (await s.join(-100 * HOUR, { skipMissed }, HOUR)).wrongMs = 0;
      await s.pass(8);
      expect(s.runs.map(({ dueMs }) => (dueMs - START) / HOUR)).toEqual(expected);
    }),
  );

  test("the real runtime knows the time since the boot", () => {
    const beforeMs = uptime() * 1000;
    const uptimeMs = realRuntime()[Internal.uptimeMs]();
    expect(uptimeMs).toBeGreaterThanOrEqual(beforeMs);
    expect(uptimeMs).toBeLessThanOrEqual(uptime() * 1000);
  });

  test("a wrong step that is undone within a period runs no period early", () =>
    booted(async (s) => {
      await (await s.join()).job.close();
      const first = await s.join();
      await s.pass(1.1);
      first.wrongMs = DAY;
      await s.pass(0.95);
      first.wrongMs = 0;
      await s.pass(2.1);
      expect(s.periods).toEqual([1, 2, 3, 4]);
    }));

  test("a clock that is set in two steps is followed twice", () =>
    booted(async (s) => {
      const first = await s.join(-30 * DAY);
      for (const wrongMs of [-BEHIND_MS, 0]) {
        first.wrongMs = wrongMs;
        await settle(s);
      }
      expect(s.periods.slice(-14)).toEqual(range(1, 14));
      // Each of the three clocks has run only the periods since the creation.
      expect(s.periods.length).toBeLessThanOrEqual(7 + 14 + 14);
    }));

  test("a majority still outvotes a process whose new time is wrong", () =>
    booted(async (s) => {
      const first = await s.join();
      for (let i = 0; i < 2; i++) await s.join();
      first.wrongMs = 30 * DAY;
      await s.pass(3.2);
      expectOnTime(s);
    }));
});

describe.each([1, 2, 3])("after a suspend that the runtime reports, a job of %d Clerks", (clerks) => {
  const sleepFor = async (s: Scene, sleptMs: number): Promise<void> => {
    for (let i = 0; i < clerks; i++) await s.join(0, {}, DAY);
    await s.runtime.clock.sleep(HOUR);
    s.suspendedMs += sleptMs;
    await s.runtime.clock.sleep(120_000);
  };

  test("runs on time, and blames no clock", () =>
    scene(async (s) => {
      await sleepFor(s, 23 * HOUR - 60_000);
      expect(s.runs).toEqual([{ dueMs: START + DAY, atMs: expect.closeTo(START + DAY, -3) }]);
      expect(s.reports).toEqual([]);
    }));

  test("runs the periods that it has missed", () =>
    scene(async (s) => {
      await sleepFor(s, 3 * DAY);
      expect(s.runs.map(({ dueMs }) => (dueMs - START) / DAY)).toEqual([1, 2, 3]);
      expect(s.reports).toEqual([]);
    }));
});

describe("a suspend that the runtime reports", () => {
  /** With this option, a process keeps the job's lock through a short suspend. */
  const keepsLock = { ttlMs: HOUR };

  test("moves the time of a majority that has overruled this process, and has left", () =>
    scene(async (s) => {
      const right = [await s.join(), await s.join()];
      await s.join(30 * DAY);
      await s.pass(1.5);
      for (const { job } of right) await job.close();
      await s.pass(1);
      s.suspendedMs += 2 * PERIOD;
      await s.pass(1);
      expect(s.periods).toEqual([1, 2, 3, 4, 5]);
    }));

  test.each(Array.from({ length: 16 }, (_, i) => i))("does not falsify a poll that began %d ms before", (delayMs) =>
    scene(async (s) => {
      for (let i = 0; i < 2; i++) await s.join(0, keepsLock);
      const { value } = await s.clerk.watch("every/job/.poll")[Symbol.asyncIterator]().next();
      expect(JSON.parse(value.changes[0].entry.value)).not.toHaveProperty("timeMs");
      await s.runtime.clock.sleep(delayMs);
      s.suspendedMs += 3 * PERIOD;
      await s.pass(2);
      expect([s.periods, s.reports]).toEqual([[1, 2, 3, 4, 5], []]);
    }),
  );

  test("makes a job that has never run skip nothing", () =>
    scene(async (s) => {
      await s.join(0, { ttlMs: DAY });
      s.suspendedMs += 600 * PERIOD;
      await settle(s);
      expectCaughtUp(s);
    }));

  test("casts no doubt on a first period that was chosen after it", () =>
    scene(async (s) => {
      s.suspendedMs = DAY;
      s.skippedMs = -DAY;
      await s.join(0, keepsLock);
      await s.join(0, keepsLock);
      // The majority forms while three periods are pending.
      s.suspendedMs += 3 * PERIOD;
      await s.pass(1.5);
      expect([s.periods, s.reports]).toEqual([[1, 2, 3, 4], []]);
    }));

  test("takes no time for a job without a wall clock", () =>
    scene(async (s) => {
      const due: number[] = [];
      const onError = (error: unknown): void => void s.reports.push(String(error));
      const clerk = s.server.clerk({ suspendedMs: () => s.suspendedMs });
      clerk.every("job", PERIOD, ({ dueMs }) => void due.push(dueMs / PERIOD), { onError });
      await s.pass(1.5);
      s.suspendedMs += HOUR;
      await s.pass(2);
      expect([due, s.reports]).toEqual([[1, 2, 3], []]);
    }));
});
