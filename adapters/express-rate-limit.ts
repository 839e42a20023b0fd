/**
 * A store for express-rate-limit.
 * @module
 */

import type { Clerk } from "../kvraft/internal.js";
import { emitWarning, getOrMake } from "../runtime/index.js";
import { clerkSource } from "./clerk-source.js";
import { claimDefaultPrefix } from "./default-prefix.js";
import { hasCode, isOutage, prefixedKeys, wallClock, type AdapterOptions, type PrefixedKeys } from "./prefixed-keys.js";
import { SharedReads } from "./shared-reads.js";

export type { AdapterOptions };

/** A caller's requests in the current window, and the end of that window. */
export interface Hits {
  totalHits: number;
  resetTime: Date;
}

/**
 * Counts each caller's requests across all processes, in a fixed window that begins with the first request. The
 * counters are under "rate-limit/" by default. Give each limiter its own store and prefix. If several stores on one
 * Clerk have no prefix, all but the first append their window's length to the default one, as in "rate-limit/60000/",
 * so that a short window cannot reset the counter of a long one.
 *
 * @example
 * app.use(rateLimit({ windowMs: 60_000, limit: 100, store: new RateLimitStore(clerk, { prefix: "rate/api/" }) }));
 */
export class RateLimitStore {
  /** express-rate-limit uses this to notice two limiters that would count the same request twice. */
  prefix: string;
  /** The keys under the given or default prefix, without a window's length. */
  readonly #baseKeys: PrefixedKeys;
  /**
   * The keys of the counters: `#baseKeys`, or the same with the window's length appended. The constructor may get a
   * promise of a Clerk, and which prefix applies is known only once that has resolved. So calls read this field inside
   * a callback of `#baseKeys.use`, which waits for the Clerk.
   */
  #counterKeys: PrefixedKeys;
  /** Whether another store has the default prefix, so that this one adds its window's length to it. */
  #addsWindow = false;
  #isInitialized = false;
  #hasWarnedOfOutage = false;
  #windowMs = 60_000;
  /**
   * The reads of a window's end that are in flight, by caller. Concurrent requests share one. The Clerk makes later
   * writes of a key wait for its reads, so a request whose increment finishes during a read began before that read.
   * Hence the read's timeout cannot expire before the request's own.
   */
  readonly #windowReads = new Map<string, Promise<number>>();
  /**
   * The reads of `get`, which are shared by stricter rules: a count must not come from a read that began before the
   * call.
   */
  readonly #counterReads = new SharedReads();

