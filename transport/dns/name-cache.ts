// Schedules the DNS lookups of one process, and remembers each name's last good addresses.
//
// Node runs lookups on two threads and cannot cancel one, so a name that fails slowly could starve all others. Hence a
// name has at most one lookup in flight, and the names whose last lookup has failed take turns on one thread, with
// exponential backoff. The queue is kept here and not in Node, so that a lookup which no caller needs any more never
// starts. The cache sets no timer: callers retry.

import { getOrMake, type Resolver } from "../../runtime/index.js";

const MIN_BACKOFF_MS = 100;
const MAX_BACKOFF_MS = 2000;
/** A lookup that takes this long counts as slow. */
export const SLOW_MS = 1000;
/**
 * A name without watchers is remembered for this long, so that a series of short-lived clients gets past a slow
 * resolver.
 */
const UNUSED_MS = 60_000;
const MAX_UNUSED_NAMES = 1000;

type LookupError = Error & { readonly code?: string | undefined };

/** A caller's view of one name. */
export interface WatchedName {
  /**
   * The identity of the cluster that last completed a handshake under this name, by port. The cache only stores it for
   * named-dial.ts, which uses it to notice that a cached address now belongs to another cluster.
   */
  readonly clusters: Map<number, string | null>;
  /** The result of the last lookup that has succeeded, or an empty array. */
  addresses(): readonly string[];
  /** The error of the last lookup, or null if it has succeeded. */
  error(): LookupError | null;
  /** Says that the name's lookups fail or are slow, or returns null. */
  trouble(): string | null;
  /**
   * Returns the time until the pending lookup counts as slow, or 0 if it does already, or if none is pending. The
   * method is missing if an older copy of this package has made the process's cache.
   */
  msUntilSlow?(): number;
  /**
   * Returns the time since a slow first lookup has succeeded, or 0 while the first lookup is pending. A client restarts
   * its connect timeout from that moment. A first lookup that was quick, or has failed, earns the client no extra time,
   * so the result is then Infinity.
   */
  usableForMs(): number;
  /** Requests a lookup, unless one is pending or the name is backing off. */
  refresh(): void;
  close(): void;
}

class Entry {
  readonly name: string;
  readonly watchers = new Set<() => void>();
  readonly clusters = new Map<number, string | null>();
  addresses: readonly string[] = [];
  error: LookupError | null = null;
  /** When the lookup that is queued or in flight was requested, or null if there is none. */
  requestedAtMs: number | null = null;
  /** Whether the last lookup has taken at least `SLOW_MS`. */
  wasSlow = false;
  /** Whether any lookup has finished, successfully or not. */
  hasAnswer = false;
  /** When the first lookup has finished, if it was a slow success. */
  slowFirstAnswerAtMs: number | null = null;
  backoffMs = 0;
  retryAtMs = -Infinity;

  constructor(name: string) {
    this.name = name;
  }
}

export class NameCache {
  readonly #resolver: Resolver;
  readonly #entries = new Map<string, Entry>();
  /** The time at which each entry lost its last watcher, oldest first. */
  readonly #unused = new Map<Entry, number>();
  readonly #queued = new Set<Entry>();
  readonly #inFlight = new Set<Entry>();

  constructor(resolver: Resolver) {
    this.#resolver = resolver;
  }

  get isLookingUp(): boolean {
    return this.#inFlight.size > 0;
  }

  /**
   * Keeps `name` in the cache until the result is closed, and calls `onAnswer` after each of its lookups, failed or
   * not.
   */
  watch(name: string, onAnswer?: () => void): WatchedName {
    this.#evict();
    const entry = getOrMake(this.#entries, name, () => new Entry(name));
    // Each watcher needs its own function in the set, even if it has no `onAnswer`.
    const watcher = (): void => onAnswer?.();
    entry.watchers.add(watcher);
    this.#unused.delete(entry);
    return {
      clusters: entry.clusters,
      addresses: () => entry.addresses,
      error: () => entry.error,
      trouble: () => this.#troubleOf(entry),
      msUntilSlow: () => this.#msUntilSlow(entry),
      usableForMs: () => this.#usableForMs(entry),
      refresh: () => this.#request(entry),
      close: () => this.#unwatch(entry, watcher),
    };
  }

  #request(entry: Entry): void {
    const nowMs = this.#resolver.now();
    if (entry.requestedAtMs !== null || nowMs < entry.retryAtMs) return;
    entry.requestedAtMs = nowMs;
    this.#queued.add(entry);
    this.#startLookups();
  }

  #startLookups(): void {
    for (const entry of this.#queued) {
      if (this.#inFlight.size >= this.#resolver.threads) return;
      // Of the names whose last lookup has failed, only one at a time may occupy a thread.
      if (entry.error !== null && [...this.#inFlight].some(({ error }) => error !== null)) continue;
      this.#queued.delete(entry);
      this.#inFlight.add(entry);
      this.#resolver.lookup(entry.name).then(
        (addresses) => this.#onAnswer(entry, addresses, null),
        (error: LookupError) => this.#onAnswer(entry, entry.addresses, error),
      );
    }
  }

  #onAnswer(entry: Entry, addresses: readonly string[], error: LookupError | null): void {
    const nowMs = this.#resolver.now();
    entry.addresses = addresses;
    entry.error = error;
    entry.wasSlow = this.#isOverdue(entry);
    if (!entry.hasAnswer && entry.wasSlow && error === null) entry.slowFirstAnswerAtMs = nowMs;
    entry.hasAnswer = true;
    entry.requestedAtMs = null;

    entry.backoffMs = error === null ? 0 : Math.min(Math.max(2 * entry.backoffMs, MIN_BACKOFF_MS), MAX_BACKOFF_MS);
    entry.retryAtMs = nowMs + entry.backoffMs;
    this.#inFlight.delete(entry);
    this.#startLookups();

    // Iterate over a copy: a watcher that is added during these calls must wait for the next answer.
    for (const watcher of Array.from(entry.watchers)) if (entry.watchers.has(watcher)) watcher();
  }

  #isOverdue({ requestedAtMs }: Entry): boolean {
    return requestedAtMs !== null && this.#resolver.now() - requestedAtMs >= SLOW_MS;
  }

  #msUntilSlow({ requestedAtMs }: Entry): number {
    return requestedAtMs === null ? 0 : Math.max(0, requestedAtMs + SLOW_MS - this.#resolver.now());
  }

  #usableForMs({ hasAnswer, slowFirstAnswerAtMs }: Entry): number {
    if (!hasAnswer) return 0;
    return slowFirstAnswerAtMs === null ? Infinity : this.#resolver.now() - slowFirstAnswerAtMs;
  }

  #troubleOf(entry: Entry): string | null {
    const { name, error, wasSlow } = entry;
    if (error !== null) return `the DNS lookup of ${name} fails (${error.code ?? error.message})`;
    return wasSlow || this.#isOverdue(entry) ? `the DNS lookup of ${name} takes over ${SLOW_MS} ms` : null;
  }

  #unwatch(entry: Entry, watcher: () => void): void {
    if (!entry.watchers.delete(watcher) || entry.watchers.size > 0) return;
    if (this.#queued.delete(entry)) entry.requestedAtMs = null;
    this.#unused.set(entry, this.#resolver.now());
    this.#evict();
  }

  #evict(): void {
    for (const [entry, sinceMs] of this.#unused) {
      if (this.#unused.size <= MAX_UNUSED_NAMES && this.#resolver.now() - sinceMs < UNUSED_MS) return;
      if (this.#inFlight.has(entry)) continue;
      this.#unused.delete(entry);
      this.#entries.delete(entry.name);
    }
  }
}
