// @module-tag slow
// Periodic jobs go on from the progress that a release has stored.

import { describe, expect, test } from "vitest";

import { clerkOf, fixturesOf } from "./checks.js";
import { readFixture } from "./fixture.js";
import { FIRST_RUN_MS, JOBS } from "./job-schedules.js";
import { StoredWorld } from "./simulated.js";

const HOUR_MS = 3_600_000;

describe.each(fixturesOf("jobs"))("$name", (fixture) => {
  /** Resolves to the due times of the runs that a job makes up after a downtime, in hours since the recording. */
  function hoursMadeUp(name, schedule, downHours: number): Promise<number[]> {
    const [image] = readFixture(fixture);
    return StoredWorld.run({ ...image, timeOfDayMs: image.timeOfDayMs + downHours * HOUR_MS }, async (world) => {
      await world.start();
      const hours = [];
      const job = clerkOf(world).every(
        name,
        schedule,
        ({ dueMs }) => void hours.push((dueMs - FIRST_RUN_MS) / HOUR_MS),
      );
      await world.runtime.clock.sleep(10_000);
      await job.close();
      return hours;
    });
  }

  test.each([
    ["nightly", 0, []],
    ["nightly", 50, [24, 48]],
    ["noon", 0, []],
    ["noon", 34, [9, 33]],
    ["hourly", 3, [1, 2, 3]],
  ])("the job %s makes up just what it has missed in %i hours", async (name, downHours, hours) => {
    expect(await hoursMadeUp(name, JOBS[name], downHours)).toEqual(hours);
  });

  test("a calendar that is moved to the afternoon does not run again on the day of its last run", async () => {
    expect(await hoursMadeUp("nightly", { ...JOBS.nightly, cron: "0 16 * * *" }, 38)).toEqual([37]);
  });
});
