// A simulated server, and processes that run one periodic job, each with a wall clock of its own.

import { expect } from "vitest";

import type { Clerk, EveryOptions, Job, JobRun } from "../../../../kvraft/index.js";
import { Internal, type Runtime } from "../../../../runtime/index.js";
import { simulate } from "../../../../sim/index.js";
import { SEED } from "../../../harness/runner/depth.js";
import { oneServer, type OneServer } from "../../../harness/sim/distant-clerks.js";

export const PERIOD = 20_000;
export const HOUR = 3_600_000;
export const DAY = 24 * HOUR;
export const START = Date.UTC(2026, 5, 1);
export const LAST = "every/job/.last";

export interface Process {
  /** How far the wall clock is ahead. */
  wrongMs: number;
  readonly job: Job;
}

export class Scene {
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
export function expectOnTime(s: Scene): void {
  const count = Math.floor((s.now() - START) / PERIOD);
  expect(s.runs.map(({ dueMs }) => (dueMs - START) / PERIOD)).toEqual(Array.from({ length: count }, (_, i) => i + 1));
  expect(s.runs.filter(({ dueMs, atMs }) => Math.abs(atMs - dueMs) > 3000)).toEqual([]);
}

/** Lets the two minutes pass for which a job ignores a jump. */
export const settle = (s: Scene): Promise<void> => s.pass(7);

/** Expects that the job has run every period since START once, and none early. */
export function expectCaughtUp(s: Scene): void {
  expect(s.periods).toEqual(range(1, Math.floor((s.now() - START) / PERIOD)));
  expect(s.runs.filter(({ dueMs, atMs }) => dueMs > atMs + 3000)).toEqual([]);
}

export const range = (first: number, last: number): number[] =>
  Array.from({ length: last - first + 1 }, (_, i) => first + i);

export const JUST_BOOTED_MS = 5000;

export const sceneAt = (uptimeMs: number | undefined, tell: (scene: Scene) => Promise<void>): Promise<void> =>
  simulate({ seed: SEED }, async (runtime) => {
    const made = new Scene(runtime);
    made.uptimeMs = uptimeMs;
    await made.clerk.put("warm", "");
    await tell(made);
  });

/** Runs a scene on a runtime that does not know the time of the boot, and again on a machine that has just booted. */
export async function scene(tell: (scene: Scene) => Promise<void>): Promise<void> {
  await sceneAt(undefined, tell);
  await sceneAt(JUST_BOOTED_MS, tell);
}
