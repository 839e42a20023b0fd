// @module-tag slow

import { describe, expect, test } from "vitest";

import { DAY, expectCaughtUp, expectOnTime, HOUR, LAST, PERIOD, range, scene, settle, START } from "./scene.js";

describe.each([30 * DAY, -30 * DAY])("a job with one wall clock that is wrong by %d ms", (wrongMs) => {
  test.each([0, 1, 2])("keeps its time through a jump, beside %d other processes", (others) =>
    scene(async (s) => {
      const first = await s.join();
      for (let i = 0; i < others; i++) await s.join();
      for (const each of [wrongMs, 0]) {
        await s.pass(2);
        first.wrongMs = each;
      }
      await s.pass(2.2);
      expectOnTime(s);
      expect(s.reports).toEqual(Array(2).fill(expect.stringMatching(/^ClockSkewError: job "job": .* jumped 30 days/)));
    }),
  );

  test.each([0, 1, 2])("keeps its time when that process takes over, beside %d others", (others) =>
    scene(async (s) => {
      const first = await s.join();
      await s.join(wrongMs);
      for (let i = 0; i < others; i++) await s.join();
      await s.pass(1.2);
      await first.job.close();
      await s.pass(3);
      expectOnTime(s);
      expect(s.reports.join()).toMatch(/this machine is 30 days/);
    }),
  );

  test("is outvoted although it has created the job", () =>
    scene(async (s) => {
      for (const each of [wrongMs, 0, 0]) await s.join(each);
      await s.pass(8.2);
      expectCaughtUp(s);
    }));

  test("follows the correction of a clock that was wrong from the start", () =>
    scene(async (s) => {
      const first = await s.join(wrongMs);
      await s.join();
      first.wrongMs = 0;
      await s.pass(8.2);
      expectCaughtUp(s);
    }));
});

describe.each([HOUR, 30 * DAY])("a job that was created by a clock that is %d ms behind", (behindMs) => {
  test("runs periods from before its creation only until the first vote, if another process takes over", () =>
    scene(async (s) => {
      const first = await s.join(-behindMs);
      for (let i = 0; i < 2; i++) await s.join();
      // The creator's lock ends before it has polled, as if its lease had run out.
      const { entries } = await s.clerk.list("every/job/", { after: "every/job//" });
      await s.clerk.delete(entries.sort((one, other) => one.created - other.created)[0]!.key);
      const takenOverAtMs = s.now();
      first.wrongMs = 0;
      await s.pass(8.2);
      expect(s.runs.filter(({ dueMs, atMs }) => dueMs <= START && atMs > takenOverAtMs + 1000)).toEqual([]);
      expect(s.periods.filter((period) => period > 0)).toEqual(range(1, 8));
    }));

  test("catches up no such period if a majority forms only after its creator has left", () =>
    scene(async (s) => {
      const first = await s.join(-behindMs);
      await s.join();
      await s.pass(0.6);
      await first.job.close();
      // The successor must list the processes while it is still alone.
      await s.pass(0.01);
      await s.join();
      await s.join();
      await s.pass(8.6);
      // One period passes by the creator's time before the majority forms.
      expect(s.periods).toEqual([1 - behindMs / PERIOD, ...range(1, 9)]);
    }));
});

