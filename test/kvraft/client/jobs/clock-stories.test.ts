// @module-tag slow

// The table of wrong clocks. Each story has one fault of the wall clock, and must end with the same three properties.

import { describe, expect, test } from "vitest";

import { Internal, type Runtime } from "../../../../runtime/index.js";
import { simulate } from "../../../../sim/index.js";
import { SEED } from "../../../harness/runner/depth.js";
import { oneServer } from "../../../harness/sim/distant-clerks.js";

const MINUTE = 60_000;
const HOUR = 60 * MINUTE;
const DAY = 24 * HOUR;
const PERIOD = 5 * MINUTE;
const START = Date.UTC(2026, 5, 1, 9, 41);
/** The time for which the machines are off, before the story of an old job and after every story. */
const DOWNTIME = 20 * PERIOD;

/** The clock is wrong by `byMs`. It is so from the boot on, or else it jumps at `atMs`. It is right after `forMs`. */
const FAULTS = {
  "shows the time of the shutdown, and is set early": { byMs: -DOWNTIME, forMs: MINUTE },
  "shows the time of the shutdown, and is set late": { byMs: -DOWNTIME, forMs: 17 * MINUTE },
  "is behind, and is set early": { byMs: -3 * DAY, forMs: MINUTE },
  "is behind, and is set late": { byMs: -3 * DAY, forMs: 17 * MINUTE },
  "shows 1970, and is set early": { byMs: -START, forMs: MINUTE },
  "shows 1970, and is set late": { byMs: -START, forMs: 17 * MINUTE },
  "is ahead, and is set early": { byMs: 6 * HOUR, forMs: MINUTE },
  "is ahead, and is set late": { byMs: 6 * HOUR, forMs: 17 * MINUTE },
  "jumps ahead soon after the boot": { byMs: 30 * DAY, atMs: 3 * MINUTE, forMs: 2 * MINUTE },
  "jumps ahead later": { byMs: 30 * DAY, atMs: 18 * MINUTE, forMs: 2 * MINUTE },
  "jumps back": { byMs: -30 * DAY, atMs: 3 * MINUTE, forMs: 2 * MINUTE },
};
const AGES = ["new", "old"];
const RESTARTS = ["never", "while the clock is wrong", "after the correction"];
/** Whether each process has the wrong clock. */
const PROCESSES = {
  "one process": [true],
  "three processes with that clock": [true, true, true],
  "three processes, of which one has that clock": [true, false, false],
};

/** Heartbeats would take most of this test's time. A lone server needs none. */
const RARE_HEARTBEATS = { heartbeatMs: MINUTE, electionTimeoutMinMs: 2 * MINUTE, electionTimeoutMaxMs: 3 * MINUTE };

class Machines {
  readonly runs: { dueMs: number; atMs: number }[] = [];
  wrongMs = 0;
  #offMs = 0;
  #bootedAt = 0;
  #jobs = [];
  readonly #clock;
  readonly #server;
  readonly #areWrong;

  constructor(runtime: Runtime, areWrong: boolean[]) {
    this.#clock = runtime.clock;
    this.#server = oneServer(runtime, { config: RARE_HEARTBEATS });
    this.#areWrong = areWrong;
  }

  get trueMs(): number {
    return START + this.#clock.now() + this.#offMs;
  }

