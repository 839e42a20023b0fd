// Decides when each task that a shift has received starts: once it has a slot, and in a turn of its own if it is a
// suspect (isolation.ts). If no slot becomes free for a while, it returns the tasks that wait for one, because another
// worker may be idle.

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
  /** The tasks that have no slot yet. */
  readonly #waiting = new Set<StoredTask>();
  #admitted = 0;
  #stallMs = STALL_MS;
  #isWatchingForStall = false;

  constructor(context: WorkerContext, runner: Runner, leaving: AbortSignal) {
    this.#context = context;
    this.#runner = runner;
    this.#isolation = Isolation.of(context.kv);
    this.#leaving = leaving;
  }

  /** Runs the tasks of a claim. It rejects only if the shift cannot go on. */
  async run(claimed: string[]): Promise<void> {
    const tasks = await this.#runner.read(claimed);
    for (const task of tasks) this.#waiting.add(task);
    const runs = tasks.map((task) => this.#context.slots.run(1, () => this.#runInSlot(task)));
    await Promise.all([...runs, this.#watchForStall()]);
  }

  #runInSlot(task: StoredTask): Promise<void> | undefined {
    const wasWaiting = this.#waiting.delete(task);
    if (!wasWaiting) return undefined;
    this.#admitted++;
    this.#stallMs = STALL_MS;
    return isSuspect(task.state) ? this.#runSuspect(task) : this.#isolation.runOrdinary(() => this.#start(task));
  }

  /** A suspect that outlasts its turn goes on beside the other tasks, and is no longer to blame for a crash. */
  async #runSuspect(task: StoredTask): Promise<void> {
    const { clock } = this.#context.runtime;
    let running: Promise<void> | undefined;
    await this.#isolation.takeTurn(clock, async () => {
      running = this.#start(task);
      const limits = { timeoutMs: turnMsOf(task.state), signal: this.#runner.lost };
      const hasEnded = await settlesWithin(clock, limits, running);
      if (!hasEnded && !this.#runner.lost.aborted) await this.#runner.endTurn();
    });
    await running;
  }

  async #start(task: StoredTask): Promise<void> {
    if (!this.#leaving.aborted) await this.#runner.run(task);
  }

  async #watchForStall(): Promise<void> {
    if (this.#isWatchingForStall) return;
    this.#isWatchingForStall = true;
    while (this.#waiting.size > 0 && !this.#leaving.aborted) {
      const admitted = this.#admitted;
      await this.#context.runtime.clock.sleep(this.#stallMs, this.#leaving).catch(() => {});
      if (this.#admitted !== admitted) continue;

      // All of them go back together, so that none overtakes another.
      const tasks = [...this.#waiting];
      this.#waiting.clear();
      this.#stallMs = Math.min(2 * this.#stallMs, MAX_STALL_MS);
      await this.#runner.giveBack(tasks);
    }
    this.#isWatchingForStall = false;
  }
}
