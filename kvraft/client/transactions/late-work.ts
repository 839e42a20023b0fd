// Ensures that an attempt of a transaction commits just what its function did before it returned:
//
//     await kv.transaction((tx) => {
//       tx.put("order", "placed");
//       keys.forEach(async (key) => tx.put(key, (await tx.get(key)) + "!"));   // nothing awaits these
//     });
//
// Async work that goes on after the return is a *branch*, and its reads and writes are *late*. The program may have
// forgotten to await a branch, or abandoned it on purpose, as `Promise.race` does. So it would be wrong to commit with
// a late write, and as wrong to commit without it. The transaction fails instead.
//
// To see such a write before the commit, the attempt stays open until no read is pending and no microtask is left. A
// branch that waits for anything else, such as a timer, finds the attempt closed, and its next use of `tx` throws.

import {
  afterMicrotasks,
  InvalidArgumentError,
  isNativePromise,
  MICROTASK,
  type Clock,
  type Runtime,
} from "../../../runtime/index.js";
import { show } from "../../errors.js";
import { warnOnce } from "../warn-once.js";
import type { Cancellation } from "./cancellation.js";
import type { SnapshotReads } from "./snapshot-reads.js";

/** An attempt waits for late reads in rounds, because each may lead to another. After this many they may never end. */
const MANY_ROUNDS = 100;

const ADVICE =
  "Await all its work: instead of items.forEach(async ...), write await Promise.all(items.map(async ...)). " +
  "To cancel a transaction, throw, and catch the error outside its function";

const ENDLESS_READS = `a transaction cannot commit, because its function has returned but tx keeps reading. ${ADVICE}`;

function lateWriteError(key: string): Error {
  return new InvalidArgumentError(
    `the transaction wrote nothing, because ${show(key)} was written through tx after its function had returned. ${ADVICE}`,
  );
}

/** Attempts that return together share one wait, so that their commits share one request. */
const microtaskWaits = new WeakMap<Clock, Promise<void>>();

/** Resolves once no microtask is left. The caller must be in a microtask, or a shared wait could end before those. */
function untilNoMicrotasks(clock: Clock): Promise<void> {
  let wait = microtaskWaits.get(clock);
  if (wait !== undefined) return wait;

  wait = new Promise((resolve) => {
    afterMicrotasks(clock, () => {
      microtaskWaits.delete(clock);
      resolve();
    });
  });
  microtaskWaits.set(clock, wait);
  return wait;
}

function isThenable<T>(value: T | PromiseLike<T>): value is PromiseLike<T> {
  return typeof (value as Partial<PromiseLike<T>> | null | undefined)?.then === "function";
}

/**
 * Returns a native promise, whose callbacks keep their order with `MICROTASK`'s. A library's promise has a queue of its
 * own. Unlike `Promise.resolve`, this adds no microtasks to a promise of another realm, such as a test runner's
 * sandbox.
 */
function nativePromiseOf<T>(thenable: PromiseLike<T>): Promise<T> {
  return isNativePromise(thenable) ? (thenable as Promise<T>) : (async () => await thenable)();
}

export class LateWork {
  readonly #runtime: Runtime;
  readonly #cancellation: Cancellation;
  readonly #reads: Pick<SnapshotReads, "hasConflict">;
  /** "awaited" means that the function has returned a promise, which is not known to have settled. */
  #phase: "called" | "awaited" | "returned" = "called";
  /** This is no phase, because a timeout can close the attempt in any phase, while the function goes on. */
  #isClosed = false;
  #pendingReads = 0;
  #onReadsEnded: (() => void) | undefined;
  /** The keys written in the phase "awaited", and how many of those are known to precede the return. */
  readonly #awaitedKeys: string[] = [];
  #timelyCount = 0;
  #firstLateKey: string | undefined;

  constructor(runtime: Runtime, cancellation: Cancellation, reads: Pick<SnapshotReads, "hasConflict">) {
    this.#runtime = runtime;
    this.#cancellation = cancellation;
    this.#reads = reads;
  }

  /**
   * Runs the function, waits for its branches, and closes the attempt. If the function throws, this waits for nothing,
   * and the caller closes the attempt.
   * @throws InvalidArgumentError after a late write.
   */
  async run<T>(body: () => T | PromiseLike<T>): Promise<T> {
    const result = await this.#call(body);

    await untilNoMicrotasks(this.#runtime.clock);
    // The branches may finish even after a late write. Their errors on a closed attempt would be unhandled.
    for (let round = 1; this.#pendingReads > 0; round++) {
      if (round >= MANY_ROUNDS && this.#firstLateKey !== undefined) break;
      if (round === MANY_ROUNDS) warnOnce(this.#runtime, "endless reads", ENDLESS_READS);
      await new Promise<void>((resolve) => (this.#onReadsEnded = resolve));
      await untilNoMicrotasks(this.#runtime.clock);
    }

    this.close();
    this.#cancellation.throwIfCancelled();
    if (this.#firstLateKey !== undefined) throw lateWriteError(this.#firstLateKey);
    return result;
  }

  /** Calls the function, and notes its return as early as JavaScript shows it. */
  #call<T>(body: () => T | PromiseLike<T>): T | Promise<T> {
    const result = body();
    if (!isThenable(result)) {
      this.#onReturned();
      return result;
    }

    this.#phase = "awaited";
    const returned = nativePromiseOf(result).then((value) => {
      this.#onReturned();
      return value;
    });
    // The function may wait forever for something other than the store.
    return this.#cancellation.race(returned);
  }

  #onReturned(): void {
    this.#phase = "returned";
    // The first write whose microtask has not run yet came after the return (`noteWrite`).
    this.#firstLateKey = this.#awaitedKeys[this.#timelyCount];
  }

  /**
   * An async function's return shows only in a microtask, and branches may run before that one. But microtasks run in
   * order. So a write is in time just if a microtask that it queues runs before the one that reports the return.
   */
  noteWrite(key: string): void {
    if (this.#phase === "returned") {
      this.#firstLateKey ??= key;
    } else if (this.#phase === "awaited") {
      this.#awaitedKeys.push(key);
      void MICROTASK.then(this.#countTimelyWrite);
    }
  }

  readonly #countTimelyWrite = (): void => {
    this.#timelyCount++;
  };

  /** Once the attempt is closed, every use of its `tx` throws. */
  get isClosed(): boolean {
    return this.#isClosed;
  }

  close(): void {
    this.#isClosed = true;
  }

  /** Keeps the attempt open until the read has ended. */
  async keepOpenFor<T>(read: Promise<T>): Promise<T> {
    this.#pendingReads++;
    try {
      return await read;
    } catch (error) {
      // The branch just stops. The attempt does not wait for it, because `finally` counts the read as ended.
      if (this.#isAbandoned()) return new Promise(() => {});
      throw error;
    } finally {
      this.#pendingReads--;
      if (this.#pendingReads === 0) this.#onReadsEnded?.();
    }
  }

  /**
   * Whether a failed read must not reject. The rejection of a late read would be unhandled, and end the process. After
   * a conflict or a timeout that is needless, because the transaction itself deals with the cause.
   */
  #isAbandoned(): boolean {
    return this.#phase === "returned" && (this.#reads.hasConflict || this.#cancellation.signal?.aborted === true);
  }
}
