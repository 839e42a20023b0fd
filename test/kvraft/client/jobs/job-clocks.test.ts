// @module-tag slow

import { once } from "node:events";
import { uptime } from "node:os";

import { describe, expect, test } from "vitest";

import { nextPeriod } from "../../../../kvraft/client/jobs/next-period.js";
import { fixedScheduleOf } from "../../../../kvraft/client/jobs/schedule.js";
import type { Clerk, EveryOptions, Job, JobRun } from "../../../../kvraft/index.js";
import { Internal, realRuntime, type Runtime } from "../../../../runtime/index.js";
import { simulate } from "../../../../sim/index.js";
import { SEED } from "../../../harness/runner/depth.js";
import { oneServer, type OneServer } from "../../../harness/sim/distant-clerks.js";

const PERIOD = 20_000;
const HOUR = 3_600_000;
const DAY = 24 * HOUR;
const START = Date.UTC(2026, 5, 1);
const LAST = "every/job/.last";

interface Process {
  /** How far the wall clock is ahead. */
  wrongMs: number;
  readonly job: Job;
}

class Scene {
  readonly runs: { dueMs: number; atMs: number }[] = [];
  readonly reports: string[] = [];
  readonly server: OneServer;
  readonly clerk: Clerk;
  readonly runtime: Runtime;
  /** Lets the true time pass while no process is running. */
  skippedMs = 0;
  /** The time for which all processes were suspended, and their monotonic clocks stood still. */
  suspendedMs = 0;
  /** The time since the boot when the scene began, if the runtime knows it. */
  uptimeMs: number | undefined;

  constructor(runtime: Runtime) {
    this.runtime = runtime;
    this.server = oneServer(runtime);
    this.clerk = this.server.clerk();
  }

  now(): number {
    return START + this.runtime.clock.now() + this.skippedMs + this.suspendedMs;
  }

  async join(wrongMs = 0, options: EveryOptions = {}, periodMs = PERIOD): Promise<Process> {
    const state = { wrongMs };
    const clerk = this.server.clerk({
      timeOfDay: () => this.now() + state.wrongMs,
      suspendedMs: () => this.suspendedMs,
      ...(this.uptimeMs !== undefined && { [Internal.uptimeMs]: () => this.uptimeMs + this.runtime.clock.now() }),
    });
    const record = ({ dueMs }: JobRun): void => void this.runs.push({ dueMs, atMs: this.now() });
    const onError = (error: unknown): void => void this.reports.push(String(error));
    const job = clerk.every("job", periodMs, record, { onError, ...options });
    await this.runtime.clock.sleep(1000);
    return Object.assign(state, { job });
  }

  get periods(): number[] {
    return this.runs.map(({ dueMs }) => (dueMs - START) / PERIOD);
  }

  pass(periods: number): Promise<void> {
    return this.runtime.clock.sleep(periods * PERIOD);
  }
}

/** Expects that the job has run once in every period since START, within seconds of its beginning. */
function expectOnTime(s: Scene): void {
  const count = Math.floor((s.now() - START) / PERIOD);
  expect(s.runs.map(({ dueMs }) => (dueMs - START) / PERIOD)).toEqual(Array.from({ length: count }, (_, i) => i + 1));
  expect(s.runs.filter(({ dueMs, atMs }) => Math.abs(atMs - dueMs) > 3000)).toEqual([]);
}

/** Lets the two minutes pass for which a job ignores a jump. */
const settle = (s: Scene): Promise<void> => s.pass(7);

/** Expects that the job has run every period since START once, and none early. */
function expectCaughtUp(s: Scene): void {
  expect(s.periods).toEqual(range(1, Math.floor((s.now() - START) / PERIOD)));
  expect(s.runs.filter(({ dueMs, atMs }) => dueMs > atMs + 3000)).toEqual([]);
}

const range = (first: number, last: number): number[] => Array.from({ length: last - first + 1 }, (_, i) => first + i);

const JUST_BOOTED_MS = 5000;

const sceneAt = (uptimeMs: number | undefined, tell: (scene: Scene) => Promise<void>): Promise<void> =>
  simulate({ seed: SEED }, async (runtime) => {
    const made = new Scene(runtime);
    made.uptimeMs = uptimeMs;
    await made.clerk.put("warm", "");
    await tell(made);
  });

/** Runs a scene on a runtime that does not know the time of the boot, and again on a machine that has just booted. */
async function scene(tell: (scene: Scene) => Promise<void>): Promise<void> {
  await sceneAt(undefined, tell);
  await sceneAt(JUST_BOOTED_MS, tell);
}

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

  test.each([
    ["ends with its signal", 0, 60_000],
    ["ends within the TTL", 5000, 65_000],
  ])("hands its lock on only after a run that close has aborted, and that %s", (_, windDownMs, takeoverMs) =>
    scene(async (s) => {
      const { clock } = s.runtime;
      const job = s.server.clerk({ timeOfDay: () => s.now() }).every("job", PERIOD, async ({ signal }) => {
        await once(signal, "abort");
        await clock.sleep(windDownMs);
      });
      await s.pass(1.1);
      await s.join();

      const closedAtMs = s.now();
      await job.close();
      await s.pass(1);
      expect(s.runs[0].atMs - closedAtMs).toBeCloseTo(takeoverMs, -3);
    }),
  );

  test("leaves its lock to expire if close has given up on a run that never ends", () =>
    scene(async (s) => {
      const job = s.server.clerk({ timeOfDay: () => s.now() }).every("job", PERIOD, () => new Promise(() => {}));
      await s.pass(1.1);
      await s.join();
      await job.close();
      await s.runtime.clock.sleep(9000);
      expect(s.periods).toEqual([]);
      await s.runtime.clock.sleep(3000);
      expect(s.periods[0]).toBe(1);
    }));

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

describe("closing a job", () => {
  const forever = new Promise<void>(() => {});

  test.each<[string, (s: Scene, job: Job) => unknown, number]>([
    ["the cluster is gone", (s) => s.server.silence(), 7000],
    ["the cluster is gone and the run hangs", (s) => (s.server.silence(), forever), 7000],
    ["the run hangs", () => forever, 61_000],
    ["the run awaits the close", (_, job) => job.close(), 61_000],
  ])("returns if %s", (_, work, limitMs) =>
    scene(async (s) => {
      let run: JobRun | undefined;
      const job: Job = s.clerk.every("job", 1000, (given) => ((run = given), work(s, job)), { ttlMs: 3000 });
      await s.runtime.clock.sleep(3000);
      const outcome = await Promise.race([job.close(), s.runtime.clock.sleep(limitMs).then(() => "still waiting")]);
      expect([outcome, run?.signal.aborted]).toEqual([undefined, true]);
    }),
  );

  test("waits for a long run if the caller sets a timeout, and records it", () =>
    scene(async (s) => {
      const job = s.clerk.every("job", PERIOD, () => s.pass(5));
      await s.pass(1.1);
      await job.close({ timeoutMs: Infinity });
      expect(await s.clerk.get(LAST)).toBe(String(PERIOD));
    }));
});