describe("a job whose creator sees its wall clock jump forward", () => {
  test("reports the periods that seem older than the job, and runs the later ones", () =>
    scene(async (s) => {
      await s.join();
      await s.pass(2.5);
      s.skippedMs = 10 * PERIOD;
      await s.join();
      await settle(s);
      // The third period begins by the old time, before the two processes vote.
      expect(s.periods).toEqual([1, 2, 3, ...range(11, 19)]);
      expect(s.reports.join()).toContain("from 2026-06-01T00:01:20.000Z to 2026-06-01T00:03:20.000Z will not run");
    }));

  test("runs every period if the job is older than the jump is large", () =>
    scene(async (s) => {
      await s.join();
      await s.pass(4.5);
      s.skippedMs = 3 * PERIOD;
      await s.join();
      await s.pass(1);
      expect(s.periods).toEqual([1, 2, 3, 4, 5, 6, 7, 8]);
    }));

  test.each([PERIOD, HOUR])("runs no older period of %d ms after the creator has left", (periodMs) =>
    scene(async (s) => {
      const first = await s.join(-DAY, {}, periodMs);
      first.wrongMs = 0;
      await s.pass(2.2);
      await first.job.close();
      // The creator has ignored the jump so far, and has run periods by its old clock.
      s.runs.length = 0;
      for (let i = 0; i < 3; i++) await s.join(0, {}, periodMs);
      await settle(s);
      expect(s.periods).toEqual(periodMs === PERIOD ? range(1, 9) : []);
      expect(s.reports.filter((report) => report.includes("will not run"))).toHaveLength(1);
    }),
  );

  test.each([
    ["is undone", 3 * PERIOD, 0],
    ["is wrong", DAY, DAY],
  ])("catches up after an outage if the jump %s", (_, jumpMs, finalMs) =>
    scene(async (s) => {
      const first = await s.join();
      for (const wrongMs of [jumpMs, finalMs]) {
        first.wrongMs = wrongMs;
        await s.pass(0.6);
      }
      await first.job.close();
      s.skippedMs = 4 * PERIOD;
      for (let i = 0; i < 2; i++) await s.join();
      await s.pass(0.5);
      expect(s.periods).toEqual([1, 2, 3, 4, 5]);
    }),
  );
});

