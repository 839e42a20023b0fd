// A worker is a simulated client that runs planned tasks with locks, leases and transactions, and may crash, pause or
// be cut off during one. It checks what it sees against the reference model.

import { AbortError, TimeoutError } from "../../../runtime/index.js";
import { CompactedError, LeaseEndedError, type Entry, type Lock, type Transaction } from "../../../kvraft/internal.js";
import { folderOf } from "../../../shards/internal.js";
import type { ClientProcess } from "./client-process.js";
import type { WorkloadContext } from "./context.js";
import { ACCOUNTS, type Task, type WorkerPlan } from "../plan/workers.js";
import { mayNotKnow } from "./resource.js";
import { sell } from "./sale.js";

type Of<K extends Task["kind"]> = Extract<Task, { kind: K }>;

/** The balance of an account that has never been written. */
const FIRST_BALANCE = 100;
export const COUNTER = `${ACCOUNTS}transfers`;
/** The prefix under which each worker records the number of its latest transfer. */
const TRANSFERS = `${ACCOUNTS}by/`;

/** A client that holds locks, moves money, makes sales, and puts keys that expire. */
export class Worker {
  readonly #all: WorkloadContext;
  readonly #number: number;
  readonly #plan: WorkerPlan;
  readonly #process: ClientProcess;

  constructor(all: WorkloadContext, number: number, plan: WorkerPlan, process: ClientProcess) {
    this.#all = all;
    this.#number = number;
    this.#plan = plan;
    this.#process = process;
  }

