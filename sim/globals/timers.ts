// Node's timers on a simulated clock, in their callback and promise forms. Simulated code gets them in place of the
// real ones if its run has virtual globals (table.ts).

import { AsyncResource } from "node:async_hooks";
import timersPromises from "node:timers/promises";

import { MAX_TIMEOUT_MS, realFunction, type Clock, type TimerHandle } from "../../runtime/index.js";
import type { Scope, Scopes } from "./scope.js";

export type TimerKind = "Timeout" | "Interval" | "Immediate";

interface WaitOptions {
  readonly signal?: AbortSignal | undefined;
  readonly ref?: boolean | undefined;
}

/**
 * Stands in for Node's Timeout and Immediate. `ref` and `unref` matter only to a program with an event loop of its own.
 */
export class VirtualTimer {
  readonly #scopes: Scopes;
  readonly #scope: Scope;
  readonly #clock: Clock;
  readonly #kind: TimerKind;
  readonly #callback: (...args: unknown[]) => void;
  readonly #args: readonly unknown[];
  readonly #delayMs: number;
  readonly #number: number;
  /** Restores the caller's machine, and the program's own AsyncLocalStorages. */
  readonly #context = new AsyncResource("VirtualTimer");
  #handle: TimerHandle;
  #hasRef = true;
  #isClosed = false;
  /** Whether the timer has fired and has not been restarted since. */
  #isExpired = false;

  constructor(scopes: Scopes, kind: TimerKind, callback: unknown, delay: unknown, args: readonly unknown[] = []) {
    if (typeof callback !== "function") {
      const error = new TypeError(`set${kind} needs a function to call, not a value of type ${typeof callback}`);
      throw Object.assign(error, { code: "ERR_INVALID_ARG_TYPE" });
    }

    this.#scopes = scopes;
    this.#scope = scopes.current;
    this.#clock = this.#scope.clock;
    this.#kind = kind;
    this.#callback = callback as () => void;
    this.#args = args;
    this.#delayMs = kind === "Immediate" ? 0 : delayOf(delay);
    this.#number = ++scopes.timerCount;
    this.#handle = this.#clock.setTimeout(this.#fire, this.#delayMs);
    this.#updateKeepAlive();
  }

  /** Tells the program whether this timer keeps its event loop alive. */
  #updateKeepAlive(): this {
    this.#scope.program?.keepAlive(this, this.#hasRef && !this.#isClosed && !this.#isExpired);
    return this;
  }

  readonly #fire = (): void => {
    this.#isExpired = true;
    if (this.#kind === "Interval") {
      // An interval restarts at once, which clears `#isExpired` again.
      this.refresh();
    } else {
      this.#scopes.numberedTimers.delete(this.#number);
    }
    this.#updateKeepAlive();
    this.#context.runInAsyncScope(this.#callback, this, ...this.#args);
  };

  refresh(): this {
    if (this.#isClosed) return this;
    this.#isExpired = false;
    this.#clock.clearTimeout(this.#handle);
    this.#handle = this.#clock.setTimeout(this.#fire, this.#delayMs);
    return this.#updateKeepAlive();
  }

  close(): this {
    this.#isClosed = true;
    this.#clock.clearTimeout(this.#handle);
    this.#scopes.numberedTimers.delete(this.#number);
    return this.#updateKeepAlive();
  }

  ref(): this {
    this.#hasRef = true;
    return this.#updateKeepAlive();
  }

  unref(): this {
    this.#hasRef = false;
    return this.#updateKeepAlive();
  }

  hasRef(): boolean {
    return this.#hasRef;
  }

  /** Returns the timer's number. The program may pass it to `clearTimeout`, so the timer is registered under it. */
  [Symbol.toPrimitive](): number {
    this.#scopes.numberedTimers.set(this.#number, this);
    return this.#number;
  }

  [Symbol.dispose](): void {
    this.close();
  }

  /**
   * Node's real `clearImmediate` ignores an object for which this is true. A program may pass it this timer after the
   * run, and Node would otherwise count the timer as one of its own.
   */
  get _destroyed(): boolean {
    return this.#isClosed || this.#isExpired || this.#scopes.hasEnded;
  }

  static isImmediate(timer: VirtualTimer): boolean {
    return timer.#kind === "Immediate";
  }
}

