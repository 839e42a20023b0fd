// Starts the tasks that a shift has received, in order: each once it has a slot, and no suspect has its turn
// (isolation.ts). If none can start for a while, it returns them, because another worker may be idle.

import type { WorkerContext } from "./context.js";
import { Isolation, settlesWithin } from "./isolation.js";
import type { StoredTask } from "./layout.js";
import { STALL_MS } from "./roster.js";
import type { Runner } from "./runner.js";
import { isSuspect, turnMsOf } from "./takeover.js";

/**
 * The dispatcher may hand a returned task to the same worker, so a worker that stays stuck waits longer, up to this.
 */
const MAX_STALL_MS = 2000;

export class Scheduler {
  readonly #context: WorkerContext;
  readonly #runner: Runner;
  readonly #isolation: Isolation;
  /** Aborts when the shift must start no further task. */
  readonly #leaving: AbortSignal;
  readonly #fail: (error: unknown) => void;
  readonly #waiting = new Set<StoredTask>();
  #starts = 0;
  #stallMs = STALL_MS;
  #isWatchingForStall = false;

  /** `fail` gets the errors after which the shift cannot go on. */
  constructor(context: WorkerContext, runner: Runner, leaving: AbortSignal, fail: (error: unknown) => void) {
    this.#context = context;
    this.#runner = runner;
    this.#isolation = Isolation.of(context.kv);
    this.#leaving = leaving;
    this.#fail = fail;
    context.slots.onFree = this.#startWaiting;
  }

  /** Takes the tasks of a claim. */
  async receive(claimed: string[]): Promise<void> {
    for (const task of await this.#runner.read(claimed)) this.#waiting.add(task);
    this.#startWaiting();
    await this.#watchForStall();
  }

  readonly #startWaiting = (): void => {
    const { slots, settings } = this.#context;
    for (const task of this.#waiting) {
      if (this.#leaving.aborted || slots.busy >= settings.concurrency) return;
      const { afterTurn } = this.#isolation;
      if (afterTurn !== undefined) return void afterTurn.add(this.#startWaiting);

      this.#waiting.delete(task);
      this.#starts++;
      this.#stallMs = STALL_MS;
      this.#runInSlot(task).catch(this.#fail);
    }
  };

  async #runInSlot(task: StoredTask): Promise<void> {
    const { slots } = this.#context;
    slots.busy++;
    try {
      await (isSuspect(task.state) ? this.#runSuspect(task) : this.#isolation.track(this.#runner.run(task)));
    } finally {
      slots.busy--;
      slots.onFree();
    }
  }

  /** A suspect that outlasts its turn goes on beside the other tasks, and is no longer to blame for a crash. */
  async #runSuspect(task: StoredTask): Promise<void> {
    const { clock } = this.#context.runtime;
    let running: Promise<void> | undefined;
    try {
      await this.#isolation.takeTurn(clock, this.#leaving, async () => {
        running = this.#runner.run(task);
        const limits = { timeoutMs: turnMsOf(task.state), signal: this.#runner.lost };
        const hasEnded = await settlesWithin(clock, limits, running);
        if (!hasEnded) await this.#runner.endTurn();
      });
    } finally {
      await running;
    }
  }

  async #watchForStall(): Promise<void> {
    if (this.#isWatchingForStall) return;
    this.#isWatchingForStall = true;
    while (this.#waiting.size > 0 && !this.#leaving.aborted) {
      const starts = this.#starts;
      await this.#context.runtime.clock.sleep(this.#stallMs, this.#leaving).catch(() => {});
      if (this.#starts !== starts) continue;

      // All of them go back together, so that none overtakes another.
      const tasks = [...this.#waiting];
      this.#waiting.clear();
      this.#stallMs = Math.min(2 * this.#stallMs, MAX_STALL_MS);
      await this.#runner.giveBack(tasks);
    }
    this.#isWatchingForStall = false;
  }
}
