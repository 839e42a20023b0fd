/**
 * A store for express-rate-limit.
 * @module
 */

import type { Clerk } from "../kvraft/internal.js";
import { getOrMake } from "../runtime/index.js";
import { claimDefaultPrefix } from "./default-prefix.js";
import { prefixedKeys, wallClock, type AdapterOptions, type PrefixedKeys } from "./prefixed-keys.js";

export type { AdapterOptions };

/** A caller's requests in the current window, and the end of that window. */
export interface Hits {
  totalHits: number;
  resetTime: Date;
}

/**
 * Counts each caller's requests across all processes, in a fixed window that begins with the first. The counters are under
 * "rate-limit/" by default. Give each limiter its own store and prefix. Of the stores without a prefix on one Clerk, all but the first
 * add their window's length, as in "rate-limit/60000/", so that a short window cannot reset the counter of a long one.
 *
 * @example
 * app.use(rateLimit({ windowMs: 60_000, limit: 100, store: new RateLimitStore(clerk, { prefix: "rate/api/" }) }));
 */
export class RateLimitStore {
  /** express-rate-limit uses this to notice two limiters that would count the same request twice. */
  prefix: string;
  readonly #root: PrefixedKeys;
  #keys: PrefixedKeys;
  readonly #addsWindow: boolean;
  #windowMs = 60_000;
  /** The reads in flight. A caller's concurrent requests share one, because each read holds up the next writes of its key. */
  readonly #reads = new Map<string, Promise<number>>();

  /** @throws InvalidArgumentError */
  constructor(clerk: Clerk, options: AdapterOptions = {}) {
    this.#root = prefixedKeys("RateLimitStore", clerk, options, { defaultPrefix: "rate-limit/" });
    this.#keys = this.#root;
    const consequence = "all but the first add their window's length to it, and share counters if that is equal";
    this.#addsWindow = options.prefix === undefined && !claimDefaultPrefix("RateLimitStore", this.#root, consequence);
    this.prefix = this.#keys.prefix;
  }

  init({ windowMs }: { readonly windowMs: number }): void {
    this.#windowMs = Math.ceil(windowMs);
    // A store that no limiter initializes keeps the default keys, so a program can use one to read or reset a counter.
    if (this.#addsWindow) this.#keys = this.#root.within(String(this.#windowMs));
    this.prefix = this.#keys.prefix;
  }

  async get(caller: string | number): Promise<Hits | undefined> {
    const entry = await this.#keys.entry(String(caller));
    return entry === null ? undefined : hitsOf(Math.max(0, Number(entry.value)), entry.remainingMs ?? this.#windowMs);
  }

  async increment(caller: string | number): Promise<Hits> {
    const count = await this.#add(caller, 1);
    // Even a count of 1 may belong to an older window, whose requests were taken back.
    return hitsOf(Math.max(1, count), await this.#remainingMs(String(caller)));
  }

  async decrement(caller: string | number): Promise<void> {
    // If the request's window has ended, this has begun a new one, which must not start with a credit.
    if ((await this.#add(caller, -1)) < 0) await this.#add(caller, 1);
  }

  async resetKey(caller: string | number): Promise<void> {
    await this.#keys.delete(String(caller));
  }

  async resetAll(): Promise<void> {
    await this.#keys.clear();
  }

  /** A `keyGenerator` often returns a user's number, so each method converts its caller to text. */
  #add(caller: string | number, by: number): Promise<number> {
    const { clerk, limits } = this.#keys;
    return clerk.increment(this.#keys.keyOf(String(caller)), by, { ...limits, ttlMs: this.#windowMs });
  }

  #remainingMs(caller: string): Promise<number> {
    return getOrMake(this.#reads, caller, () => this.#readWindow(caller).finally(() => this.#reads.delete(caller)));
  }

  /** Returns the time left. A counter that other code has written without a TTL gets one, or it would block its caller forever. */
  async #readWindow(caller: string): Promise<number> {
    const entry = await this.#keys.entry(caller);
    if (entry === null) return 0;
    if (entry.remainingMs !== undefined) return entry.remainingMs;
    await this.#keys.clerk.touch(entry.key, this.#windowMs, this.#keys.limits);
    return this.#windowMs;
  }
}

function hitsOf(totalHits: number, remainingMs: number): Hits {
  return { totalHits, resetTime: new Date(wallClock.now() + remainingMs) };
}
