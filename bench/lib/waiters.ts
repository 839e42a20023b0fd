// Two loads of the benchmarks `etcd` and `scale`: many watchers, and many waiters at one lock, on one client.
// etcd/coordination.go has the same loads for etcd.

import { setMaxListeners } from "node:events";
import { setTimeout as sleep } from "node:timers/promises";

import type { Clerk, Lock } from "../../kvraft/index.js";
import type { KvClient } from "../../server/index.js";
import { putAll, SMALL_VALUE } from "./fill.js";
import { storeOf } from "./goals.js";

/** The latency of each operation of a run, and the length of the run, in milliseconds. */
export interface Latencies {
  readonly waits: readonly number[];
  readonly ms: number;
}

/** Calls that run in the background until they are cancelled together. */
class Background {
  readonly #cancel = new AbortController();
  readonly signal = this.#cancel.signal;
  readonly #running = new Set<Promise<void>>();
  #fail: (error: unknown) => void = () => {};
  readonly #failure = new Promise<never>((_, reject) => (this.#fail = reject));

  constructor() {
    setMaxListeners(0, this.signal);
    this.#failure.catch(() => {});
  }

  add(call: Promise<unknown>): void {
    const running: Promise<void> = call
      .catch((error: unknown) => this.signal.aborted || this.#fail(error))
      .then(() => void this.#running.delete(running));
    this.#running.add(running);
  }

  /** Rejects as soon as a background call fails, because `work` might then wait forever. */
  guard<T>(work: Promise<T>): Promise<T> {
    return Promise.race([work, this.#failure]);
  }

  async cancel(): Promise<void> {
    this.#cancel.abort();
    await Promise.all(this.#running);
  }
}

/** A watched key. At most one put of it is in flight. */
interface Watched {
  watchers: number;
  onEvent: () => void;
}

export class Watchers implements AsyncDisposable {
  readonly #clerk: Clerk;
  readonly #background = new Background();
  readonly #watched = new Map<string, Watched>();

  private constructor(clerk: Clerk) {
    this.#clerk = clerk;
  }

  /** Opens `count` watches. It resolves when each has delivered an event, which proves that the server has it. */
  static async open(clerk: Clerk, count: number, keyOf: (watcher: number) => string): Promise<Watchers> {
    const watchers = new Watchers(clerk);
    const { revision } = await clerk.list("", { limit: 1, keysOnly: true });
    for (let i = 0; i < count; i++) watchers.#background.add(watchers.#watch(keyOf(i), revision + 1));
    const keys = [...watchers.#watched.keys()];
    await watchers.#background.guard(
      putAll([clerk], keys.length, (_, i) => watchers.#put(keys[i] as string, SMALL_VALUE, [])),
    );
    return watchers;
  }

  /** For `ms` each writer puts one of its keys, waits until all watchers have the event, and puts the next one. */
  async putFor(ms: number, keys: readonly string[], writers: number, value: string): Promise<Latencies> {
    const waits: number[] = [];
    const begun = performance.now();
    const writer = async (_: unknown, first: number): Promise<void> => {
      for (let i = first; performance.now() - begun < ms; i = i + writers < keys.length ? i + writers : first) {
        await this.#put(keys[i] as string, value, waits);
      }
    };
    await this.#background.guard(Promise.all(Array.from({ length: Math.min(writers, keys.length) }, writer)));
    return { waits, ms: performance.now() - begun };
  }

  async #watch(key: string, from: number): Promise<void> {
    const watched = this.#watched.get(key) ?? { watchers: 0, onEvent: () => {} };
    this.#watched.set(key, watched);
    watched.watchers++;
    for await (const { changes } of this.#clerk.watch(key, { from, signal: this.#background.signal })) {
      if (changes.length > 0) watched.onEvent();
    }
  }

  async #put(key: string, value: string, waits: number[]): Promise<void> {
    const watched = this.#watched.get(key) as Watched;
    const begun = performance.now();
    let unseen = watched.watchers;
    const seen = new Promise<void>((resolve) => {
      watched.onEvent = () => {
        waits.push(performance.now() - begun);
        if (--unseen === 0) resolve();
      };
    });
    await this.#clerk.put(key, value);
    await seen;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#background.cancel();
  }
}

/** The TTL of a lock. It equals the default of etcd's locks, so that the two are comparable. */
const LOCK_TTL_MS = 60_000;
const POLL_MS = 20;

/** A queue of constant length: a holder that releases the lock joins the queue again. */
export class LockQueue implements AsyncDisposable {
  readonly #client: KvClient;
  readonly #permits: number;
  readonly #background = new Background();
  readonly #held: Lock[] = [];
  #onAcquired: () => void = () => {};
  #keysBefore = 0;

  private constructor(client: KvClient, permits: number) {
    this.#client = client;
    this.#permits = permits;
  }

  /** Resolves when all permits are held and all waiters are in the store. More than one permit makes it a semaphore. */
  static async open(client: KvClient, waiters: number, permits = 1): Promise<LockQueue> {
    const queue = new LockQueue(client, permits);
    queue.#keysBefore = await queue.#keys();
    for (let i = 0; i < waiters + permits; i++) queue.#join();
    while (queue.#held.length < permits || (await queue.#keys()) < queue.#keysBefore + waiters + permits) {
      await queue.#background.guard(sleep(POLL_MS));
    }
    return queue;
  }

  /** Hands the lock over, one holder at a time, for `ms`. A latency runs from the release to the next holder. */
  handOverFor(ms: number): Promise<Latencies> {
    const run = async (): Promise<Latencies> => {
      const waits: number[] = [];
      const begun = performance.now();
      for (let at = begun; at - begun < ms; at = performance.now()) {
        const acquired = new Promise<void>((resolve) => (this.#onAcquired = resolve));
        await (this.#held.shift() as Lock).release();
        this.#join();
        await acquired;
        waits.push(performance.now() - at);
      }
      return { waits, ms: performance.now() - begun };
    };
    return this.#background.guard(run());
  }

  #join(): void {
    const { clerk } = this.#client;
    const options = { ttlMs: LOCK_TTL_MS, signal: this.#background.signal };
    const lock = this.#permits === 1 ? clerk.lock("queue", options) : clerk.semaphore("queue", this.#permits, options);
    this.#background.add(
      lock.then((held) => {
        this.#held.push(held);
        this.#onAcquired();
      }),
    );
  }

  /** Returns the number of keys on the node that has applied most. */
  async #keys(): Promise<number> {
    const groups = (await this.#client.status()).flatMap(({ status }) => (status === null ? [] : storeOf(status)));
    return groups.toSorted((a, b) => b.appliedIndex - a.appliedIndex)[0]?.store?.keys ?? NaN;
  }

  /** Resolves when all waiters have left the store, so that the next measurement does not pay for them. */
  async [Symbol.asyncDispose](): Promise<void> {
    await this.#background.cancel();
    await Promise.all(this.#held.splice(0).map((lock) => lock.release()));
    while ((await this.#keys()) > this.#keysBefore) await sleep(POLL_MS);
  }
}
