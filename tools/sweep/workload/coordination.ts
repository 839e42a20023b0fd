// Runs the simulated clients that are checked against the reference model instead of by the linearizability checker.
// These are the workers (locks, leases and transactions), the watchers, and the scale loads of plan/scale.ts.

import { getOrMake, type Clock } from "../../../runtime/index.js";
import { ITEM_BYTES, type Entry } from "../../../kvraft/internal.js";
import { ClientProcess } from "./client-process.js";
import { EtcdLoad } from "./etcd/load.js";
import { ExpiryLoad } from "./expiry-load.js";
import { JobLoad } from "./job-load.js";
import type { Mark } from "../marks.js";
import type { WorkloadContext } from "./context.js";
import { PopularLoad } from "./popular-load.js";
import { QueueLoad } from "./queue-load.js";
import { Resource } from "./resource.js";
import type { Invariant } from "../invariant-list.js";
import type { ScaleLoad } from "./scale-load.js";
import { Sales } from "../invariants/sales.js";
import { Transfers } from "../invariants/transfers.js";
import { changesOf, type ModelStore, type Revision } from "../invariants/model-store.js";
import { wrongPastIn } from "../invariants/past-reads.js";
import { ReferenceModel, type StoreModel } from "../invariants/reference-model.js";
import { WatchLoad } from "./watch-load.js";
import { describe, Watching } from "./watching.js";
import { COUNTER, Worker } from "./worker.js";
import type { SimulatedCluster } from "../cluster/simulated-cluster.js";

const LOOK_MS = 20;
/** An upper bound of what a change takes in a reply besides its key and value. */
const ROW_BYTES = 48;

/** The models of a store: one, or one for each shard. */
export interface Models {
  readonly all: readonly StoreModel[];
  /** The bytes of history that each of them must keep. */
  readonly historyBytes: number;
  /** The smallest limit on a reply. A watch is told that a larger revision is compacted. Default: no limit. */
  readonly maxReplyBytes?: number;
  of(key: string): StoreModel;
  /** Maps an invariant to another one, under which its violations are reported instead. */
  readonly rules?: Readonly<Partial<Record<Invariant, Invariant>>>;
}

function plainModels(sim: SimulatedCluster): Models {
  const model = new ReferenceModel(sim.plan, (rule, message) => sim.fail(rule, message));
  sim.hub.add(model);
  return { all: [model], historyBytes: sim.plan.kv.historyBytes ?? 0, of: () => model };
}

/** Runs the clients that use locks, watches and transactions, and checks what they observe. */
export class Coordination implements WorkloadContext {
  readonly clock: Clock;
  readonly model: StoreModel;
  readonly transfers = new Transfers();
  readonly sales = new Sales();
  /** Resolves when the clients must stop pausing between their tasks. `isCalm` is true from then on. */
  readonly hurried: Promise<void>;
  readonly #sim: SimulatedCluster;
  readonly #models: Models;
  readonly #resources = new Map<string, Resource>();
  readonly #workers: readonly Worker[];
  readonly #watchers: readonly Watching[];
  readonly #loads: ScaleLoad[] = [];
  #isCalm = false;

