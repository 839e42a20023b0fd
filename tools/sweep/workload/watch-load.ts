// A workload of simulated runs: one clerk writes many revisions, while another starts and cancels watches. watching.ts
// checks their events.

import { CompactedError, type Entry, type TxnOp } from "../../../kvraft/internal.js";
import type { ClientProcess } from "./client-process.js";
import type { WorkloadContext } from "./context.js";
import { WATCHED, type LateWatchPlan, type WatchLoadPlan, type WritesPlan } from "../plan/scale.js";
import { sleepInChaos, type ScaleLoad } from "./scale-load.js";
import { Watching } from "./watching.js";

/** A list at an old revision reads this many keys at a time. */
const PAGE_KEYS = 8;

/** Many watches on one clerk, which begin in the past of a long history. Each is checked like any other watcher. */
export class WatchLoad implements ScaleLoad {
  readonly #all: WorkloadContext;
  readonly #plan: WatchLoadPlan;
  readonly #writer: ClientProcess;
  readonly #reader: ClientProcess;
  readonly #watches = new Set<Watching>();
  #isRunning = false;
  #written = 0;

  constructor(all: WorkloadContext, plan: WatchLoadPlan, writer: ClientProcess, reader: ClientProcess) {
    this.#all = all;
    this.#plan = plan;
    this.#writer = writer;
    this.#reader = reader;
  }

  get missing(): string | null {
    if (this.#isRunning) return "a write or a list beside the late watches has not finished";
    for (const { missing } of this.#watches) if (missing !== null) return missing;
    return null;
  }

  async run(): Promise<void> {
    const { watches, writes } = this.#plan;
    this.#isRunning = true;
    const written = Promise.all(writes.map((one) => this.#write(one)));
    // The watches that have not begun when the faults end (`hurried`) wait for the writes, so that they meet the whole
    // history.
    const begun = watches.map(async (watch, i) => {
      await Promise.race([this.#all.clock.sleep(watch.atMs), this.#all.hurried.then(() => written)]);
      await this.#begin(watch, `late watch ${i}`);
    });
    await Promise.all([written, ...begun]).catch((error: unknown) => this.#all.failBy("late watches", error));
    this.#isRunning = false;
  }

  stop(): void {
    for (const watching of this.#watches) watching.stop();
  }

  async #write({ atMs, count, keys, kind, prefix }: WritesPlan): Promise<unknown> {
    await sleepInChaos(this.#all, atMs);
    const { clerk } = this.#writer;
    const changes = Array.from({ length: count }, (_, i) => ({
      key: `${WATCHED}${prefix}${i % keys}`,
      value: (this.#written++).toString(36),
    }));
    const sinceMs = this.#all.clock.now();
    const failed = (error: unknown): void => this.#all.failByWrite("a watched write", error, sinceMs);
    switch (kind) {
      case "put":
      case "append":
        return Promise.all(changes.map(({ key, value }) => clerk[kind](key, value).catch(failed)));
      case "delete":
        return Promise.all(changes.map(({ key }) => clerk.delete(key)));
      case "deleteRange":
        return clerk.deleteRange(WATCHED + prefix);
      case "compare": {
        const steps = changes.map(({ key, value }, i): TxnOp => (i % 3 === 2 ? ["delete", key] : ["put", key, value]));
        return clerk.compare([], steps).catch(failed);
      }
    }
  }

  async #begin(plan: LateWatchPlan, name: string): Promise<void> {
    const { behind, cancel, hearsProgress, listsFirst, paceMs } = plan;
    const prefix = WATCHED + plan.prefix;
    const after = Math.max(0, this.#all.modelOf(prefix).store.revision - behind);
    if (listsFirst && after > 0) await this.#list(prefix, after, name);
    const watcher = { prefix, hearsProgress, paceMs, isFromStart: false, breaks: [] };
    const watching = new Watching(this.#all, name, watcher, this.#reader, after);
    this.#watches.add(watching);
    void watching.run();
    if (cancel === undefined) return;
    this.#all.clock.setTimeout(() => {
      this.#all.mark("watchCancelled");
      this.#watches.delete(watching);
      watching.stop(cancel.by);
    }, cancel.afterMs);
  }

  async #list(prefix: string, at: number, name: string): Promise<void> {
    const entries: Entry[] = [];
    try {
      for (let more = true; more;) {
        const last = entries.at(-1);
        const page = await this.#reader.clerk.list(prefix, { at, limit: PAGE_KEYS, ...(last && { after: last.key }) });
        entries.push(...page.entries);
        ({ more } = page);
      }
    } catch (error) {
      if (!(error instanceof CompactedError)) throw error;
      return this.#all.checkCompacted(name, prefix, at + 1, error.oldest);
    }
    this.#all.checkList(prefix, { before: at, revision: at, entries });
  }
}
