import { KvraftError, onAbort, within, type CallOptions } from "../../runtime/index.js";
import { ClosedError } from "../../service/index.js";
import { isInQueue } from "../commands.js";
import type { Changes, Entry } from "../entry.js";
import { LockLostError } from "../errors.js";
import { checkTtl, DEFAULT_TTL_MS, LeaseKeepAlive, MIN_KEEP_ALIVE_TTL_MS, type KeepAliveStore } from "./lease.js";
import type { WatchOptions } from "./watch.js";

/** A place that somebody holds as long as it lives, and no longer. */
export interface Lock {
  /** Grows with every holder of this name, and never repeats: a resource that remembers the highest one refuses all others. */
  readonly token: number;
  /**
   * Aborted when the lock may soon belong to somebody else, by this process' own clock. Its reason is a LockLostError (LOCK_LOST).
   * A process that was paused learns it only after it wakes up: see `token`.
   */
  readonly signal: AbortSignal;
  /** Lets the next one in. Does nothing where the lock was released or lost before, and never fails: the lease ends anyway. */
  release(): Promise<void>;
  [Symbol.asyncDispose](): Promise<void>;
}

export interface LockOptions extends CallOptions {
  /** When its holder dies, the lock is free again after this time. Default 10 s. */
  readonly ttlMs?: number;
}

export interface Joined {
  /** The revision that created the key. */
  readonly created: number;
  /** How many keys stand before it. */
  readonly ahead: number;
}

/** The part of the store that a line needs. */
export interface LockStore extends KeepAliveStore {
  /** Puts a new key with a lease of its own at the end of a line. */
  join(line: string, key: string, value: string, lease: number, ttlMs: number, options: CallOptions): Promise<Joined>;
  delete(key: string, options: CallOptions): Promise<boolean>;
  /** All keys that begin like this, and the revision at which they were read. */
  entries(
    prefix: string,
    options: CallOptions & { readonly keysOnly?: boolean },
  ): Promise<{ readonly entries: readonly Entry[]; readonly revision: number }>;
  /** One page of the keys that begin like this. */
  list(
    prefix: string,
    options: CallOptions & { readonly keysOnly: true; readonly limit: number; readonly after: string },
  ): Promise<{ readonly entries: readonly Entry[]; readonly more: boolean }>;
  /** Waits until `key` is among the first `permits` of its queue. False: the key is gone. Null: the cluster cannot tell. */
  awaitTurn(key: string, created: number, permits: number, signal: AbortSignal): Promise<boolean | null>;
  watch(prefix: string, options: WatchOptions): AsyncIterable<Changes>;
  /** A name that nobody else has, without a slash. */
  unique(): string;
}

/**
 * Clients that want a place stand in line, each with a key of its own, in the order in which the keys were created. The first `places`
 * of them are in. A key goes when its owner leaves, or no longer keeps up its lease: a dead process holds up nobody for longer than that.
 */
export class LockQueue {
  readonly #store: LockStore;
  readonly #prefix: string;
  readonly #places: number;

  /** `prefix`: of the keys, so that permissions count for them too. */
  constructor(store: LockStore, prefix: string, places = 1) {
    this.#store = store;
    this.#prefix = prefix;
    this.#places = places;
  }