  /** @throws InvalidArgumentError */
  constructor(clerk: Clerk | PromiseLike<Clerk>, options: AdapterOptions = {}) {
    const source = clerkSource("RateLimitStore", clerk);
    this.#baseKeys = prefixedKeys("RateLimitStore", source, options, { defaultPrefix: "rate-limit/" });
    this.#counterKeys = this.#baseKeys;
    this.prefix = this.#counterKeys.prefix;
    if (options.prefix !== undefined) return;

    // If another store on this Clerk already has the default prefix, `claimDefaultPrefix` runs the callback as soon as
    // the Clerk is available. `consequence` completes its warning "two stores have the default prefix, so ...".
    const consequence = "all but the first add their window's length to it, and share counters if that is equal";
    claimDefaultPrefix("RateLimitStore", this.#baseKeys, consequence, () => {
      this.#addsWindow = true;
      this.#chooseKeys();
    });
  }

  init({ windowMs }: { readonly windowMs: number }): void {
    this.#windowMs = Math.ceil(windowMs);
    this.#isInitialized = true;
    this.#chooseKeys();
  }

  #chooseKeys(): void {
    // A store that no limiter initializes keeps the default keys, so a program can use one to read or reset a counter.
    if (this.#addsWindow && this.#isInitialized) this.#counterKeys = this.#baseKeys.within(String(this.#windowMs));
    this.prefix = this.#counterKeys.prefix;
  }

  async get(caller: string | number): Promise<Hits | undefined> {
    const entry = await this.#withCounterKeys((keys) => this.#counterReads.entry(keys, String(caller)));
    return entry === null ? undefined : hitsOf(Math.max(0, Number(entry.value)), entry.remainingMs ?? this.#windowMs);
  }

  async increment(caller: string | number): Promise<Hits> {
    return await this.#withCounterKeys(async (keys) => {
      const count = await this.#add(keys, caller, 1);
      // The window's end is read even for a count of 1: the window may have begun before this request, if `decrement`
      // has refunded the earlier ones.
      return hitsOf(Math.max(1, count), await this.#remainingMs(keys, String(caller)));
    });
  }

  /**
   * Refunds one request. If a limiter uses this store, and so has called `init`, an outage or a closed store causes
   * only a warning, because older versions of express-rate-limit do not catch this call's error. Otherwise the call
   * rejects.
   */
  async decrement(caller: string | number): Promise<void> {
    try {
      await this.#withCounterKeys(async (keys) => {
        // If the request's window has ended, the decrement has created a new counter at -1. Set that counter back to 0.
        if ((await this.#add(keys, caller, -1)) < 0) await this.#add(keys, caller, 1);
      });
      this.#hasWarnedOfOutage = false;
    } catch (error) {
      const isDown = isOutage(error) || hasCode(error, "CLOSED", "STOPPED", "REFUSED");
      if (!this.#isInitialized || !isDown) throw error;
      if (!this.#hasWarnedOfOutage) {
        emitWarning(
          `a refund of the rate limit on ${this.prefix} has failed, so its request may still count: ${String(error)}`,
        );
      }
      this.#hasWarnedOfOutage = true;
    }
  }

  async resetKey(caller: string | number): Promise<void> {
    await this.#baseKeys.use(() => {
      // Send the waiting reads of this counter first, so that the delete does not overtake them.
      this.#counterReads.beforeReplace(String(caller));
      return this.#counterKeys.delete(String(caller));
    });
  }

  async resetAll(): Promise<void> {
    await this.#baseKeys.use(() => this.#counterKeys.clear());
  }

  /**
   * Waits for the Clerk, so that `#counterKeys` is final, and then runs `work`. The `keys` that `work` gets are the
   * counters' keys, in a form that stays usable while the Clerk closes (see `PrefixedKeys.keepOpen`).
   */
  #withCounterKeys<T>(work: (keys: PrefixedKeys) => Promise<T>): Promise<T> {
    return this.#baseKeys.use(() => this.#counterKeys.keepOpen(work));
  }

  /**
   * Adds `by` to a caller's counter. The caller may be a number, because a `keyGenerator` often returns a user's id.
   */
  #add(keys: PrefixedKeys, caller: string | number, by: number): Promise<number> {
    // `SharedReads` must learn of each write, so that the write does not overtake a `get` called just before it.
    this.#counterReads.beforeIncrement(String(caller));
    const options = { ...keys.limits, ttlMs: this.#windowMs };
    return keys.use((clerk) => clerk.increment(keys.keyOf(String(caller)), by, options));
  }

  #remainingMs(keys: PrefixedKeys, caller: string): Promise<number> {
    return getOrMake(this.#windowReads, caller, () =>
      this.#readWindow(keys, caller).finally(() => this.#windowReads.delete(caller)),
    );
  }

  /**
   * Returns the time left. A counter that other code has written without a TTL gets one, or it would block its caller
   * forever.
   */
  async #readWindow(keys: PrefixedKeys, caller: string): Promise<number> {
    const entry = await keys.entry(caller);
    if (entry === null) return 0;
    if (entry.remainingMs !== undefined) return entry.remainingMs;
    await keys.use((clerk) => clerk.touch(entry.key, this.#windowMs, keys.limits));
    return this.#windowMs;
  }
}

function hitsOf(totalHits: number, remainingMs: number): Hits {
  return { totalHits, resetTime: new Date(wallClock.now() + remainingMs) };
}