  async run(): Promise<void> {
    const { clock, hurried } = this.#all;
    for (const task of this.#plan.errands) {
      if (task.thinkMs > 0) await Promise.race([hurried, clock.sleep(task.thinkMs)]);
      this.#befall(task);
      const { ended } = this.#process;
      const sinceMs = clock.now();
      const onError = (error: unknown): void => {
        if (isLimit(error, task)) return;
        const who = `worker ${this.#number}, ${task.kind}`;
        if (task.kind === "list") {
          this.#all.failBy(who, error);
        } else {
          this.#all.failByWrite(who, error, sinceMs);
        }
      };
      const copies = task.kind === "sale" ? task.atOnce : 1;
      const done = Promise.all(Array.from({ length: copies }, () => this.#carryOut(task).catch(onError)));
      // The operations in flight of a dead process never complete.
      await Promise.race([done, ended]);
      this.#all.onProgress();
    }
  }

  /** Schedules the task's client fault, if it has one, unless the run's faults have ended (`isCalm`). */
  #befall({ trouble: clientFault }: Task): void {
    const { clock, isCalm } = this.#all;
    if (clientFault === undefined || isCalm()) return;
    const process = this.#process;
    const { boot } = process;
    clock.setTimeout(() => {
      if (process.boot !== boot || isCalm()) return;
      if (clientFault.kind === "dies") {
        process.die();
      } else if (clientFault.kind === "sleeps") {
        process.sleep(clientFault.forMs);
      } else {
        process.cutOff(clientFault.forMs);
      }
    }, clientFault.afterMs);
  }

  #carryOut(task: Task): Promise<void> {
    switch (task.kind) {
      case "lock":
        return this.#lock(task);
      case "transfer":
        return this.#transfer(task);
      case "sale":
        return sell(this.#all, this.#process.clerk, task.steps, limitOf(task));
      case "list":
        return this.#list(task);
      case "expire":
        this.#all.modelOf(task.key).onTtlCall?.(task.key, task.ttlMs, this.#all.clock.now());
        return this.#process.clerk.put(task.key, `${this.#number}`, {
          ...limitOf(task),
          ...(task.ttlMs > 0 && { ttlMs: task.ttlMs }),
        });
      case "attach":
        return this.#attach(task);
    }
  }

  // ---- locks --------------------------------------------------------------------------------------------------------

  async #lock(task: Of<"lock">): Promise<void> {
    const { name, places, ttlMs, holdMs, isPatient: shouldWait } = task;
    const { clerk, clock } = this.#process;
    const options = { ...limitOf(task), ttlMs };
    const lock = shouldWait
      ? await (places > 1 ? clerk.semaphore(name, places, options) : clerk.lock(name, options))
      : await clerk.tryLock(name, options);
    if (lock === null) return this.#all.mark("lockTaken");
    const resource = this.#all.resource(name, places);
    resource.enter(lock, this.#process, this.#all.clock.now() - ttlMs);
    for (let i = 0; i < 3 && this.#use(lock, resource); i++) await clock.sleep(holdMs / 2);
    resource.leave(lock);
    await lock.release();
  }

  #use(lock: Lock, resource: { use(lock: Lock): boolean }): boolean {
    if (lock.signal.aborted) this.#all.mark("lockLost");
    // The holder deliberately ignores its signal before using the resource: the fencing token must protect it.
    if (resource.use(lock)) return !lock.signal.aborted;
    this.#all.mark("lockRefused");
    return false;
  }

  /** Puts keys with a lease. They must exist until the lease says that it may end. */
  async #attach(task: Of<"attach">): Promise<void> {
    const { keys, ttlMs, holdMs } = task;
    const [first = ""] = keys;
    const model = this.#all.modelOf(first);
    const { clerk, clock } = this.#process;
    const lease = await clerk.lease({ ...limitOf(task), ttlMs, folder: folderOf(first) });
    const sinceMs = this.#all.clock.now() - ttlMs;
    const check = (missing: string | undefined): void => {
      if (missing === undefined || lease.signal.aborted || mayNotKnow(this.#process, model, sinceMs)) return;
      this.#all.fail("leaseTime", `${missing} was deleted, but worker ${this.#number} was not notified`);
    };
    try {
      for (const key of keys) {
        await clerk.put(key, `${this.#number}`, { ...limitOf(task), lease });
        check(model.store.items.has(key) ? undefined : key);
      }
      for (let i = 0; i < 3 && !lease.signal.aborted; i++) {
        await clock.sleep(holdMs / 2);
        check(keys.find((key) => !model.store.items.has(key)));
      }
    } catch (error) {
      if (!(error instanceof LeaseEndedError)) throw error;
      check(keys[0]);
    } finally {
      await lease.release();
    }
  }

  // ---- several keys -------------------------------------------------------------------------------------------------

  async #transfer(task: Of<"transfer">): Promise<void> {
    const { clerk } = this.#process;
    const key = `${TRANSFERS}${this.#number}`;
    const transfer = this.#all.transfers.begin(key);
    let tries = 0;
    const body = async (tx: Transaction): Promise<void> => {
      if (++tries === 2) this.#all.mark("transactionRetried");
      transfer.seen.clear();
      const read = async (account: string, first: number): Promise<number> => {
        const entry = await tx.entry(account);
        transfer.seen.set(account, entry);
        return entry === null ? first : Number(entry.value);
      };
      const counter = await read(COUNTER, 0);
      const from = await read(task.from, FIRST_BALANCE);
      const to = await read(task.to, FIRST_BALANCE);
      if (task.from !== task.to) {
        tx.put(task.from, String(from - 1));
        tx.put(task.to, String(to + 1));
      }
      tx.put(COUNTER, String(counter + 1));
      tx.put(key, transfer.id);
    };
    try {
      await clerk.transaction(body, limitOf(task));
      transfer.outcome = "done";
    } catch (error) {
      transfer.outcome = (error as { maybeApplied?: boolean }).maybeApplied === false ? "not done" : "open";
      throw error;
    }
  }

  /** Lists keys page by page. All pages must show the same revision. */
  async #list(task: Of<"list">): Promise<void> {
    const { prefix, limit } = task;
    const { clerk } = this.#process;
    const { store } = this.#all.modelOf(prefix);
    const before = store.revision;
    const entries: Entry[] = [];
    let page = await clerk.list(prefix, { ...limitOf(task), limit });
    const { revision } = page;
    entries.push(...page.entries);
    while (page.more) {
      const after = (entries.at(-1) as Entry).key;
      try {
        page = await clerk.list(prefix, { ...limitOf(task), limit, after, at: revision });
      } catch (error) {
        if (!(error instanceof CompactedError)) throw error;
        return this.#all.checkCompacted(`worker ${this.#number}`, prefix, revision + 1, error.oldest);
      }
      entries.push(...page.entries);
    }
    this.#all.checkList(prefix, { before, revision, entries });
  }
}

const limitOf = ({ timeoutMs }: Task): { timeoutMs?: number } => (timeoutMs === 0 ? {} : { timeoutMs });

/** Whether the task's own timeout explains the error. */
const isLimit = (error: unknown, { timeoutMs }: Task): boolean =>
  timeoutMs > 0 && (error instanceof TimeoutError || error instanceof AbortError);
