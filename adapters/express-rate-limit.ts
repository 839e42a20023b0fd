/**
 * A store for express-rate-limit.
 * @module
 */

import type { Clerk } from "../kvraft/internal.js";
import { emitWarning, getOrMake } from "../runtime/index.js";
import { clerkSource } from "./clerk-source.js";
import { claimDefaultPrefix } from "./default-prefix.js";
import { hasCode, isOutage } from "./error-codes.js";
import { prefixedKeys, wallClock, type AdapterOptions, type PrefixedKeys } from "./prefixed-keys.js";
import { SharedReads } from "./shared-reads.js";

export type { AdapterOptions };

/** A caller's requests in the current window, and the end of that window. */
export interface Hits {
  totalHits: number;
  resetTime: Date;
}

/**
 * Counts each caller's requests across all processes, in a fixed window that begins with the first request. The
 * counters are under "rate-limit/" by default. Give each limiter its own store and prefix: a second store
 * without a prefix on one Clerk is refused.
 *
 * @example
 * app.use(rateLimit({ windowMs: 60_000, limit: 100, store: new RateLimitStore(clerk, { prefix: "rate/api/" }) }));
 */
export class RateLimitStore {
  /** express-rate-limit uses this to notice two limiters that would count the same request twice. */
  prefix: string;
  readonly #keys: PrefixedKeys;
  /**
   * The same keys, for `increment`. Only counting claims a default prefix, so another store may read or reset a
   * limiter's counters.
   */
  readonly #countingKeys: PrefixedKeys;
  /** Whether a limiter uses this store, and so has called `init`. */
  #hasLimiter = false;
  #hasWarnedOfOutage = false;
  #windowMs = 60_000;
  /** The reads of a window's end that are in flight, by caller. Concurrent requests share one. */
  readonly #windowReads = new Map<string, Promise<number>>();
  /**
   * The reads of `get`, which are shared by stricter rules: a count must not come from a read that began before the
   * call.
   */
  readonly #counterReads = new SharedReads();

  /** @throws InvalidArgumentError */
  constructor(clerk: Clerk | PromiseLike<Clerk>, options: AdapterOptions = {}) {
    const source = clerkSource("RateLimitStore", clerk);
    this.#keys = prefixedKeys("RateLimitStore", source, options, { defaultPrefix: "rate-limit/" });
    this.prefix = this.#keys.prefix;
    this.#countingKeys = options.prefix === undefined ? claimDefaultPrefix("RateLimitStore", this.#keys) : this.#keys;
  }

  init({ windowMs }: { readonly windowMs: number }): void {
    this.#windowMs = Math.ceil(windowMs);
    this.#hasLimiter = true;
  }

  async get(caller: string | number): Promise<Hits | undefined> {
    const entry = await this.#keys.keepOpen((keys) => this.#counterReads.entry(keys, String(caller)));
    return entry === null ? undefined : hitsOf(Math.max(0, Number(entry.value)), entry.remainingMs ?? this.#windowMs);
  }

  async increment(caller: string | number): Promise<Hits> {
    return await this.#countingKeys.keepOpen(async (keys) => {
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
      await this.#keys.keepOpen(async (keys) => {
        const count = await this.#add(keys, caller, -1);
        // If the request's window has ended, the decrement has created a new counter at -1. Set that counter back to 0.
        if (count < 0) await this.#add(keys, caller, 1);
      });
      this.#hasWarnedOfOutage = false;
    } catch (error) {
      const isClosedOrRefused = hasCode(error, "CLOSED", "STOPPED", "REFUSED");
      const onlyWarns = this.#hasLimiter && (isOutage(error) || isClosedOrRefused);
      if (!onlyWarns) throw error;

      if (!this.#hasWarnedOfOutage) {
        emitWarning(
          `a refund of the rate limit on ${this.prefix} has failed, so its request may still count: ${String(error)}`,
        );
      }
      this.#hasWarnedOfOutage = true;
    }
  }

  async resetKey(caller: string | number): Promise<void> {
    await this.#keys.use(() => {
      // Send the waiting reads of this counter first, so that the delete does not overtake them.
      this.#counterReads.beforeReplace(String(caller));
      return this.#keys.delete(String(caller));
    });
  }

  async resetAll(): Promise<void> {
    await this.#keys.clear();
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

  /**
   * Joins the read that is in flight for the caller, or starts one. Joining cannot make a request time out early,
   * because that read is younger than the request: the Clerk would have held a later increment until the read's end.
   */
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
