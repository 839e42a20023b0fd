// Jobs on a cron expression. They run in a strict simulation, which refuses any other reading of the real date.

import { Cron } from "croner";
import { describe, expect, test, vi } from "vitest";

import { calendarOf } from "../../../../kvraft/client/jobs/calendar.js";
import { nextPeriod } from "../../../../kvraft/client/jobs/next-period.js";
import { simulate } from "../../../../sim/index.js";
import { SEED } from "../../../harness/runner/depth.js";
import { oneServer } from "../../../harness/sim/distant-clerks.js";

const HOUR = 3_600_000;
const DAY = 24 * HOUR;
const utc = (cron: string) => ({ cron });
const berlin = (cron: string) => ({ cron, timeZone: "Europe/Berlin" });

/**
 * Starts one worker for each shift, which is [a time of 2027 in UTC, the schedule, options], and lets it work for three
 * seconds. Resolves to the periods that have run, and the codes of all errors.
 */
function runsOf(shifts, { storedAlone = false } = {}) {
  return simulate({ seed: SEED }, async (runtime) => {
    const server = oneServer(runtime);
    await server.clerk().put("warm", "");
    const seen: string[] = [];
    for (const [time, schedule, options] of shifts) {
      const offset = Date.parse(`2027-${time}Z`) - runtime.clock.now();
      const timeOfDay = () => offset + runtime.clock.now();
      const kv = server.clerk({ timeOfDay });
      const run = ({ dueMs }) => {
        expect(dueMs).toBeLessThanOrEqual(timeOfDay());
        seen.push(new Date(dueMs).toISOString().slice(5, 16));
      };
      const job = kv.every("job", schedule, run, { onError: (error) => seen.push(String(error)), ...options });
      await runtime.clock.sleep(3000);
      await job.close();
      if (storedAlone) await kv.delete("every/job/.schedule");
    }
    return seen;
  });
}

const at = (times: string[], schedule, options = {}) => times.map((time) => [time, schedule, options]);

