// A workload of simulated runs: many clients wait for one lock. resource.ts checks each holder.

import { AbortError, TimeoutError, type CallOptions } from "../../../runtime/index.js";
import type { Lock } from "../../../kvraft/internal.js";
import type { ClientProcess } from "./client-process.js";
import type { WorkloadContext } from "./context.js";
import type { QueuePlan, WaiterPlan } from "../plan/scale.js";
import { sleepInChaos, type ScaleLoad } from "./scale-load.js";

const NAME = "queue";

/**
 * A long queue at one lock or semaphore. The resource checks exclusion and FIFO order. The run's time limit checks that
 * all waiters are served.
 */
export class QueueLoad implements ScaleLoad {
  readonly #all: WorkloadContext;
  readonly #plan: QueuePlan;
  readonly #processes: readonly ClientProcess[];
  readonly #unserved = new Set<number>();

  constructor(all: WorkloadContext, plan: QueuePlan, processes: readonly ClientProcess[]) {
    this.#all = all;
    this.#plan = plan;
    this.#processes = processes;
  }

  get missing(): string | null {
    const { size } = this.#unserved;
    return size === 0 ? null : `${size} of ${this.#plan.waiters.length} lock waiters have not been served`;
  }

  async run(): Promise<void> {
    await Promise.all(
      this.#plan.waiters.map(async (waiter, i) => {
        this.#unserved.add(i);
        const process = this.#processes[i % this.#processes.length] as ClientProcess;
        await this.#hold(waiter, process).catch((error: unknown) =>
          this.#all.failByWrite(`lock waiter ${i}`, error, waiter.atMs),
        );
        this.#unserved.delete(i);
        this.#all.onProgress();
      }),
    );
  }

  async #hold(waiter: WaiterPlan, process: ClientProcess): Promise<void> {
    const { permits, ttlMs } = this.#plan;
    await sleepInChaos(this.#all, waiter.atMs);
    const lock = await this.#acquire(waiter, process);
    if (lock === null) return this.#all.mark("waiterCancelled");
    const resource = this.#all.resource(NAME, permits);
    resource.enter(lock, process, this.#all.clock.now() - ttlMs);
    await sleepInChaos(this.#all, waiter.holdMs);
    resource.use(lock);
    resource.leave(lock);
    await lock.release();
  }

  /** Returns null if the waiter was cancelled first. */
  async #acquire({ cancel }: WaiterPlan, { clerk, clock }: ClientProcess): Promise<Lock | null> {
    const { permits, ttlMs } = this.#plan;
    const limits: CallOptions = {};
    if (cancel?.by === "timeout") limits.timeoutMs = cancel.afterMs;
    if (cancel?.by === "abort") {
      const controller = new AbortController();
      limits.signal = controller.signal;
      clock.setTimeout(() => controller.abort(), cancel.afterMs);
    }
    try {
      const options = { ...limits, ttlMs };
      return await (permits === 1 ? clerk.lock(NAME, options) : clerk.semaphore(NAME, permits, options));
    } catch (error) {
      if (cancel !== undefined && error instanceof (cancel.by === "abort" ? AbortError : TimeoutError)) return null;
      throw error;
    }
  }
}
