// The client sessions of one replica, in LRU order. sessions.ts changes the table as it applies the log. All times are
// log times, which leaders write into the log, so that all replicas evict the same sessions.

import type { Proof } from "../entries.js";
import { bytesOf, type Result } from "../results.js";
import { Session } from "./dedup.js";
import { LruMap } from "./lru-map.js";
import type { SessionRow } from "./session-chunks.js";

/** Keeps the sessions within their two limits: on their number, and on the bytes of their cached results. */
export interface EvictionPolicy {
  /** Adds a new session, and evicts others to stay within `maxSessions`. Returns false if there is no room for it. */
  open(id: number, token: string, maxSessions: number, timeMs: number): boolean;
  /** Frees cached results while they exceed their limit. */
  freeResults(): void;
}

export class SessionTable implements EvictionPolicy, Iterable<Session> {
  readonly #sessions = new LruMap<Session>();
  /** A session that has been idle for this long may be evicted. */
  readonly #idleMs: number;
  readonly #maxResultBytes: number;
  /** The bytes of the cached results of all sessions. */
  #resultBytes = 0;

  constructor(idleMs: number, maxResultBytes: number) {
    this.#idleMs = idleMs;
    this.#maxResultBytes = maxResultBytes;
  }

  get size(): number {
    return this.#sessions.size;
  }

  /** Whether the cached results are within their limit. */
  get resultsFit(): boolean {
    return this.#resultBytes <= this.#maxResultBytes;
  }

  get(id: number): Session | undefined {
    return this.#sessions.get(id);
  }

  /**
   * Returns the session and marks it as most recently used. Returns undefined if it does not exist or the token is
   * wrong. A null token means that the leader has already verified the client's token.
   */
  touch(id: number, token: Proof, timeMs: number): Session | undefined {
    const session = this.#sessions.get(id);
    if (session === undefined || (token !== null && session.token !== token)) return undefined;

    session.usedAtMs = timeMs;
    this.#sessions.touch(session);
    return session;
  }

  /** Whether fewer than `maxSessions` sessions exist, or one is idle at `timeMs` and can be evicted. */
  hasRoom(maxSessions: number, timeMs: number): boolean {
    if (this.size < maxSessions) return true;
    const { oldest } = this.#sessions;
    return oldest !== undefined && oldest.usedAtMs + this.#idleMs <= timeMs;
  }

  /**
   * Evicts only idle sessions to make room, because an active client that lost its session would open a new one, and so
   * evict the next client.
   */
  open(id: number, token: string, maxSessions: number, timeMs: number): boolean {
    // A full table "has room" only if its oldest session is idle.
    while (this.size >= maxSessions && this.hasRoom(maxSessions, timeMs)) this.dropOldest();
    if (this.size >= maxSessions) return false;

    this.add(id, token, timeMs);
    return true;
  }

  /** Adds a new session, whatever the limits. */
  add(id: number, token: string, timeMs: number): void {
    this.#sessions.add(id, new Session(id, token, /* last */ 0, timeMs));
  }

  drop(session: Session): void {
    this.#resultBytes -= bytesOf(session.results);
    this.#sessions.delete(session.id);
  }

  dropOldest(): void {
    const { oldest } = this.#sessions;
    if (oldest !== undefined) this.drop(oldest);
  }

  /** Replaces a session's cached results by those of a batch that ends with the sequence number `last`. */
  cache(session: Session, last: number, results: readonly Result[]): void {
    this.#resultBytes += bytesOf(results) - bytesOf(session.results);
    session.last = last;
    session.results = results;
  }

  /**
   * Evicts cached results in LRU order, and keeps their sessions. A client that retries such a command learns only that
   * it was applied.
   */
  freeResults(): void {
    while (this.#resultBytes > this.#maxResultBytes) {
      // `sweep` returns the least recently used session whose results have not been evicted since its last use. It
      // spares the newest session, which has just cached results that its client still needs.
      const session = this.#sessions.sweep();
      if (session === undefined) return;
      this.#resultBytes -= bytesOf(session.results);
      session.results = [];
    }
  }

  /** Replaces all sessions by those of a snapshot, which lists the least recently used first. */
  restore(rows: readonly SessionRow[]): void {
    this.#sessions.clear();
    this.#resultBytes = 0;
    for (const [id, token, last, usedAtMs, ...results] of rows) {
      const session = new Session(id, token, last, usedAtMs);
      session.results = results;
      this.#sessions.add(id, session);
      this.#resultBytes += bytesOf(results);
    }
  }

  /** Iterates from the least recently used session to the most recent. */
  [Symbol.iterator](): Iterator<Session> {
    return this.#sessions[Symbol.iterator]();
  }
}
