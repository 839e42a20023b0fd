// Decides when an attempt of a transaction is over, if its function returns while some async work still uses `tx`:
//
//     await kv.transaction((tx) => {
//       keys.forEach(async (key) => tx.put(key, (await tx.get(key)) + "!"));   // nothing awaits these
//     });
//
// Such work is a *branch*, and its reads and writes are *late*. Committing at the return would lose the puts above. So,
// as in IndexedDB, the attempt stays open while reads are pending, and for the code that directly follows them. The
// program gets a warning. The option `endAtReturn` turns this off.
//
// JavaScript cannot tell whether a branch is finished, so this file counts microtasks. The counts decide which writes
// of existing programs commit, and must not change. unawaited-writes.test.ts pins them.

import { onAbort, realClockOf, type Runtime } from "../../../runtime/index.js";
import type { TransactionHost } from "./interfaces.js";

/**
 * An attempt outlasts its function by this many microtasks. The result of a read that has just ended may still be on
 * its way through the program's async functions to a write. Waiting for all microtasks would slow every transaction.
 */
const GRACE_MICROTASKS = 6;
/**
 * An attempt waits for late reads in rounds, because each may lead to another. After this many rounds they may never
 * end, so the warning is given at once.
 */
const MAX_SILENT_ROUNDS = 10;
const RESOLVED = Promise.resolve();

/**
 * Awaiting this takes two microtasks. A read of a buffered write needs no request, but must be waited for like any
 * other. `run` looks for pending reads one microtask after the function returns, so that read stays pending for two.
 */
export function delayOfBufferedRead(): Promise<void> {
  return RESOLVED.then(() => {});
}

/** Resolves once all microtasks have run, also those that others add. Fake timers do not hold it up. */
function afterMicrotasks({ clock }: Runtime): Promise<void> {
  return realClockOf(clock).sleep(0);
}

interface OpenAttempt {
  readonly hasConflict: boolean;
  end(): void;
}

export class LateWork {
  readonly #host: TransactionHost;
  readonly #attempt: OpenAttempt;
  /** How far the function has come. It only moves on, from left to right. */
  #phase: "running" | "returned" | "leftReadsPending" = "running";
  /** This is no phase, because a timeout can close the attempt in any phase, while the function goes on. */
  #isClosed = false;
  #pendingReads = 0;
  #onReadsEnded: (() => void) | undefined;
  #firstLateKey: string | undefined;

  constructor(host: TransactionHost, attempt: OpenAttempt) {
    this.#host = host;
    this.#attempt = attempt;
  }

  /** If `body` throws, this waits for nothing, and leaves it to the caller to end the attempt. */
  async run<T>(body: () => T | Promise<T>): Promise<T> {
    const result = await body();
    this.#phase = "returned";

    if (!this.#host.endsAtReturn) {
      // A branch may be between a read's result and its next use of `tx`, so it gets a few microtasks. Once a read is
      // pending, the longer wait takes over.
      for (let i = 0; i < GRACE_MICROTASKS && this.#pendingReads === 0; i++) await RESOLVED;
      if (this.#pendingReads > 0) await this.#awaitLateReads();
    }
    this.#attempt.end();
    return result;
  }

  async #awaitLateReads(): Promise<void> {
    this.#phase = "leftReadsPending";
    const { signal, onLateReads: warn } = this.#host;

    // These reads may be the cause of a timeout, so the warning must come before the caller gets that error.
    const release = signal && onAbort(signal, warn);
    for (let round = 0; this.#pendingReads > 0; round++) {
      if (round === MAX_SILENT_ROUNDS) warn();
      await new Promise<void>((resolve) => (this.#onReadsEnded = resolve));
      // Let the code that follows those reads run. It may write, or read again.
      await afterMicrotasks(this.#host.runtime);
    }
    release?.();

    // After a late write, the commit gives a warning of its own. After a conflict, the function runs again anyway.
    if (this.#firstLateKey === undefined && !this.#attempt.hasConflict) warn();
  }

  /** Once the attempt is closed, every use of its `tx` throws. */
  get isClosed(): boolean {
    return this.#isClosed;
  }

  close(): void {
    this.#isClosed = true;
  }

  /** Whether the function has returned before its reads. Nothing may be left to handle their errors. */
  get hasLateReads(): boolean {
    return this.#phase === "leftReadsPending";
  }

  beginRead(): void {
    this.#pendingReads++;
  }

  endRead(): void {
    this.#pendingReads--;
    if (this.#pendingReads === 0) this.#onReadsEnded?.();
  }

  noteWrite(key: string): void {
    if (this.#phase !== "running") this.#firstLateKey ??= key;
  }

  /** Call this after a commit. The program may have meant its return to abandon the late writes. */
  warnOfLateWrite(): void {
    if (this.#firstLateKey !== undefined) this.#host.onLateWrite(this.#firstLateKey);
  }
}
