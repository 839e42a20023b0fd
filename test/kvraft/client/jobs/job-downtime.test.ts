// @module-tag slow

import { describe, expect, test } from "vitest";

import { nextPeriod } from "../../../../kvraft/client/jobs/next-period.js";
import { fixedScheduleOf } from "../../../../kvraft/client/jobs/schedule.js";
import { DAY, expectCaughtUp, expectOnTime, HOUR, LAST, PERIOD, range, scene, settle, START } from "./scene.js";

describe("a job", () => {
  test("that was down for nine years makes them up", () =>
    scene(async (s) => {
      await (await s.join(0, {}, 365 * DAY)).job.close();
      s.skippedMs = 9 * 365 * DAY;
      await s.join(0, {}, 365 * DAY);
      expect([s.runs.length, s.reports]).toEqual([9, []]);
    }));

  test("does not wait for other processes if it restarts just after a period has begun", () =>
    scene(async (s) => {
      await (await s.join()).job.close();
      await s.pass(1);
      await s.join();
      expectOnTime(s);
    }));

  test.each([1, 3])("of %d processes runs an overdue period at once", (count) =>
    scene(async (s) => {
      await (await s.join()).job.close();
      s.skippedMs = 10 * PERIOD;
      await Promise.all(range(1, count).map(() => s.join()));
      expect([s.periods, s.reports]).toEqual([range(1, 10), []]);
    }),
  );

  test.each([
    [0, 600],
    [9, 1200],
  ])("that has run %d times makes up %d missed periods, and blames no clock", (runs, missed) =>
    scene(async (s) => {
      const { job } = await s.join();
      await s.pass(runs);
      await job.close();
      s.skippedMs = missed * PERIOD;
      await s.join();
      await s.pass(3.2);
      expectCaughtUp(s);
      expect(s.reports).toEqual([]);
    }),
  );

  test.each([1000, 8000])("catches up after a long outage although its only worker is replaced every %d ms", (lifeMs) =>
    scene(async (s) => {
      await (await s.join()).job.close();
      s.skippedMs = 200 * PERIOD;
      for (let passedMs = 0; passedMs < 144_000; passedMs += lifeMs) {
        const { job } = await s.join();
        await s.runtime.clock.sleep(lifeMs - 1000);
        await job.close();
      }
      expect([...new Set(s.periods)].slice(0, 200)).toEqual(Array.from({ length: 200 }, (_, i) => i + 1));
    }),
  );

  test("that skips missed periods blames no clock for a long downtime", () =>
    scene(async (s) => {
      await (await s.join()).job.close();
      s.skippedMs = 2000 * PERIOD;
      await s.join(0, { skipMissed: true });
      expect([s.periods, s.reports]).toEqual([[2000], []]);
    }));

  test("alternates with a client that knows only .last", () =>
    scene(async (s) => {
      const first = await s.join();
      await s.pass(1.2);
      await first.job.close();
      expect(await s.clerk.get(LAST)).toBe(String(START + PERIOD));
      await s.pass(1);
      await s.clerk.put(LAST, String(START + 2 * PERIOD));
      await s.pass(2);
      await s.join();
      await s.pass(0.3);
      expect(s.periods).toEqual([1, 3, 4]);
    }));

  test.each([
    [false, [1, 2, 3, 4, 5]],
    [true, [5]],
  ])("with skipMissed %s runs the periods %j after an outage", (skipMissed, expected) =>
    scene(async (s) => {
      await (await s.join()).job.close();
      s.skippedMs = 5 * PERIOD;
      await s.join(0, { skipMissed });
      await s.pass(0.3);
      expect(s.runs.map(({ dueMs }) => (dueMs - START) / PERIOD)).toEqual(expected);
    }),
  );
});

describe("a changed schedule", () => {
  // All times are hours: the old period and offset, the last run, the new period and offset, the time of the change,
  // the next run.
  test.each([
    ["a later offset", [24, 1], 1, [24, 2], 12, 26],
    ["an earlier offset", [24, 2], 2, [24, 1], 12, 25],
    ["an offset that passes midnight", [24, 23], 23, [24, 0], 23.5, 48],
    ["an offset that goes back over midnight", [24, 0], 0, [24, 23], 12, 23],
    ["a new offset after an outage", [24, 1], 1, [24, 2], 80, 26],
    ["a shorter period", [168, 0], 0, [1, 0], 100.5, 101],
    ["a shorter period after an outage", [24, 0], 0, [1, 0], 30.5, 30],
    ["a longer period", [1, 0], 5, [24, 0], 5.5, 24],
    ["a later offset than an unknown one", undefined, 1, [24, 2], 12, 26],
    ["a shorter period than an unknown one", undefined, 0.5, [1, 0], 100.5, 100],
  ])("continues correctly with %s", (_, old, last, now, changedAt, expected) => {
    const scheduleOf = ([period, offset]: number[]) => fixedScheduleOf(period * HOUR, offset * HOUR);
    const progress = { lastMs: last * HOUR, schedule: old && scheduleOf(old).stored };
    expect(nextPeriod(scheduleOf(now), progress, changedAt * HOUR) / HOUR).toBe(expected);
  });

  test("is stored, so that periods missed after the change still run", () =>
    scene(async (s) => {
      await (await s.join(0, {}, DAY)).job.close();
      s.skippedMs = 10 * HOUR;
      await (await s.join(0, {}, HOUR)).job.close();
      s.skippedMs = 12 * HOUR;
      await s.join(0, {}, HOUR);
      await settle(s);
      expect(s.runs.map(({ dueMs }) => (dueMs - START) / HOUR)).toEqual([11, 12]);
    }));

  test.each([
    ["has never run", 0, [11]],
    ["has run eleven hours ago", DAY, [24]],
  ])("moves a daily job that %s to a minute from now", (_, ageMs, hours) =>
    scene(async (s) => {
      const first = await s.join(0, { ttlMs: 2 * DAY }, DAY);
      s.suspendedMs = ageMs;
      await s.pass(1);
      await first.job.close();
      s.skippedMs = 11 * HOUR - 4 * PERIOD;
      await s.join(0, { offsetMs: 11 * HOUR }, DAY);
      await s.pass(4);
      expect(s.runs.map(({ dueMs }) => (dueMs - START) / HOUR)).toEqual(hours);
    }),
  );
});
