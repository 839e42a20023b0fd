// A workload of simulated runs: several Clerks overlap reads and writes of one popular key, without awaiting them.
//
// The reference model knows the key's state at every revision. A read is linearizable if it shows a revision that was
// current while it was in flight. It keeps its Clerk's order if that revision also includes the Clerk's earlier
// acknowledged writes, and none of its later ones. Most reads do not ask for their revision, because a client may serve
// reads that do not ask in a different way.

import { TimeoutError } from "../../../runtime/index.js";
import { NotIntegerError, OverflowError, type Clerk, type KvCallOptions } from "../../../kvraft/internal.js";
import type { KeyState } from "../invariants/model-store.js";
import type { StoreModel } from "../invariants/reference-model.js";
import { POPULAR_KEY as KEY, type PopularCall, type PopularPlan } from "../plan/scale.js";
import type { ClientProcess } from "./client-process.js";
import type { WorkloadContext } from "./context.js";
import { sleepInChaos, type ScaleLoad } from "./scale-load.js";

const TTL_MS = 300;
/** The numbers that calls write are this far apart, so that increments do not turn one into another. */
const VALUE_STEP = 1000;

interface Read {
  readonly found: unknown;
  /** Returns what the read finds if the key is in this state. */
  readonly expected: (item: KeyState | undefined) => unknown;
}

interface Write {
  readonly isChange: boolean;
}

/** A call that has succeeded. */
interface Answered {
  readonly name: string;
  readonly result: Read | Write;
  /** The store's revisions when the call began and ended. */
  readonly began: number;
  readonly ended: number;
  /** The revision that the call has reported. */
  readonly revision: number | undefined;
}

export class PopularLoad implements ScaleLoad {
  readonly #all: WorkloadContext;
  readonly #plan: PopularPlan;
  readonly #processes: readonly ClientProcess[];
  readonly #model: StoreModel;
  #calls = 0;
  #inFlight = 0;

  constructor(all: WorkloadContext, plan: PopularPlan, processes: readonly ClientProcess[]) {
    this.#all = all;
    this.#plan = plan;
    this.#processes = processes;
    this.#model = all.modelOf(KEY);
  }

  get missing(): string | null {
    return this.#inFlight === 0 ? null : `${this.#inFlight} calls of ${KEY} have not ended`;
  }

