// The set of leases that one Clerk keeps alive, including those of its locks. The Clerk uses it to release them all
// when it closes, and to tell them when the machine resumes from a suspend.

import { Internal, realClockOf, refusal, watchDeadline } from "../../../runtime/index.js";
import type { CallOptions, Clock, Runtime, TimerHandle } from "../../../runtime/index.js";

/** No timer fires when a system resumes, so a clerk with leases checks for a suspend at this interval. */
const SUSPEND_POLL_MS = 100;
/** Closing waits at most this long for the functions that run under locks. */
const MAX_DRAIN_MS = 1000;

export interface RenewedLease {
  /** A key in the lease's folder, if it has one. */
  readonly route?: string | undefined;
  /** Tells the owner that the clerk closes, and releases the lease as soon as no function runs under it. */
  close(): void;
  release(): Promise<void>;
  /** Called after a system suspend, which has delayed the lease's timers. */
  onResume(): void;
  /** Called after fake timers have skipped ahead, before the store's own timers would expire the lease. */
  onSkip(): void;
  /** Stops the keep-alives and tells the owner. The lease stays on the servers until it is released or expires. */
  lose(): void;
}

/**
 * The leases that one clerk renews, and the time by which they expire. On Linux the monotonic clock and its timers
 * stand still while the system is suspended, but the leader's clock does not, so this time includes suspends.
 */
export class RenewedLeases {
  /** Keep-alives ignore fake timers, so that advancing those loses no lock. */
  readonly clock: Clock;
  readonly #runtime: Runtime;
  readonly #leases = new Set<RenewedLease>();
  /**
   * The leases that are not lost. Only they keep the check for suspends running, because its timer keeps the process
   * alive.
   */
  readonly #live = new Set<RenewedLease>();
  readonly #closed = new AbortController();
  readonly #emptyWaiters: (() => void)[] = [];
  #suspendedMs = 0;
  #hasWarned = false;
  #timer: TimerHandle | undefined;
  /** Removes the listener that calls `onSkip` when fake timers skip ahead. */
  #ignoreSkips: (() => void) | undefined;

  constructor(runtime: Runtime) {
    this.clock = realClockOf(runtime.clock);
    this.#runtime = runtime;
  }

  /** Aborts when the clerk is closed. */
  get closed(): AbortSignal {
    return this.#closed.signal;
  }

  now(): number {
    return this.clock.now() + (this.#runtime.suspendedMs?.() ?? 0);
  }

  add(lease: RenewedLease): void {
    this.#leases.add(lease);
    this.#live.add(lease);
    this.#ignoreSkips ??= this.#runtime.clock[Internal.fake]?.onSkip(() => this.#live.forEach((each) => each.onSkip()));
    if (this.#timer === undefined && this.#runtime.suspendedMs !== undefined) this.#poll();
  }

  delete(lease: RenewedLease): void {
    this.#leases.delete(lease);
    this.forget(lease);
    if (this.#leases.size === 0) for (const resolve of this.#emptyWaiters.splice(0)) resolve();
  }

  /** Stops reporting suspends to a lease that is lost. Closing the clerk still revokes it. */
  forget(lease: RenewedLease): void {
    this.#live.delete(lease);
    if (this.#live.size > 0 || this.#timer === undefined) return;
    this.clock.clearTimeout(this.#timer);
    this.#timer = undefined;
  }

  /**
   * Releases all leases. Those under which a function runs are kept until it has stopped, but at most for half of the
   * timeout, which leaves the other half for the release. If there are any, it returns a promise for that wait.
   */
  close(options: CallOptions): Promise<void> | undefined {
    for (const lease of this.#leases) lease.close();
    this.#closed.abort();
    if (this.#leases.size === 0 || refusal("close", options) !== undefined) {
      this.#releaseAll();
      return undefined;
    }
    const timeoutMs = Math.min(MAX_DRAIN_MS, (options.timeoutMs ?? Infinity) / 2);
    const emptied = new Promise<void>((resolve) => this.#emptyWaiters.push(resolve));
    const limits = { signal: options.signal, timeoutMs } as CallOptions;
    const stopWatching = watchDeadline(this.clock, "close", limits, () => this.#releaseAll());
    return emptied.then(() => {
      stopWatching?.();
      this.#ignoreSkips?.();
    });
  }

  #releaseAll(): void {
    this.#ignoreSkips?.();
    for (const lease of this.#leases) void lease.release();
  }

  /** Gives up all leases, or those whose route passes `isLost`. A lease that an owner opens in response is kept. */
  loseAll(isLost: (route: string) => boolean = () => true): void {
    for (const lease of Array.from(this.#live)) if (isLost(lease.route ?? "")) lease.lose();
  }

  warnOfArgument(): void {
    if (!this.#hasWarned) this.#runtime.warn?.("release ignores its arguments; it waits at most for the lease's ttlMs");
    this.#hasWarned = true;
  }

  #poll(): void {
    this.#timer = this.clock.setTimeout(() => this.#poll(), SUSPEND_POLL_MS);
    const suspendedMs = this.#runtime.suspendedMs?.() ?? 0;
    if (suspendedMs === this.#suspendedMs) return;
    this.#suspendedMs = suspendedMs;
    for (const lease of this.#live) lease.onResume();
  }
}