/** As in Node, a delay is a whole number, and one that is out of range becomes 1 ms. */
function delayOf(delay: unknown): number {
  const ms = Number(delay);
  return ms >= 1 && ms <= MAX_TIMEOUT_MS ? Math.trunc(ms) : 1;
}

/**
 * Serves `clearTimeout`, `clearInterval` and, with `clearsImmediates`, `clearImmediate`. As in Node, a timer of the
 * other kind keeps running. Returns whether the timer is virtual; if it is not, the real function must get the call.
 */
export function clearTimer(scopes: Scopes, timerOrNumber: unknown, clearsImmediates: boolean): boolean {
  const timer = typeof timerOrNumber === "object" ? timerOrNumber : scopes.numberedTimers.get(Number(timerOrNumber));
  if (!(timer instanceof VirtualTimer)) return false;
  if (VirtualTimer.isImmediate(timer) === clearsImmediates) timer.close();
  return true;
}

function abortError(signal: AbortSignal): Error {
  const error = new Error("The operation was aborted", { cause: signal.reason });
  return Object.assign(error, { name: "AbortError", code: "ABORT_ERR" });
}

async function sleep({ clock, program }: Scope, ms: number, options: WaitOptions | undefined): Promise<void> {
  const { signal, ref = true } = options ?? {};
  const handle = {};
  program?.keepAlive(handle, ref);
  try {
    await clock.sleep(ms, signal);
  } catch (error) {
    throw signal?.aborted === true ? abortError(signal) : error;
  } finally {
    program?.keepAlive(handle, false);
  }
}

const realSleep = realFunction(timersPromises.setTimeout);

/**
 * Rejects if this version of Node would reject `delay`, because only some versions require a number. It calls the real
 * function with an aborted signal, so that Node validates the arguments but starts no timer.
 */
async function checkDelay(delay: unknown): Promise<void> {
  await realSleep(delay as number, null, { signal: AbortSignal.abort() }).catch((error: Error) => {
    if (error.name !== "AbortError") throw error;
  });
}

export async function timeoutPromise<T>(scopes: Scopes, delay: unknown, value: T, options?: WaitOptions): Promise<T> {
  if (typeof delay !== "number") await checkDelay(delay);
  await sleep(scopes.current, delayOf(delay), options);
  return value;
}

export async function immediatePromise<T>(scopes: Scopes, value: T, options?: WaitOptions): Promise<T> {
  await sleep(scopes.current, 0, options);
  return value;
}

/** As in Node, the ticks that pass while the consumer is busy are delivered afterwards, also those before an abort. */
export async function* intervalIterator<T>(
  scopes: Scopes,
  delay: unknown,
  value: T,
  { signal, ref = true }: WaitOptions = {},
): AsyncGenerator<T> {
  let ticks = 0;
  let wake: (() => void) | undefined;
  const onAbort = (): void => {
    timer.close();
    wake?.();
  };
  const onTick = (): void => {
    ticks++;
    wake?.();
  };

  const timer = new VirtualTimer(scopes, "Interval", onTick, delay);
  if (!ref) timer.unref();
  signal?.addEventListener("abort", onAbort);
  try {
    for (;;) {
      if (signal?.aborted === true) throw abortError(signal);
      if (ticks === 0) await new Promise<void>((resolve) => (wake = resolve));
      for (; ticks > 0; ticks--) yield value;
    }
  } finally {
    timer.close();
    signal?.removeEventListener("abort", onAbort);
  }
}

export function timeoutSignal(scopes: Scopes, delay: number): AbortSignal {
  if (!Number.isInteger(delay) || delay < 0) {
    const error = new RangeError(`AbortSignal.timeout needs a whole number of milliseconds, not ${String(delay)}`);
    throw Object.assign(error, { code: "ERR_OUT_OF_RANGE" });
  }
  const controller = new AbortController();
  const abort = (): void =>
    controller.abort(new DOMException("The operation was aborted due to timeout", "TimeoutError"));
  new VirtualTimer(scopes, "Timeout", abort, delay).unref();
  return controller.signal;
}