  constructor(sim: SimulatedCluster, hurried: Promise<void>, models = plainModels(sim)) {
    const { etcdLoad, expiryLoad, jobLoad, popularLoad, queueLoad, watchLoad } = sim.plan;
    const { clients, workers = [], watchers = [] } = sim.plan;
    this.#sim = sim;
    this.clock = sim.clock;
    this.#models = models;
    this.model = models.of("");
    this.hurried = hurried.then(() => void (this.#isCalm = true));
    // The host numbers of the ordinary clients, and of the final reader, come first.
    let host = clients.length + 1;
    this.#workers = workers.map((plan, i) => new Worker(this, i, plan, new ClientProcess(sim, host++, plan.rate)));
    const process = (): ClientProcess => new ClientProcess(sim, host++, 1);
    this.#watchers = watchers.map((plan, i) => new Watching(this, `watcher ${i}`, plan, process()));
    if (expiryLoad) this.#loads.push(new ExpiryLoad(this, sim, expiryLoad, process()));
    if (queueLoad) this.#loads.push(new QueueLoad(this, queueLoad, Array.from({ length: queueLoad.clerks }, process)));
    if (watchLoad) this.#loads.push(new WatchLoad(this, watchLoad, process(), process()));
    if (jobLoad) this.#loads.push(new JobLoad(this, jobLoad, (wall) => new ClientProcess(sim, host++, 1, wall)));
    if (popularLoad) {
      this.#loads.push(new PopularLoad(this, popularLoad, Array.from({ length: popularLoad.clerks }, process)));
    }
    if (etcdLoad) this.#loads.push(new EtcdLoad(this, sim, etcdLoad, process(), host));
  }

  readonly fail = (rule: Invariant, message: string): void =>
    this.#sim.fail(this.#models.rules?.[rule] ?? rule, message);
  readonly onProgress = (): void => this.#sim.onProgress();
  readonly isCalm = (): boolean => this.#isCalm;

  modelOf(key: string): StoreModel {
    return this.#models.of(key);
  }

  failBy(who: string, error: unknown): void {
    if (this.#sim.sharding?.explains(error) !== true) this.#sim.failBy(who, error);
  }

  failByWrite(who: string, error: unknown, sinceMs: number): void {
    if (!this.#sim.fullDisks.explains(error, sinceMs)) this.failBy(who, error);
  }

  mark(mark: Mark): void {
    this.#sim.hub.emit("reached", { mark });
  }

  resource(name: string, places: number): Resource {
    return getOrMake(this.#resources, name, () => new Resource(name, places, this.modelOf(`${name}/`), this.fail));
  }

  /** Resolves when all workers have finished their tasks. Watchers continue until `finish`. */
  async run(): Promise<void> {
    for (const watcher of this.#watchers) void watcher.run();
    await Promise.all([...this.#workers, ...this.#loads].map((one) => one.run()));
  }

  /** Describes what the workload still waits for, or is null. */
  get missing(): string | null {
    for (const { missing } of this.#loads) if (missing !== null) return missing;
    // A key with a lease, which has yet to expire.
    const passing = this.#models.all.flatMap(({ store }) => [...store.items.values()]).find(({ lease }) => lease !== 0);
    if (passing !== undefined) return `${passing.key} has a time to live, and is still there`;
    return this.#watchers.map(({ missing }) => missing).find((missing) => missing !== null) ?? null;
  }

  /**
   * Called after the last write. Waits until leases have expired and watchers have caught up, then checks multi-key
   * invariants.
   */
  async finish(): Promise<void> {
    for (const load of this.#loads) await load.finish?.();
    while (this.missing !== null) await this.clock.sleep(LOOK_MS);
    for (const one of [...this.#watchers, ...this.#loads]) one.stop?.();
    const { store } = this.modelOf(COUNTER);
    const problem = this.transfers.check(store) ?? this.sales.check(store);
    if (problem !== null) this.fail("transactions", problem);
  }

  /** Reads the past from each server of a plain store. The servers must have converged. */
  checkPast(): void {
    for (const server of this.#sim.core.servers) {
      const store = this.#sim.cluster.machine(server).kv?.store;
      const problem = store === undefined ? null : wrongPastIn(store, this.model.store);
      if (problem !== null) this.fail("lists", `server ${server} ${problem}`);
    }
  }

  /** Checks a list against the model. `before` is the store's revision when the client asked for it. */
  checkList(prefix: string, found: { before: number; revision: number; entries: readonly Entry[] }): void {
    const { store } = this.modelOf(prefix);
    const { before, revision, entries } = found;
    if (revision < before || revision > store.revision) {
      return this.fail("lists", `a list shows revision ${revision}, asked for after ${before} of ${store.revision}`);
    }
    const expected = store.at(revision, prefix).map((entry) => describe(entry.key, entry));
    const own = entries.map((entry) => describe(entry.key, entry));
    const at = expected.findIndex((entry, i) => entry !== own[i]);
    if (at < 0 && own.length === expected.length) return;
    const place = at < 0 ? expected.length : at;
    this.fail("lists", `"${prefix}" at ${revision} shows ${own[place] ?? "nothing"} in place of ${expected[place]}`);
  }

  /**
   * Checks the answer that revision `from` is compacted, and that the history begins at `oldest`. That is allowed if
   * the revision before `oldest` is too large for a reply, if the server may lack history for another known reason, or
   * if keeping that revision would exceed `historyBytes`.
   */
  checkCompacted(who: string, prefix: string, from: number, oldest: number): void {
    const { store } = this.modelOf(prefix);
    const { historyBytes, maxReplyBytes = Infinity } = this.#models;
    const said = `${who} asks for revision ${from}, and is told that the oldest is ${oldest}`;
    if (oldest <= from || oldest > store.revision + 1) return this.fail("needlessCompaction", said);
    if (replyBytesOf(store.revisions[oldest - 2], prefix) > maxReplyBytes) return;
    if (this.#sim.histories?.mayBeginAt(oldest) === true) return;
    const bytes = bytesSince(store, oldest - 1);
    if (oldest > store.rememberedFrom && bytes <= historyBytes) {
      this.fail(
        "needlessCompaction",
        `${said}; all from ${oldest - 1} on takes ${bytes} bytes, and ${historyBytes} are allowed`,
      );
    }
  }
}

/** Returns an upper bound of the bytes that a revision takes in the reply to a watch. */
function replyBytesOf(revision: Revision | undefined, prefix: string): number {
  const changes = revision === undefined ? [] : changesOf(revision, prefix);
  return changes.reduce((sum, [key, item]) => sum + ROW_BYTES + key.length + (item?.value.length ?? 0), 0);
}

/** Returns the history size needed to keep all changes from this revision on. */
function bytesSince({ revisions }: ModelStore, revision: number): number {
  let bytes = 0;
  for (const one of revisions.slice(revision - 1)) {
    for (const [key, before] of one.before) {
      // Keys and values are short and take one byte per character, so their lengths are their sizes.
      bytes += 100 + (before === null ? 2 * key.length : ITEM_BYTES + key.length + before.value.length);
    }
  }
  return bytes;
}
