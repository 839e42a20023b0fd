// Runs the tasks of one shift (shift.ts), and stores their outcomes. scheduler.ts decides when.

import { codeOf, LeaseEndedError, type Comparison, type TxnOp, type TxnResult } from "../kvraft/internal.js";
import { timeOfDay, withDeadline, type CallOptions } from "../runtime/index.js";
import { Attempt } from "./attempt.js";
import { ALONE, CLOSING, readClaims, readTasks } from "./claims.js";
import { untilAborted, type WorkerContext } from "./context.js";
import { Deletes } from "./deletes.js";
import type { StoredTask } from "./layout.js";
import { Mover } from "./moves.js";
import { checkDelay, DEFAULT_BACKOFF_MS } from "./options.js";
import { textOf } from "./reporter.js";
import { isSuspect } from "./takeover.js";

const MAX_FULL_WAIT_MS = 60_000;

export class Runner {
  /** Aborts when the shift has no right to its tasks any more. */
  readonly lost: AbortSignal;
  readonly #context: WorkerContext;
  readonly #claimsPrefix: string;
  readonly #isRegistered: Comparison;
  readonly #call: CallOptions;
  readonly #mover: Mover;
  readonly #deletes: Deletes;
  /** The tasks that have started, until their outcomes are stored. */
  readonly #started = new Set<string>();
  #onIdle: (() => void) | undefined;

  constructor(context: WorkerContext, worker: string, lost: AbortSignal) {
    this.lost = lost;
    this.#context = context;
    this.#claimsPrefix = context.keys.claimsOf(worker);
    this.#isRegistered = [context.keys.workers + worker, "version", ">", 0];
    this.#call = untilAborted(lost);
    this.#mover = new Mover(context, this.#isRegistered, this.#call);
    this.#deletes = new Deletes(context.runtime.clock, (ops) => this.#write([], ops));
  }

  read(claimed: string[]): Promise<StoredTask[]> {
    return this.#retry(() => readTasks(this.#context, claimed, this.#call));
  }

  async run(task: StoredTask): Promise<void> {
    this.#started.add(task.key);
    if (isSuspect(task.state)) await this.noteTurn([task.key]);
    // The worker may have begun to close during that write.
    await (this.#context.closing.aborted ? this.giveBack([task]) : this.#attempt(task));
    this.#started.delete(task.key);
    if (this.#started.size === 0) this.#onIdle?.();
  }

  async #attempt(task: StoredTask): Promise<void> {
    const { kv, settings, reporter } = this.#context;
    const attempt = new Attempt(kv, task, this.lost);
    this.lost.throwIfAborted();
    const failure = await attempt.run(settings.handler);
    // If its signal has aborted, the handler may have stopped halfway, so its outcome does not count.
    this.lost.throwIfAborted();

    if (failure !== undefined) reporter.report(failure.error, task.state);
    if (!attempt.isFinished) await (failure ? this.#storeFailure(task, failure.error) : this.#deletes.add(task.key));
  }

  /** Notes which suspect has its turn, if any. */
  async noteTurn(tasks: readonly string[]): Promise<void> {
    const note: TxnOp = ["put", this.#claimsPrefix + ALONE, this.#context.keys.encodeClaim(tasks)];
    const { ok } = await this.#write([this.#isRegistered], [note]);
    if (!ok) throw new LeaseEndedError("work");
  }

  /** This write goes on after the shift has ended, because a `close` may have too short a timeout for it. */
  noteClosing(): Promise<unknown> {
    const { kv, settings, reporter } = this.#context;
    const note: TxnOp = ["put", this.#claimsPrefix + CLOSING, "[]"];
    return kv
      .compare([this.#isRegistered], [note], [], { timeoutMs: settings.ttlMs })
      .catch(reporter.reportUnlessClosed);
  }

  #storeFailure(task: StoredTask, error: unknown): Promise<void> {
    const { settings, runtime } = this.#context;
    const { attempt } = task.state;
    // A full store is not the task's fault, and would turn a whole backlog into dead letters.
    const isStoreFull = ["STORE_FULL", "DISK_FULL"].includes(codeOf(error));
    const failures = task.state.failures + (isStoreFull ? 0 : 1);
    if (!isStoreFull && failures >= settings.attempts) return this.#retry(() => this.#mover.bury(task, textOf(error)));

    const delayMs = isStoreFull ? Math.min(attempt * DEFAULT_BACKOFF_MS, MAX_FULL_WAIT_MS) : this.#backoffMs(failures);
    const changes = { timeMs: timeOfDay(runtime) + delayMs, failures, attempt: attempt + 1, losses: 0, strikes: 0 };
    return this.#retry(() => this.#mover.requeue(task, "delayed", changes));
  }

  #backoffMs(failures: number): number {
    const { settings, reporter } = this.#context;
    try {
      return Math.ceil(checkDelay(settings.backoffMs(failures), "the result of backoffMs"));
    } catch (error) {
      reporter.report(error);
      return DEFAULT_BACKOFF_MS;
    }
  }

  /** Puts tasks that have not started back into their places in the queue. */
  async giveBack(tasks: readonly StoredTask[]): Promise<void> {
    await this.#retry(() => Promise.all(tasks.map((task) => this.#mover.requeue(task, task.lane, {}))));
  }

  /**
   * Gives back the tasks that have not started, waits for the others, and deletes the claims. The worker must be
   * closing, and get no further claim.
   */
  async drain(): Promise<void> {
    const { kv, runtime } = this.#context;
    const claims = await this.#retry(() => readClaims(this.#context, this.#claimsPrefix, this.#call));
    const unstarted = [...new Set(claims.flatMap(({ tasks }) => [...tasks]))].filter((key) => !this.#started.has(key));
    await this.giveBack(await this.read(unstarted));

    if (this.#started.size > 0) {
      await withDeadline(runtime.clock, "work", this.#call, new Promise<void>((resolve) => (this.#onIdle = resolve)));
    }
    await kv.deleteRange(this.#claimsPrefix, this.#call);
  }

  #write(conditions: Comparison[], ops: TxnOp[]): Promise<TxnResult> {
    return this.#retry(() => this.#context.kv.compare(conditions, ops, [], this.#call));
  }

  #retry<T>(call: () => Promise<T>): Promise<T> {
    return this.#context.reporter.retry(this.lost, call);
  }
}
