// Decides when each task that a shift has received starts: once it has a slot, and alone if it is a suspect
// (takeover.ts). It also returns the prefetched tasks (roster.ts) if the running ones turn out to be slow, because
// another worker may be idle.

import type { Clerk } from "../kvraft/internal.js";
import { getOrMake, withDeadline } from "../runtime/index.js";
import type { WorkerContext } from "./context.js";
import type { StoredTask } from "./layout.js";
import { STALL_MS } from "./roster.js";
import type { Runner } from "./runner.js";
import { Slots } from "./slots.js";
import { isSuspect } from "./takeover.js";

/** A suspect waits at most this long for the other tasks to end, and keeps new ones waiting at most this long. */
const PATIENCE_MS = 10_000;

/** A crash loses the tasks of all queues in a process, so a suspect runs alone among all the workers of its Clerk. */
interface ClerkSlots {
  /** They limit nothing, until a suspect takes them all. */
  readonly tasks: Slots;
  /** Suspects take turns, however long they run. */
  readonly suspects: Slots;
}

const slotsByClerk = new WeakMap<Clerk, ClerkSlots>();
const newClerkSlots = (): ClerkSlots => ({ tasks: new Slots(Number.MAX_SAFE_INTEGER), suspects: new Slots(1) });

export class Scheduler {
  readonly #context: WorkerContext;
  readonly #runner: Runner;
  /** Aborts when the shift must start no further task. */
  readonly #leaving: AbortSignal;
  readonly #waiting = new Set<StoredTask>();
  #starts = 0;
  #isWatchingForStall = false;

  constructor(context: WorkerContext, runner: Runner, leaving: AbortSignal) {
    this.#context = context;
    this.#runner = runner;
    this.#leaving = leaving;
  }

  /** Runs the tasks of a claim. It rejects only if the shift cannot go on. */
  async run(claimed: string[]): Promise<void> {
    const tasks = await this.#runner.read(claimed);
    for (const task of tasks) this.#waiting.add(task);
    await Promise.all([...tasks.map((task) => this.#schedule(task)), this.#watchForStall()]);
  }

  #schedule(task: StoredTask): Promise<void> {
    const { kv, slots, runtime } = this.#context;
    const { tasks, suspects } = getOrMake(slotsByClerk, kv, newClerkSlots);
    const start = (): Promise<void> => this.#start(task);
    if (!isSuspect(task.state)) return slots.run(() => tasks.run(start));

    const runAlone = (): Promise<void> => slots.run(() => tasks.runAlone(start, runtime.clock, PATIENCE_MS));
    // The turn ends with the lease, even if the handler goes on.
    return suspects.run(() => withDeadline(runtime.clock, "work", { signal: this.#runner.lost }, runAlone()));
  }

  async #start(task: StoredTask): Promise<void> {
    const wasWaiting = this.#waiting.delete(task);
    if (!wasWaiting || this.#leaving.aborted) return;
    this.#starts++;
    await this.#runner.run(task);
  }

  get #hasPrefetched(): boolean {
    return this.#waiting.size > 0 && this.#waiting.size + this.#runner.unfinished > this.#context.settings.concurrency;
  }

  async #watchForStall(): Promise<void> {
    if (this.#isWatchingForStall) return;
    this.#isWatchingForStall = true;
    while (this.#hasPrefetched && !this.#leaving.aborted) {
      const starts = this.#starts;
      await this.#context.runtime.clock.sleep(STALL_MS, this.#leaving).catch(() => {});
      if (this.#starts !== starts || !this.#hasPrefetched) continue;

      // All of them go back together, so that none overtakes another.
      const tasks = [...this.#waiting];
      this.#waiting.clear();
      await this.#runner.giveBack(tasks);
    }
    this.#isWatchingForStall = false;
  }
}
