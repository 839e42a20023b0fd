// Runs the tasks of one shift (shift.ts), and stores their outcomes. scheduler.ts decides when.

import { LeaseEndedError, type Comparison, type TxnOp, type TxnResult } from "../kvraft/internal.js";
import { timeOfDay, withDeadline, type CallOptions } from "../runtime/index.js";
import { Attempt } from "./attempt.js";
import { ALONE, readClaims, readTasks } from "./claims.js";
import { untilAborted, type WorkerContext } from "./context.js";
import { Deletes } from "./deletes.js";
import type { StoredTask } from "./layout.js";
import { Mover } from "./moves.js";
import { checkDelay, DEFAULT_BACKOFF_MS } from "./options.js";
import { textOf } from "./reporter.js";
import { isSuspect } from "./takeover.js";

export class Runner {
  /** Aborts when the shift has no right to its tasks any more. */
  readonly lost: AbortSignal;
  readonly #context: WorkerContext;
  readonly #claimsPrefix: string;
  readonly #isRegistered: Comparison;
  readonly #call: CallOptions;
  readonly #mover: Mover;
  readonly #deletes: Deletes;
  /** The tasks that have started, by key, until their outcomes are stored. */
  readonly #started = new Map<string, Attempt>();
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

  /** The number of started tasks whose keys are still there. A handler may go on after `finish`. */
  get unfinished(): number {
    return [...this.#started.values()].filter(({ isFinished }) => !isFinished).length;
  }

  read(claimed: string[]): Promise<StoredTask[]> {
    return this.#retry(() => readTasks(this.#context, claimed, this.#call));
  }

  async run(task: StoredTask): Promise<void> {
    const { kv, settings, reporter } = this.#context;
    const attempt = new Attempt(kv, task, this.lost);
    this.#started.set(task.key, attempt);
    if (isSuspect(task.state)) await this.#recordAlone(task);

    this.lost.throwIfAborted();
    const failure = await attempt.run(settings.handler);
    // If its signal has aborted, the handler may have stopped halfway, so its outcome does not count.
    this.lost.throwIfAborted();

    if (failure !== undefined) reporter.report(failure.error, task.state);
    if (!attempt.isFinished) await (failure ? this.#storeFailure(task, failure.error) : this.#deletes.add(task.key));
    this.#started.delete(task.key);
    if (this.#started.size === 0) this.#onIdle?.();
  }

  async #recordAlone({ key }: StoredTask): Promise<void> {
    const claim = this.#context.keys.encodeClaim([key]);
    const { ok } = await this.#write([this.#isRegistered], [["put", this.#claimsPrefix + ALONE, claim]]);
    if (!ok) throw new LeaseEndedError("work");
  }

  #storeFailure(task: StoredTask, error: unknown): Promise<void> {
    const { settings, runtime } = this.#context;
    const failures = task.state.failures + 1;
    if (failures >= settings.attempts) return this.#retry(() => this.#mover.bury(task, textOf(error)));

    const timeMs = timeOfDay(runtime) + this.#backoffMs(failures);
    const changes = { timeMs, failures, attempt: task.state.attempt + 1, losses: 0 };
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
    const unstarted = claims.flatMap(({ tasks }) => [...tasks]).filter((key) => !this.#started.has(key));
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
