// One call of a worker's handler: the task that it gets, the `finish` and `signal` in it, and its time limit.

import { types } from "node:util";

import { checkOnRead, checkSurplus, coreOf, fromJson, LeaseEndedError, type Transaction } from "../kvraft/internal.js";
import {
  CALL_OPTIONS,
  checkOptions,
  mustBe,
  onAbort,
  TimeoutError,
  watchDeadline,
  type CallOptions,
} from "../runtime/index.js";
import { untilAborted, type WorkerContext } from "./context.js";
import type { Task } from "./contract.js";
import { endingOf } from "./endings.js";
import { recordOf } from "./ids.js";
import { idOf, type StoredTask } from "./layout.js";
import { generatorError } from "./options.js";
import { writeThrough } from "./transactions.js";

/** At the time limit, a pending `finish` gets this much longer, from when the store answers. */
const FINISH_GRACE_MS = 1000;

/**
 * How an attempt has ended:
 *
 * - "done": the handler has returned, and its signal had not aborted.
 * - "failed": the handler has thrown or run out of time, or its last `finish` has failed. Anything can be thrown.
 * - "stopped": the handler's signal has aborted, so it may have stopped halfway.
 */
export type Outcome = { readonly kind: "done" | "stopped" } | { readonly kind: "failed"; readonly error: unknown };

const DONE: Outcome = { kind: "done" };
const STOPPED: Outcome = { kind: "stopped" };

export class Attempt {
  readonly #context: WorkerContext;
  readonly #task: StoredTask;
  /** Aborts when the worker's lease ends. */
  readonly #lost: AbortSignal;
  /** The handler's own signal. Node is slow to create one, so it stays undefined until the handler reads it. */
  #signal: AbortSignal | undefined;
  #updateSignal: (() => void) | undefined;
  #removeListener: (() => void) | undefined;
  #hasSeenAbort = false;
  /** Why the attempt has ended while its handler still ran. */
  #interruption: Error | undefined;
  /** Resolves the promise of `run`. It is undefined once the attempt has ended. */
  #settle: ((outcome: Outcome) => void) | undefined;
  readonly #pendingFinishes = new Set<Promise<unknown>>();
  /** How many of those calls are in their bodies, and so have sent no commit. */
  #runningBodies = 0;
  #isFinished = false;
  #finishOutcome = DONE;

  constructor(context: WorkerContext, task: StoredTask, lost: AbortSignal) {
    this.#context = context;
    this.#task = task;
    this.#lost = lost;
  }

  /** Whether `finish` has committed, and so has ended the task. */
  get isFinished(): boolean {
    return this.#isFinished;
  }

