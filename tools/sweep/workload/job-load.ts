// A workload of simulated runs: one periodic job (`clerk.every`) on several client machines, of which the first has a
// wrong wall clock at times.
//
// Every run is compared with the true time. A job is at-least-once, so a runner that takes over may repeat the latest
// period. A runner that starts with a wrong clock has no evidence of that until a vote, so the job may then run a gap
// early, and repeat periods after it has gone back to the present.

import type { Job, JobRun } from "../../../kvraft/internal.js";
import type { ClientProcess } from "./client-process.js";
import type { WorkloadContext } from "./context.js";
import type { JobPlan } from "../plan/scale.js";
import { sleepInChaos, type ScaleLoad } from "./scale-load.js";

/** The true time of day at the start of a run. */
const START_MS = Date.UTC(2030, 0, 1);
const POLL_MS = 20;
/** After a wrong clock, a job may keep its old time for this long, until the correction has lasted. */
const PROBATION_MS = 135_000;
/** A period that is further than this from the job's lifetime can only come from a wrong clock. */
const TOLERANCE_MS = 60_000;

/** Returns the time that a plan's job adds to the liveness bound. */
export function jobPauseMs({ jobLoad }: { readonly jobLoad?: JobPlan | undefined }): number {
  return jobLoad !== undefined && jobLoad.clockErrors.length > 0 ? PROBATION_MS : 0;
}

export class JobLoad implements ScaleLoad {
  readonly #all: WorkloadContext;
  readonly #plan: JobPlan;
  readonly #processes: readonly ClientProcess[];
  readonly #jobs: Job[] = [];
  /** The fencing token of each period's latest run, by the period's due time. */
  readonly #tokens = new Map<number, number>();
  #latestDueMs = -Infinity;
  /** The true time at which a real period last ran for the first time. */
  #progressedAtMs = -Infinity;
  /** The number of runs whose periods only a wrong clock explains. */
  #falseRuns = 0;
  #hasStartedAhead = false;
  #missing: string | null = null;

  /** `makeProcess` returns a client machine whose wall clock is the given function. */
  constructor(all: WorkloadContext, plan: JobPlan, makeProcess: (timeOfDay: () => number) => ClientProcess) {
    this.#all = all;
    this.#plan = plan;
    this.#processes = plan.runners.map((_, i) => makeProcess(() => this.#trueMs + (i === 0 ? this.#errorMs : 0)));
  }

  get missing(): string | null {
    return this.#missing;
  }

  get #trueMs(): number {
    return START_MS + Math.floor(this.#all.clock.now());
  }

  /** The present error of the first machine's wall clock. It is 0 once the run's faults have ended ("healing"). */
  get #errorMs(): number {
    const nowMs = this.#all.clock.now();
    const error = this.#plan.clockErrors.find(({ atMs, forMs }) => nowMs >= atMs && nowMs < atMs + forMs);
    if (error === undefined || this.#all.isCalm()) return 0;
    this.#all.mark("wrongClockRead");
    return error.byMs;
  }

  async run(): Promise<void> {
    const { offsetMs, periodMs, runners, ttlMs } = this.#plan;
    await Promise.all(
      runners.map(async ({ atMs }, i) => {
        await sleepInChaos(this.#all, atMs);
        if (i === 0) this.#hasStartedAhead = this.#errorMs > TOLERANCE_MS;
        const { clerk } = this.#processes[i] as ClientProcess;
        const onError = (error: unknown): void => this.#onError(i, error);
        this.#jobs.push(clerk.every("job", periodMs, (run) => this.#check(i, run), { offsetMs, ttlMs, onError }));
      }),
    );
  }

  /** Waits until the job runs a new, real period well after healing, then closes it. The liveness bound limits both. */
  async finish(): Promise<void> {
    const untilMs = this.#trueMs + 6 * this.#plan.periodMs;
    this.#missing = "the job has not run a new period of the true time";
    while (this.#jobs.length > 0 && this.#progressedAtMs < untilMs) await this.#all.clock.sleep(POLL_MS);
    this.#all.onProgress();
    this.#missing = "the job has not closed";
    await Promise.all(this.#jobs.map((job) => job.close()));
    this.#missing = null;
  }

  #onError(runner: number, error: unknown): void {
    const isSkewReport = (error as { code?: string }).code === "CLOCK_SKEW" && this.#plan.clockErrors.length > 0;
    if (!isSkewReport) this.#all.failByWrite(`job runner ${runner}`, error, this.#all.clock.now());
    // Each time that the job goes back to the present, it may run each period once more.
    if (String(error).includes("periods may run again")) {
      this.#tokens.clear();
      this.#latestDueMs = -Infinity;
    }
  }

  #check(runner: number, { dueMs, token }: JobRun): void {
    const nowMs = this.#trueMs;
    const said = `runner ${runner} runs the period at ${dueMs - START_MS} ms`;
    const isEarly = dueMs > nowMs + TOLERANCE_MS;
    if (isEarly && this.#hasStartedAhead) return;
    const isFalse = isEarly || dueMs < START_MS - TOLERANCE_MS;
    const earlier = this.#tokens.get(dueMs);
    this.#tokens.set(dueMs, token);
    if (earlier === undefined && !isFalse) this.#progressedAtMs = nowMs;
    if (earlier !== undefined && (token <= earlier || (!isFalse && dueMs < this.#latestDueMs))) {
      this.#all.fail("jobOnce", `${said} with token ${token}, which token ${earlier} has finished`);
    }
    if (!isFalse) {
      this.#latestDueMs = Math.max(this.#latestDueMs, dueMs);
      return;
    }
    // A runner cannot always know that its clock is wrong. It may then run such periods, but only at the job's usual
    // pace.
    const periods = Math.ceil((nowMs - START_MS) / this.#plan.periodMs);
    if (++this.#falseRuns > periods + 1) {
      this.#all.fail("jobBurst", `${said}: ${this.#falseRuns} runs far from the true time within ${periods} periods`);
    }
  }
}