describe("a job", () => {
  test("is outvoted, and repeats the early periods on time, if the first process to restart is ahead", () =>
    scene(async (s) => {
      await (await s.join()).job.close();
      await s.join(30 * PERIOD);
      expect(s.periods).toEqual(range(1, 30));
      s.runs.length = 0;
      for (let i = 0; i < 2; i++) await s.join();
      await s.pass(0.8);
      s.runs.length = 0;
      await s.pass(3.2);
      expectOnTime(s);
    }));

  test("returns to its own clock two minutes after the process that has overruled it has left", () =>
    scene(async (s) => {
      const wrong = await s.join(DAY);
      await s.join();
      await s.pass(1);
      await wrong.job.close();
      await settle(s);
      s.runs.length = 0;
      await s.pass(2);
      expect(s.runs.map(({ dueMs, atMs }) => Math.round((atMs - dueMs) / 1000))).toEqual([0, 0]);
    }));

  test("keeps outvoting its holder, whose clock has jumped for good", () =>
    scene(async (s) => {
      const first = await s.join();
      for (let i = 0; i < 2; i++) await s.join();
      await s.pass(1);
      first.wrongMs = DAY;
      await s.pass(40.2);
      expectOnTime(s);
    }));

  test("follows its clock although its machine is paused again and again", () =>
    scene(async (s) => {
      await s.join();
      await s.pass(3);
      for (let i = 0; i < 12; i++) {
        s.skippedMs += 4000;
        await s.pass(1);
      }
      expect(s.runs.at(-1).atMs - s.runs.at(-1).dueMs).toBeLessThan(6 * 4000);
    }));

  test.each([
    ["was created in 1970", -START, 0],
    ["was created in 2025", -200 * DAY, 0],
    ["was created in 1970, and starts in 2025", -START, -200 * DAY],
    ["starts in 2098", 0, 72 * 365 * DAY],
  ])("that %s makes up only the latest period, and says so", (_, creatorMs, successorMs) =>
    scene(async (s) => {
      await (await s.join(creatorMs)).job.close();
      await s.join(successorMs);
      expect([s.periods, s.reports]).toEqual([[successorMs / PERIOD], [expect.stringContaining("will not run")]]);
    }),
  );

  test("runs nothing and skips nothing if its machine boots in 1970, and sets its clock soon", () =>
    scene(async (s) => {
      await (await s.join()).job.close();
      const booted = await s.join(-START);
      await s.pass(1.5);
      booted.wrongMs = 0;
      await s.pass(7.7);
      expectCaughtUp(s);
      expect(s.reports).toEqual([expect.stringContaining("jumped")]);
    }));

  test("repeats a single early run at its true time", () =>
    scene(async (s) => {
      await (await s.join(0, {}, DAY)).job.close();
      await (await s.join(DAY, {}, DAY)).job.close();
      await s.join(0, { ttlMs: 2 * DAY }, DAY);
      s.suspendedMs += DAY - PERIOD;
      await s.pass(1);
      expect(s.runs.map(({ dueMs, atMs }) => [dueMs, atMs >= dueMs])).toEqual([
        [START + DAY, false],
        [START + DAY, true],
      ]);
    }));

  test("does not repeat its last run after a boot with a clock that is a few hours behind", () =>
    scene(async (s) => {
      await (await s.join(0, {}, DAY)).job.close();
      s.skippedMs = DAY + HOUR;
      await (await s.join(0, {}, DAY)).job.close();
      (await s.join(-3 * HOUR, {}, DAY)).wrongMs = 0;
      await s.pass(8);
      expect(s.runs.map(({ dueMs }) => dueMs)).toEqual([START + DAY]);
    }));

  test("does not wait for the vote of a process that is silent", () =>
    scene(async (s) => {
      const first = await s.join(0, { ttlMs: HOUR });
      await s.join();
      // This process queues for the job's lock, but answers only after many seconds.
      s.server.clerk({ delayMs: 4000, timeOfDay: () => s.now() }).every("job", PERIOD, () => {}, { ttlMs: HOUR });
      await s.runtime.clock.sleep(PERIOD - 200 - (s.now() - START));
      await first.job.close();
      await s.pass(0.2);
      expect(s.runs).toEqual([{ dueMs: START + PERIOD, atMs: expect.closeTo(START + PERIOD, -2) }]);
    }));

  test.each([60_000, 120_000])("repeats no period after its clock was set back by %d ms", (aheadMs) =>
    scene(async (s) => {
      const first = await s.join(aheadMs);
      await s.pass(3);
      first.wrongMs = 0;
      await s.pass(15);
      expect(s.periods).toEqual(range(aheadMs / PERIOD + 1, 18));
      expect(s.runs.at(-1).atMs).toBeCloseTo(START + 18 * PERIOD, -3);
    }),
  );

  test("makes up its downtime, and nothing older, after two restarts with a clock that is behind", () =>
    scene(async (s) => {
      const first = await s.join();
      await s.pass(1.2);
      await first.job.close();
      for (const wrongMs of [-HOUR, -2 * HOUR, 0]) {
        const { job } = await s.join(wrongMs);
        await settle(s);
        await job.close();
      }
      expect(s.periods.filter((period) => period > 0)).toEqual(range(1, 22));
      expect(s.periods.filter((period) => period <= 0).length).toBeLessThanOrEqual(2 * 7);
      expect(s.reports[0]).toMatch(/minutes ahead of this machine's clock/);
    }));

  test("accepts a jump that lasts", () =>
    scene(async (s) => {
      await s.join();
      await s.pass(4);
      s.skippedMs = 3 * PERIOD;
      await s.pass(7.2);
      expectCaughtUp(s);
    }));

  test("warns of a jump if it has no onError", () =>
    scene(async (s) => {
      const clerk = s.server.clerk({ timeOfDay: () => s.now(), warn: (message) => s.reports.push(message) });
      clerk.every("job", PERIOD, () => {});
      s.skippedMs = DAY;
      await s.pass(1);
      expect(s.reports).toEqual([expect.stringContaining("jumped 24 hours forward")]);
    }));

  test("recovers from a future period that an earlier release has stored", () =>
    scene(async (s) => {
      await s.clerk.put(LAST, String(START + 30 * DAY));
      await s.join();
      await s.pass(8.2);
      expectCaughtUp(s);
      expect(s.reports).toHaveLength(1);
    }));
});