  /** Resolves when the handler has ended, or earlier if the attempt is interrupted. */
  run(): Promise<Outcome> {
    return new Promise((resolve) => {
      const stopTimer = this.#startTimer();
      this.#settle = (outcome) => {
        this.#settle = undefined;
        stopTimer?.();
        this.#removeListener?.();
        resolve(outcome);
      };
      void this.#callHandler();
    });
  }

  /** Called if the task's key is gone. Its own `finish` may be the cause. */
  onKeyGone(): void {
    if (this.#isFinished || this.#pendingFinishes.size > this.#runningBodies) return;
    this.#interrupt(this.#goneError("work"), STOPPED);
  }

  #goneError(call: string): Error {
    return new LeaseEndedError(
      call,
      undefined,
      "of this task has ended: it was removed, finished or given to another worker",
    );
  }

  /** The timer ends with the Clerk, or it would keep the process alive. */
  #startTimer(): (() => void) | undefined {
    const { kv, runtime, settings } = this.#context;
    if (settings.taskTimeoutMs === Infinity) return undefined;
    const closed = coreOf(kv)?.leases.closed;
    const limits = { timeoutMs: settings.taskTimeoutMs, ...(closed && { signal: closed }) };
    return watchDeadline(runtime.clock, "work", limits, (makeError) => {
      if (closed?.aborted === true) this.#interrupt((this.#lost.reason as Error) ?? makeError(false), STOPPED);
      else void this.#onTimeLimit();
    });
  }

  async #onTimeLimit(): Promise<void> {
    const { kv, keys, runtime, settings } = this.#context;
    if (this.#pendingFinishes.size > 0) {
      // The `finish` may be waiting for the store, which is not the task's fault.
      await kv.entry(keys.paused, untilAborted(this.#lost)).catch(() => {});
      if (this.#settle !== undefined) await runtime.clock.sleep(FINISH_GRACE_MS);
    }
    const message = `the task has run for over ${settings.taskTimeoutMs} ms; if it needs that long, raise taskTimeoutMs`;
    const error = new TimeoutError(message, /* maybeApplied */ false);
    this.#interrupt(error, { kind: "failed", error });
  }

  #interrupt(reason: Error, outcome: Outcome): void {
    if (this.#settle === undefined) return;
    this.#interruption = reason;
    this.#updateSignal?.();
    this.#settle(outcome);
  }

  async #callHandler(): Promise<void> {
    let outcome: Outcome;
    try {
      const result = await this.#context.callHandler(this.#newTask());
      if (typeof result === "object" && types.isGeneratorObject(result)) throw generatorError();
      outcome = this.#hasSeenAbort ? STOPPED : DONE;
    } catch (error) {
      outcome = { kind: "failed", error };
    }

    // A handler that has not awaited `finish`, or has swallowed its error, must not end the task without its writes.
    if (this.#pendingFinishes.size > 0) await Promise.all(this.#pendingFinishes);
    this.#settle?.(outcome === DONE && !this.#isFinished ? this.#finishOutcome : outcome);
  }

  #newTask(): Task<never> {
    const { key, json, state } = this.#task;
    const signalOf = (): AbortSignal => (this.#signal ??= this.#newSignal());
    return {
      data: fromJson("work", key, json) as never,
      id: idOf(state),
      attempt: state.attempt,
      failures: state.failures,
      finish: (body, options, ...surplus: unknown[]) => this.#trackFinish(this.#finish(body, options, surplus)),
      get signal() {
        return signalOf();
      },
    };
  }

  /** Each task has a signal of its own, so that the listeners which a handler leaves on it do not pile up. */
  #newSignal(): AbortSignal {
    const lost = this.#lost;
    const controller = new AbortController();
    const update = (): void => {
      if (this.#interruption === undefined && !lost.aborted) return;
      this.#hasSeenAbort = true;
      controller.abort(this.#interruption ?? lost.reason);
    };
    this.#updateSignal = update;
    if (this.#settle !== undefined) this.#removeListener = onAbort(lost, update);
    return checkOnRead(controller.signal, update);
  }

  #trackFinish<R>(finish: Promise<R>): Promise<R> {
    const settled = finish.then(
      () => {
        this.#isFinished = true;
        this.#pendingFinishes.delete(settled);
      },
      (error: unknown) => {
        this.#finishOutcome = { kind: "failed", error };
        this.#pendingFinishes.delete(settled);
      },
    );
    this.#pendingFinishes.add(settled);
    return finish;
  }

  #throwIfAborted(): void {
    if (this.#interruption !== undefined) throw this.#interruption;
    this.#lost.throwIfAborted();
  }

  async #finish<R>(
    body: (tx: Transaction) => R | Promise<R>,
    options: CallOptions = {},
    surplus: unknown[] = [],
  ): Promise<R> {
    if (typeof body !== "function") throw mustBe("the body of finish", "a function", body);
    checkOptions("finish", options, CALL_OPTIONS);
    checkSurplus("finish", surplus);
    const context = this.#context;
    const task = this.#task;
    this.#throwIfAborted();

    const endTask = async (tx: Transaction): Promise<R> => {
      // This read makes the commit fail if the task is moved, removed or finished meanwhile.
      if ((await tx.entry(task.key)) === null) throw this.#goneError("finish");
      const record = task.state.id === "" ? undefined : await recordOf(context, task, (key) => tx.entry(key));
      writeThrough(tx, endingOf(context, task, record));
      this.#runningBodies++;
      try {
        const result = await body(tx);
        this.#throwIfAborted();
        return result;
      } finally {
        this.#runningBodies--;
      }
    };
    // The Clerk's default timeout would make a pause of the store the task's failure.
    const { signal = this.#lost, timeoutMs = Infinity } = options;
    return await context.kv.transaction(endTask, { signal, timeoutMs });
  }
}