  async run(): Promise<void> {
    await Promise.all(this.#processes.map(({ clerk }, i) => this.#runClerk(clerk, i)));
  }

  async #runClerk(clerk: Clerk, number: number): Promise<void> {
    const calls: Promise<Answered | null>[] = [];
    let nowMs = 0;
    for (const [i, call] of this.#plan.calls.entries()) {
      if (call.clerk % this.#plan.clerks !== number) continue;
      if (call.atMs > nowMs) await sleepInChaos(this.#all, call.atMs - nowMs);
      nowMs = call.atMs;
      calls.push(this.#call(clerk, call, `call ${i} (${call.kind} of ${KEY} by clerk ${number})`));
    }
    this.#check((await Promise.all(calls)).filter((call) => call !== null));
  }

  async #call(clerk: Clerk, call: PopularCall, name: string): Promise<Answered | null> {
    const { store } = this.#model;
    const { timeoutMs } = call;
    const began = store.revision;
    const beganAtMs = this.#all.clock.now();
    let revision: number | undefined;
    const limits = timeoutMs === undefined ? {} : { timeoutMs };
    const options = { ...limits, onRevision: (reported: number): void => void (revision = reported) };
    const reading = READS[call.kind];
    this.#inFlight++;
    try {
      const result =
        reading === undefined
          ? { isChange: await this.#write(clerk, call, options) }
          : await reading(clerk, call.asksRevision === true ? options : limits);
      return { name, result, began, ended: store.revision, revision };
    } catch (error) {
      if (error instanceof TimeoutError && timeoutMs !== undefined) return null;
      // A read must never get the error of a write.
      if (reading !== undefined) {
        this.#all.failBy(name, error);
      } else if (!isRefusalOf(call, error)) {
        this.#all.failByWrite(name, error, beganAtMs);
      }
      return null;
    } finally {
      this.#inFlight--;
      this.#all.onProgress();
    }
  }

  /** Returns whether the write has changed the key. All values are digits, which `getJSON` and `increment` accept. */
  async #write(clerk: Clerk, { kind }: PopularCall, options: KvCallOptions): Promise<boolean> {
    const { store } = this.#model;
    const value = String(++this.#calls * VALUE_STEP);
    const version = store.items.get(KEY)?.version ?? 0;
    if (kind === "touch" || kind === "putFor") this.#model.onTtlCall?.(KEY, TTL_MS, this.#all.clock.now());
    if (kind === "touch") return clerk.touch(KEY, TTL_MS, options);
    if (kind === "delete") return clerk.delete(KEY, options);
    if (kind === "putIf") return (await clerk.putIf(KEY, value, version, options)).ok;
    if (kind === "compare") {
      return (await clerk.compare([[KEY, "version", ">", 0]], [["put", KEY, value]], [], options)).ok;
    }

    if (kind === "append") {
      await clerk.append(KEY, value, options);
    } else if (kind === "putFor") {
      await clerk.put(KEY, value, { ...options, ttlMs: TTL_MS });
    } else if (kind === "increment") {
      await clerk.increment(KEY, 1, options);
    } else {
      await clerk.put(KEY, value, options);
    }
    return true;
  }

  /** Checks one Clerk's calls, which are in the order in which it made them. */
  #check(calls: readonly Answered[]): void {
    let written = 0;
    for (const [i, call] of calls.entries()) {
      const { name, result, began, ended, revision = NaN } = call;
      if ("found" in result) {
        const next = calls.slice(i).find((later) => "isChange" in later.result);
        this.#checkRead(call, result, written, next === undefined ? Infinity : revisionBefore(next));
        continue;
      }
      if (!(revisionBefore(call) >= began && revision <= ended)) {
        this.#all.fail("storeTruth", `${name} reports revision ${revision}, but ran from ${began} to ${ended}`);
      }
      if (revisionBefore(call) < written) {
        this.#all.fail("clerkOrder", `${name} has revision ${revision}, but an earlier write has ${written}`);
      }
      written = revision;
    }
  }

  /** The Clerk's own writes allow the revisions from `first` to `last`. */
  #checkRead({ name, began, ended, revision }: Answered, { found, expected }: Read, first: number, last: number): void {
    const shown = JSON.stringify(found);
    const said = `${name} finds ${shown}${revision === undefined ? "" : ` at revision ${revision}`}`;
    const matching = Array.from({ length: ended - began + 1 }, (_, i) => began + i)
      .filter((at) => revision === undefined || at === revision)
      .filter((at) => JSON.stringify(expected(this.#model.store.at(at, KEY)[0])) === shown);
    if (matching.length === 0) {
      this.#all.fail("storeTruth", `${said}, which was not true while it ran, from revision ${began} to ${ended}`);
    } else if (!matching.some((at) => at >= first && at <= last)) {
      this.#all.fail("readOrder", `${said}, but its Clerk's writes allow only the revisions ${first} to ${last}`);
    }
    if (first > began && last !== Infinity) this.#all.mark("readAmongWrites");
  }
}

const READS: Partial<Record<PopularCall["kind"], (clerk: Clerk, options: KvCallOptions) => Promise<Read>>> = {
  async get(clerk, options) {
    return { found: await clerk.get(KEY, options), expected: (item) => item?.value ?? "" };
  },
  async getJSON(clerk, options) {
    return { found: await clerk.getJSON(KEY, options), expected: (item) => (item ? Number(item.value) : null) };
  },
  async read(clerk, options) {
    return { found: valueAndVersion(await clerk.read(KEY, options)), expected: valueAndVersion };
  },
  async entry(clerk, options) {
    return { found: valueAndVersion(await clerk.entry(KEY, options)), expected: valueAndVersion };
  },
};

function valueAndVersion(item: Pick<KeyState, "value" | "version"> | null | undefined): unknown {
  return item ? { value: item.value, version: item.version } : null;
}

/** Returns the revision to which a write was applied. */
function revisionBefore({ result, revision = NaN }: Answered): number {
  return "isChange" in result && result.isChange ? revision - 1 : revision;
}

/** Whether the store may rightly refuse this call. Appends can make the number too long for an increment. */
function isRefusalOf({ kind }: PopularCall, error: unknown): boolean {
  return kind === "increment" && (error instanceof NotIntegerError || error instanceof OverflowError);
}
