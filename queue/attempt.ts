// One call of a worker's handler: the task that it gets, and the `finish` and `signal` in it.

import { checkOnRead, fromJson, LeaseEndedError, type Clerk, type Transaction } from "../kvraft/internal.js";
import { CALL_OPTIONS, checkOptions, mustBe, onAbort, type CallOptions } from "../runtime/index.js";
import type { Task } from "./contract.js";
import { idOf, type StoredTask } from "./layout.js";

/** What the handler has thrown, or else the error of its last `finish`. Anything can be thrown, even undefined. */
export interface Failure {
  readonly error: unknown;
}

export class Attempt {
  readonly #kv: Clerk;
  readonly #task: StoredTask;
  /** Aborts when the worker's lease ends. */
  readonly #lost: AbortSignal;
  /** The handler's own signal. Node is slow to create one, so it stays undefined until the handler reads it. */
  #signal: AbortSignal | undefined;
  #removeListener: (() => void) | undefined;
  #hasEnded = false;
  /** Resolves when the calls of `finish` so far have settled. */
  #finishing: Promise<unknown> | undefined;
  #isFinished = false;
  #finishFailure: Failure | undefined;

  constructor(kv: Clerk, task: StoredTask, lost: AbortSignal) {
    this.#kv = kv;
    this.#task = task;
    this.#lost = lost;
  }

  /** Whether `finish` has committed, and so has ended the task. */
  get isFinished(): boolean {
    return this.#isFinished;
  }

  async run(handler: (task: Task<never>) => unknown): Promise<Failure | undefined> {
    const { key, json, state } = this.#task;
    const signalOf = (): AbortSignal => (this.#signal ??= this.#newSignal());
    let failure: Failure | undefined;
    try {
      await handler({
        data: fromJson("work", key, json) as never,
        id: idOf(state),
        attempt: state.attempt,
        finish: (body, options) => this.#trackFinish(this.#finish(body, options)),
        get signal() {
          return signalOf();
        },
      });
    } catch (error) {
      failure = { error };
    }

    // A handler that has not awaited `finish`, or has swallowed its error, must not end the task without its writes.
    if (this.#finishing !== undefined) await this.#finishing;
    this.#hasEnded = true;
    this.#removeListener?.();
    return failure ?? (this.#isFinished ? undefined : this.#finishFailure);
  }

  /** Each task has a signal of its own, so that the listeners which a handler leaves on it do not pile up. */
  #newSignal(): AbortSignal {
    const lost = this.#lost;
    const controller = new AbortController();
    const follow = (): void => {
      if (lost.aborted) controller.abort(lost.reason);
    };
    if (!this.#hasEnded) this.#removeListener = onAbort(lost, follow);
    return checkOnRead(controller.signal, follow);
  }

  #trackFinish<R>(finish: Promise<R>): Promise<R> {
    const settled = finish.then(
      () => (this.#isFinished = true),
      (error: unknown) => (this.#finishFailure = { error }),
    );
    this.#finishing = Promise.all([this.#finishing, settled]);
    return finish;
  }

  async #finish<R>(body: (tx: Transaction) => R | Promise<R>, options: CallOptions = {}): Promise<R> {
    if (typeof body !== "function") throw mustBe("the body of finish", "a function", body);
    checkOptions("finish", options, CALL_OPTIONS);
    const { key } = this.#task;
    const lost = this.#lost;
    lost.throwIfAborted();

    const endTask = async (tx: Transaction): Promise<R> => {
      // This read makes the commit fail if the task is moved or finished meanwhile.
      if ((await tx.entry(key)) === null) throw new LeaseEndedError("finish", key);
      tx.delete(key);
      const result = await body(tx);
      lost.throwIfAborted();
      return result;
    };
    return await this.#kv.transaction(endTask, { ...options, signal: options.signal ?? lost });
  }
}