describe("a calendar", () => {
  test.each([
    ["on time", berlin("0 3 * * *"), ["07-05T00:59:59"], ["07-05T01:00"]],
    ["on weekdays", utc("0 8 * * MON-FRI"), ["01-07T12:00", "01-11T12:00"], ["01-08T08:00", "01-11T08:00"]],
    ["at the month's end", utc("0 0 L * *"), ["01-09T00:00", "03-01T00:00"], ["01-31T00:00", "02-28T00:00"]],
    ["by a nickname", berlin("@daily"), ["01-09T12:00", "01-10T12:00"], ["01-09T23:00"]],
    ["after a skipped hour", berlin("15 2 * * *"), ["03-27T12:00", "03-29T12:00"], ["03-28T01:00", "03-29T00:15"]],
    ["once in a repeated hour", berlin("15 2 * * *"), ["10-30T12:00", "10-31T01:14:59"], ["10-31T00:15"]],
    [
      "a list in a skipped hour",
      berlin("15 2,9 * * *"),
      ["03-27T12:00", "03-28T12:00"],
      ["03-28T01:00", "03-28T07:15"],
    ],
    [
      "a list in a repeated hour",
      berlin("15 2,9 * * *"),
      ["10-30T12:00", "10-31T12:00"],
      ["10-31T00:15", "10-31T08:15"],
    ],
    ["each real hour", berlin("15 * * * *"), ["10-31T00:00", "10-31T02:00"], ["10-31T00:15", "10-31T01:15"]],
  ])("runs %s", async (_, schedule, times, expected) => {
    expect(await runsOf(at(times, schedule))).toEqual(expected);
  });

  test("runs only the latest period with skipMissed", async () => {
    const shifts = at(["10-01T12:00", "10-31T01:45"], berlin("15 2 * * *"), { skipMissed: true });
    expect(await runsOf(shifts)).toEqual(["10-31T00:15"]);
  });

  test("is in UTC, whatever the zone of the process is", async ({ onTestFinished }) => {
    onTestFinished(() => void vi.unstubAllEnvs());
    vi.stubEnv("TZ", "Asia/Tokyo");
    expect(await runsOf(at(["01-09T12:00", "01-10T12:00"], utc("0 3 * * *")))).toEqual(["01-10T03:00"]);
  });

  test("loses no run if only the last period is stored, as in a full store", async () => {
    const shifts = at(["01-09T00:00", "01-09T02:00", "01-10T02:00"], utc("0 1,23 * * *"));
    expect(await runsOf(shifts, { storedAlone: true })).toEqual(["01-09T01:00", "01-09T23:00", "01-10T01:00"]);
  });

  test.each(["Europe/Berlin", "America/Santiago", "Australia/Lord_Howe"])("has one daily period in %s", (timeZone) => {
    const dateOf = new Intl.DateTimeFormat("en", { timeZone }).format;
    for (const cron of ["0 0 * * *", "15 2 * * *"]) {
      const calendar = calendarOf({ cron, timeZone });
      const dates = new Set();
      let timeMs = Date.UTC(2027, 0, 1);
      for (let day = 0; day < 365; day++) {
        timeMs = calendar.periodAfter(timeMs);
        dates.add(dateOf(timeMs));
        expect(calendar.periodStart(timeMs + 2 * HOUR)).toBe(timeMs);
      }
      expect([dates.size, timeMs <= Date.UTC(2028, 0, 1)]).toEqual([365, true]);
    }
  });

  test.each([
    [utc("0 3 * *"), /^cron must be an expression such as "0 3 \* \* \*" \(.*five, six, or seven/],
    [utc("61 * * * *"), /Invalid value for minute: 61/],
    [{}, /^cron is missing/],
    [utc("0 0 30 2 *"), /keeps matching/],
    [utc("0 0 3 * * * 2099"), /keeps matching/],
    [utc("0 0 3 * * * 2027-2999"), /keeps matching/],
    [utc("2950-05-01T03:00:00"), /keeps matching/],
    [{ cron: "0 3 * * *", timeZone: "Berlin" }, /^timeZone must be an IANA name/],
    [{ cron: "0 3 * * *", timeZone: "" }, /^timeZone must be/],
    [{ cron: "0 3 * * *", timezone: "Europe/Berlin" }, /timeZone/],
    [{ cron: "0 3 * * *", tz: "Europe/Berlin" }, /use timeZone/],
    [{ cron: "0 3 * * *", skipMissed: true }, /pass it in the options/],
    [null, /^the schedule must be/],
    ["0 3 * * *", /like \{ cron: /],
  ])("%j throws at the call", async (schedule, message) => {
    const refusal = { code: "INVALID_ARGUMENT", message: expect.stringMatching(message) };
    await expect(runsOf(at(["01-09T00:00"], schedule))).rejects.toMatchObject(refusal);
  });

  test("says where a zone in the options belongs", async () => {
    const shifts = at(["01-09T00:00"], utc("0 3 * * *"), { timeZone: "Europe/Berlin" });
    await expect(runsOf(shifts)).rejects.toThrow("{ cron, timeZone }");
  });

  test("takes no offset", async () => {
    await expect(runsOf(at(["01-09T00:00"], utc("0 3 * * *"), { offsetMs: HOUR }))).rejects.toThrow(/offsetMs/);
  });
});

describe("a deploy that changes the schedule", () => {
  test("runs a daily job once on each day, whatever the old hour, the new hour and the hour of the deploy are", () => {
    const midnightMs = Date.parse("2027-01-11T00:00+01:00");
    const hours = [0, 3, 4, 14, 23];
    for (const [from, to] of hours.flatMap((one) => hours.map((other) => [one, other]))) {
      const lastMs = midnightMs + from * HOUR;
      const progress = { lastMs, nextMs: lastMs + DAY, schedule: berlin(`0 ${from} * * *`) };
      for (const sinceHours of [0.5, 12, 23.5, 100]) {
        const nextMs = nextPeriod(calendarOf(berlin(`0 ${to} * * *`)), progress, lastMs + sinceHours * HOUR);
        expect(nextMs, `${from} to ${to}, after ${sinceHours}`).toBe(midnightMs + DAY + to * HOUR);
      }
    }
  });

  // Each job has last run on Friday, 8 January, at 3:00 UTC.
  const atThree = [utc("0 3 * * *")];
  const byPeriod = [DAY, { offsetMs: 3 * HOUR }];
  test.each([
    ["to another zone", atThree, berlin("0 3 * * *"), ["01-08T09:00", "01-09T09:00"], ["01-09T02:00"]],
    ["from a period", byPeriod, berlin("0 5 * * *"), ["01-08T03:30", "01-09T09:00"], ["01-09T04:00"]],
    ["between the new hour and the old", byPeriod, berlin("0 3 * * *"), ["01-09T02:30"], ["01-09T02:00"]],
    ["to a daily period", atThree, DAY, ["01-08T09:00", "01-09T09:00"], ["01-09T00:00"]],
    ["to a shorter period", atThree, HOUR, ["01-08T09:30", "01-08T10:30"], ["01-08T10:00"]],
    ["to a shorter period after an outage", atThree, utc("0 * * * *"), ["01-12T09:30"], ["01-12T09:00"]],
    ["to a weekly job", atThree, utc("0 3 * * SUN"), ["01-11T00:00"], ["01-10T03:00"]],
    [
      "of a job for weekdays after an outage",
      [utc("0 3 * * MON-FRI")],
      utc("0 4 * * MON-FRI"),
      ["01-12T09:00"],
      ["01-11T04:00", "01-12T04:00"],
    ],
  ])("%s goes on with the right run", async (_, before, schedule, times, expected) => {
    const runs = await runsOf([["01-08T02:59:59", ...before], ...at(times, schedule)]);
    expect(runs).toEqual(["01-08T03:00", ...expected]);
  });

  // 11 January is a Monday, and all times are in UTC.
  const newYork = (cron: string) => ({ cron, timeZone: "America/New_York" });
  test.each([
    [utc("0 2,22 * * *"), utc("30 2,22 * * 1-5"), "01-11T02:00", "01-11T10:00", "01-11T22:30"],
    [utc("0 3 * * MON-FRI"), utc("0 3 * * MON-SAT"), "01-08T03:00", "01-08T10:00", "01-09T03:00"],
    [utc("0 3 * * MON-FRI"), utc("0 3 * * *"), "01-08T03:00", "01-13T10:00", "01-09T03:00"],
    [utc("0 3 * * MON"), utc("0 4 * * MON-WED"), "01-11T03:00", "01-11T03:30", "01-12T04:00"],
    [utc("0 3 1 * *"), utc("0 3 1,10 * *"), "01-01T03:00", "01-02T00:00", "01-10T03:00"],
    [utc("0 3 * * MON-FRI"), utc("*/5 9-17 * * 1-5"), "01-08T03:00", "01-08T08:00", "01-08T09:00"],
    [utc("0 9-17 * * *"), utc("*/5 6-17 * * *"), "01-10T17:00", "01-11T08:52", "01-11T08:55"],
    [utc("0 9-12 * * *"), utc("0 9-14 * * *"), "01-11T12:00", "01-11T12:10", "01-11T13:00"],
    [utc("0 3 * * *"), newYork("0 3 * * *"), "01-11T03:00", "01-11T04:00", "01-12T08:00"],
    [newYork("0 20 * * *"), utc("0 20 * * *"), "01-12T01:00", "01-12T02:00", "01-12T20:00"],
    [utc("0 2 * * *"), newYork("0 21 * * *"), "01-11T02:00", "01-11T04:00", "01-12T02:00"],
  ])("from %j to %j after a run at %s, at %s, goes on at %s", (old, schedule, ...times) => {
    const [lastMs, nowMs, expectedMs] = times.map((time) => Date.parse(`2027-${time}Z`));
    const progress = { lastMs, schedule: calendarOf(old).stored };
    expect(new Date(nextPeriod(calendarOf(schedule), progress, nowMs))).toEqual(new Date(expectedMs));
  });

  test("takes the first new time after the creation, if the job has never run", async () => {
    const shifts = [["01-08T09:00", ...atThree], ...at(["01-08T15:00"], utc("0 14 * * *"))];
    expect(await runsOf(shifts)).toEqual(["01-08T14:00"]);
  });

  test("goes on after a stored expression that this release cannot parse", () => {
    const progress = { lastMs: 3 * HOUR, nextMs: 27 * HOUR, schedule: { cron: "new syntax", timeZone: "Mars/Base" } };
    expect(nextPeriod(calendarOf(utc("0 4 * * *")), progress, 5 * HOUR)).toBe(28 * HOUR);
  });
});

test("a strict simulation still refuses the date to a program's own use of croner", async () => {
  const running = simulate({ seed: SEED }, async () => new Cron("0 3 * * *").nextRun());
  await expect(running).rejects.toMatchObject({ code: "NOT_DETERMINISTIC" });
});