  async start(): Promise<void> {
    for (const isWrong of this.#areWrong) {
      const clerk = this.#server.clerk({
        timeOfDay: () => this.trueMs + (isWrong ? this.wrongMs : 0),
        [Internal.uptimeMs]: () => 15_000 + this.#clock.now() - this.#bootedAt,
      });
      const record = ({ dueMs }) => void this.runs.push({ dueMs, atMs: this.trueMs });
      const onError = (error) => expect(error.code).toBe("CLOCK_SKEW");
      // A long TTL saves keep-alives.
      this.#jobs.push(clerk.every("job", PERIOD, record, { onError, ttlMs: HOUR }));
      await this.#clock.sleep(100);
    }
  }

  /** Restarts one process after the other, as a deployment does. */
  async restart(): Promise<void> {
    const old = this.#jobs.splice(0);
    await this.start();
    for (const job of old) await job.close();
  }

  async shutDown(): Promise<void> {
    await Promise.all(this.#jobs.splice(0).map((job) => job.close()));
    this.#offMs += DOWNTIME;
    this.#bootedAt = this.#clock.now();
  }

  /** Returns the periods that have begun between the two times, and have not run within `delayMs`. */
  missed(fromMs: number, toMs: number, delayMs = Infinity): number[] {
    const missed = [];
    for (let startMs = Math.ceil(fromMs / PERIOD) * PERIOD; startMs <= toMs; startMs += PERIOD) {
      const hasRun = this.runs.some(({ dueMs, atMs }) => dueMs === startMs && Math.abs(atMs - dueMs) <= delayMs);
      if (!hasRun) missed.push(startMs);
    }
    return missed;
  }
}

async function tell(runtime: Runtime, { byMs, atMs = 0, forMs }, age, restart, areWrong): Promise<void> {
  const { clock } = runtime;
  const machines = new Machines(runtime, areWrong);
  const isJump = atMs > 0;
  if (age === "old") {
    await machines.start();
    await clock.sleep(3 * PERIOD);
    await machines.shutDown();
  }

  const bootMs = machines.trueMs;
  if (!isJump) machines.wrongMs = byMs;
  await machines.start();
  await clock.sleep(atMs);
  machines.wrongMs = byMs;
  await clock.sleep(forMs / 2);
  if (restart === "while the clock is wrong") await machines.restart();
  await clock.sleep(forMs / 2 - 1000);
  machines.wrongMs = 0;
  const rightMs = machines.trueMs;
  await clock.sleep(MINUTE);
  if (restart === "after the correction") await machines.restart();
  await clock.sleep(4 * MINUTE + 2 * PERIOD);

  // 1. The job is on time, five minutes after the clock is right at the latest.
  const lateMs = rightMs + 5 * MINUTE;
  expect(machines.missed(lateMs, machines.trueMs - 2000, 2000)).toEqual([]);
  const fromNowOn = machines.runs.filter((run) => run.atMs > lateMs);
  expect(fromNowOn).toHaveLength(2);

  // 2. A fault that is over within two minutes runs no future period. It repeats none either. But a process that starts
  // with a clock that is ahead has no evidence of that until a vote, and takes the gap for downtime.
  const startsAhead = byMs > 0 && (!isJump || restart === "while the clock is wrong");
  if (forMs <= 2 * MINUTE && (isJump || age === "old") && !startsAhead) {
    expect(machines.runs.filter((run) => run.dueMs > run.atMs + 2000)).toEqual([]);
    expect(new Set(machines.runs.map(({ dueMs }) => dueMs)).size).toBe(machines.runs.length);
  }

  // 3. The job makes up real downtime. Periods from before its creation run only at the usual pace of a wrong clock.
  await machines.shutDown();
  await machines.start();
  await clock.sleep(3 * MINUTE);
  const isCreatedAhead = age === "new" && !isJump && byMs > 0;
  expect(machines.missed(isCreatedAhead ? lateMs : START, machines.trueMs - 2000)).toEqual([]);
  const tooOld = machines.runs.filter(({ dueMs }) => dueMs < START);
  expect(tooOld.length).toBeLessThanOrEqual(isJump ? 0 : Math.ceil((lateMs - bootMs) / PERIOD));
}

describe.each(Object.entries(FAULTS))("if the clock %s", (_, fault) => {
  describe.each(Object.entries(PROCESSES))("for %s", (_processes, areWrong) => {
    const stories = AGES.flatMap((age) => RESTARTS.map((restart) => [age, restart]));
    test.each(stories)("the %s job recovers (restart: %s)", (age, restart) =>
      simulate({ seed: SEED }, (runtime) => tell(runtime, fault, age, restart, areWrong)),
    );
  });
});
