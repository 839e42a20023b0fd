// A watcher in a simulated run. It compares each event with the reference model.

import { AbortError, type Clock } from "../../../runtime/index.js";
import { CompactedError, type Changes, type Entry } from "../../../kvraft/internal.js";
import type { ClientProcess } from "./client-process.js";
import type { WorkloadContext } from "./context.js";
import type { WatcherPlan } from "../plan/workers.js";
import type { StoreModel } from "../invariants/reference-model.js";
import { changesOf } from "../invariants/model-store.js";

/**
 * A watching client, checked against the six guarantees of etcd's watch API: events are unique, ordered, gap-free,
 * atomic per revision and resumable from any revision, and progress notifications never run ahead.
 */
export class Watching {
  readonly #all: WorkloadContext;
  readonly #name: string;
  readonly #plan: WatcherPlan;
  readonly #process: ClientProcess;
  readonly #model: StoreModel;
  #over = new AbortController();
  #isOver = false;
  #iterator: AsyncIterator<Changes> | undefined;
  /**
   * The revision up to which all events were received. -1 if the watch began at the present and has received nothing.
   */
  #told: number;
  /** The store's revision when the watch began. */
  #begunAt = 0;

  /** If `after` is given, the watch begins with the next revision after it, whatever the plan says. */
  constructor(all: WorkloadContext, name: string, plan: WatcherPlan, process: ClientProcess, after?: number) {
    this.#all = all;
    this.#model = all.modelOf(plan.prefix);
    this.#name = name;
    this.#plan = plan;
    this.#process = process;
    this.#told = after ?? (plan.isFromStart ? 0 : -1);
  }

  async run(): Promise<void> {
    const { clock } = this.#all;
    for (const { afterMs, awayMs, dies } of this.#plan.breaks) {
      if (this.#isOver) return;
      const watching = this.#watch();
      await Promise.race([clock.sleep(afterMs), this.#all.hurried]);
      if (this.#all.isCalm()) {
        await watching;
        break;
      }
      if (dies) {
        this.#process.die();
      } else {
        this.#over.abort();
        await watching;
      }
      await clock.sleep(awayMs);
    }
    while (!this.#isOver) await this.#watch();
  }

  /** Describes the events that the watcher still lacks, or is null if it has caught up. */
  get missing(): string | null {
    const { prefix } = this.#plan;
    const next = this.#told < 0 ? undefined : this.#model.store.next(prefix, this.#told);
    return next === undefined ? null : `${this.#name} of "${prefix}" waits for revision ${next.revision}`;
  }

  stop(by: "abort" | "return" = "abort"): void {
    this.#isOver = true;
    if (by === "abort") {
      this.#over.abort();
    } else {
      this.#iterator?.return?.().catch((error: unknown) => this.#all.failBy(this.#name, error));
    }
  }

  async #watch(): Promise<void> {
    const { prefix, hearsProgress, paceMs } = this.#plan;
    const { clerk, clock, boot } = this.#process;
    this.#over = new AbortController();
    const { signal } = this.#over;
    const from = this.#told + 1;
    if (from === 0) {
      this.#begunAt = this.#model.store.revision;
    } else if (from > 1) {
      this.#all.mark("watchResumed");
    }
    const options = { signal, ...(from > 0 && { from }), ...(hearsProgress && { progress: true }) };
    /** The shard's epoch when this watch received its last change. */
    let epoch: number | undefined;
    try {
      const iterator = (this.#iterator = clerk.watch(prefix, options)[Symbol.asyncIterator]());
      for await (const item of { [Symbol.asyncIterator]: () => iterator }) {
        if (this.#process.boot !== boot) return;
        this.#check(item);
        if (item.changes.length > 0) {
          if (epoch !== undefined && epoch !== this.#model.epoch) this.#all.mark("watchMoved");
          ({ epoch } = this.#model);
        }
        if (paceMs > 0 && !this.#all.isCalm()) await this.#pause(clock, paceMs);
      }
    } catch (error) {
      // The end of the faults also wakes this loop from its pause if its process has died meanwhile. The loop then
      // finds the last error of the dead process's watch.
      if (this.#process.boot !== boot && error instanceof CompactedError) return;
      if (error instanceof CompactedError) return this.#onCompacted(error.oldest);
      if (!(error instanceof AbortError && signal.aborted)) this.#all.failBy(this.#name, error);
    }
  }

  #pause(clock: Clock, ms: number): Promise<unknown> {
    return Promise.race([clock.sleep(ms), this.#all.hurried]);
  }

  /** Handles a compaction: the events before `oldest` are lost, and the watch resumes there. */
  #onCompacted(oldest: number): void {
    this.#all.mark("watchCompacted");
    this.#all.checkCompacted(this.#name, this.#plan.prefix, Math.max(this.#told, 0) + 1, oldest);
    this.#told = oldest - 1;
  }

  #check({ revision, changes }: Changes): void {
    const { store } = this.#model;
    const { prefix } = this.#plan;
    const fail = (message: string): void =>
      this.#all.fail(
        "watchWhole",
        `${this.#name} of "${prefix}", which knows all up to ${this.#told}, hears ${message}`,
      );
    if (revision > store.revision) return fail(`of revision ${revision}, and the store is at ${store.revision}`);
    const told = this.#told < 0 ? Math.min(this.#begunAt, revision) : this.#told;
    if (changes.length === 0) {
      if (!this.#plan.hearsProgress) return fail(`of revision ${revision}, which it did not ask for`);
      if (revision < told) return fail(`once more that nothing has happened up to ${revision}`);
      const passed = this.#told < 0 ? undefined : store.next(prefix, told);
      if (passed !== undefined && passed.revision <= revision) {
        return fail(`that nothing has happened up to ${revision}, and not of ${passed.revision}`);
      }
    } else {
      // If the watch began at the present, its first change depends on when the store received the request.
      const next = store.next(prefix, this.#told < 0 ? Math.max(told, revision - 1) : told);
      if (next?.revision !== revision) return fail(`of revision ${revision}, and ${next?.revision ?? "none"} is next`);
      const expected = changesOf(next, prefix).map(([key, item]) => describe(key, item));
      const found = changes.map((one) =>
        one.type === "put" ? describe(one.entry.key, one.entry) : describe(one.key, null),
      );
      if (expected.toSorted().join() !== found.toSorted().join()) {
        return fail(`that revision ${revision} was ${found.join(" and ")}, not ${expected.join(" and ")}`);
      }
    }
    this.#told = revision;
  }
}

/** Formats all that a client receives about a key. */
export function describe(key: string, item: Omit<Entry, "lease"> | null): string {
  if (item === null) return `${key} deleted`;
  return `${key} = ${JSON.stringify(item.value)} (${item.version}, ${item.created}, ${item.modified})`;
}