  /** Waits until its turn has come. Null where `isPatient` is false and it would have to wait. */
  async acquire(value: string, options: LockOptions, isPatient: boolean): Promise<Waiter | null> {
    const { ttlMs = DEFAULT_TTL_MS } = options;
    checkTtl(ttlMs, MIN_KEEP_ALIVE_TTL_MS);
    const store = this.#store;
    return await within(store.clock, "lock", options, async (limits) => {
      if (!isPatient && (await this.#isFull(limits))) return null;
      for (;;) {
        const key = `${this.#prefix}${store.unique()}`;
        const place = new Waiter(store, key, ttlMs);
        const { created, ahead } = await place.begin((lease) =>
          store.join(this.#prefix, key, value, lease, ttlMs, limits),
        );
        try {
          const isIn = ahead < this.#places;
          if (!isIn && !isPatient) {
            await place.release();
            return null;
          }
          const token = isIn ? created : await place.whileHeld(limits, (over) => this.#untilIn(key, created, over));
          if (token > 0 && (await place.hold(token, limits))) return place;
        } catch (error) {
          void place.release();
          if (place.isClosed) throw new ClosedError();
          if (limits.signal?.aborted || !place.signal.aborted) throw error;
        }
        // Its lease has ended while it stood in line, or may have: this process slept, or was cut off.
        void place.release();
      }
    });
  }

  /** Reads only as many keys as it takes to find that all permits are held. */
  async #isFull(limits: CallOptions): Promise<boolean> {
    let [count, after] = [0, ""];
    for (let limit = this.#places + 1; ; limit *= 2) {
      const { entries, more } = await this.#store.list(this.#prefix, { keysOnly: true, limit, after, ...limits });
      count += entries.filter(({ key }) => isInQueue(this.#prefix, key)).length;
      if (count >= this.#places || !more) return count >= this.#places;
      // The keys of nested queues are skipped.
      const { key } = entries.at(-1) as Entry;
      const slash = key.indexOf("/", this.#prefix.length);
      after = slash < 0 ? key : `${key.slice(0, slash)}/\uffff`;
    }
  }

  async #all(limits: CallOptions): Promise<{ readonly entries: readonly Entry[]; readonly revision: number }> {
    const { entries, revision } = await this.#store.entries(this.#prefix, { keysOnly: true, ...limits });
    return { entries: entries.filter(({ key }) => isInQueue(this.#prefix, key)), revision };
  }

  /** Returns the revision that created the key; 0: the key is gone. */
  async #untilIn(key: string, ownCreated: number, signal: AbortSignal): Promise<number> {
    for (;;) {
      const isAdmitted = await this.#store.awaitTurn(key, ownCreated, this.#places, signal);
      if (isAdmitted !== null) return isAdmitted ? ownCreated : 0;
      // In cluster version 1 each waiter has to read the whole queue.
      const { entries, revision } = await this.#all({ signal });
      const own = entries.find((entry) => entry.key === key);
      if (own === undefined) return 0;
      const before = entries.filter(({ created }) => created < own.created).toSorted((a, b) => b.created - a.created);
      if (before.length < this.#places) return own.created;
      // With one place only the end of the one before matters, so that one end wakes one.
      const watched = this.#places === 1 ? (before[0] as Entry).key : this.#prefix;
      await this.#untilLess(watched, revision + 1, signal);
    }
  }

  async #untilLess(prefix: string, from: number, signal: AbortSignal): Promise<void> {
    try {
      for await (const { changes } of this.#store.watch(prefix, { from, signal })) {
        if (changes.some(({ type }) => type === "delete")) return;
      }
    } catch (error) {
      // Much has happened since: look again.
      if (!(error instanceof KvraftError && error.code === "COMPACTED")) throw error;
    }
  }
}

/** A key in a line, which stands there as long as its lease is kept up. */
export class Waiter extends LeaseKeepAlive implements Lock {
  /** 0: it waits for its turn, and nobody counts on it yet. */
  token = 0;

  constructor(store: LockStore, key: string, ttlMs: number) {
    super(store, { ttlMs, end: (limits) => store.delete(key, limits), lossOf: () => new LockLostError(key) });
  }

  /** Its turn has come. False: its lease may have ended by now. */
  async hold(token: number, limits: CallOptions): Promise<boolean> {
    // The first in line stays first as long as its lease lasts, so it is enough to ask for that.
    if (!(await this.confirm(limits))) return false;
    this.token = token;
    return true;
  }

  /** Does some work that should stop when `signal` is aborted or this place is lost. */
  async whileHeld<T>({ signal }: CallOptions, work: (over: AbortSignal) => Promise<T>): Promise<T> {
    const over = new AbortController();
    const end = (): void => over.abort();
    const signals = signal === undefined ? [this.signal] : [signal, this.signal];
    if (signals.some(({ aborted }) => aborted)) end();
    const releases = signals.map((each) => onAbort(each, end));
    try {
      return await work(over.signal);
    } finally {
      for (const release of releases) release();
    }
  }
}
