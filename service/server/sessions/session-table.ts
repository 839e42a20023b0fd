// The client sessions of one server (dedup.ts), kept within two limits:
//
// - On their number. A client may vanish without closing its session, so a new session may evict one that is idle.
// - On the bytes of their results. Beyond that limit, sessions forget their results, but stay open.
//
// Both evict in LRU order. The table is replicated state, and all servers must evict the same sessions. So it changes
// only as the log is applied, and every time here is a *log time*, which leaders write into the log.

import { bytesOf, type Result } from "../../results.js";
import { isAdmitted, Session } from "./dedup.js";
import { Linked, LruMap } from "./lru-map.js";

export interface TableLimits {
  /** A session that has been unused for this long is idle, and may be evicted. */
  readonly idleMs: number;
  /** Maximum bytes of the results of all sessions together. */
  readonly maxResultBytes: number;
}

/** A node of the LRU list. */
export class TrackedSession extends Linked {
  readonly session: Session;
  usedAtMs: number;

  constructor(session: Session, usedAtMs: number) {
    super();
    this.session = session;
    this.usedAtMs = usedAtMs;
  }
}

export class SessionTable implements Iterable<TrackedSession> {
  readonly #limits: TableLimits;
  readonly #byId = new LruMap<TrackedSession>();
  #resultBytes = 0;

  constructor(limits: TableLimits) {
    this.#limits = limits;
  }

  get size(): number {
    return this.#byId.size;
  }

  /** Returns a session, without counting that as a use. */
  peek(id: number): Session | undefined {
    return this.#byId.get(id)?.session;
  }

  /** Returns the session for a request, and marks it as used at `timeMs`. Returns undefined if it is not admitted. */
  use(id: number, token: string | null, timeMs: number): Session | undefined {
    const tracked = this.#byId.get(id);
    const isAllowed = isAdmitted(tracked?.session, token);
    if (tracked === undefined || !isAllowed) return undefined;

    tracked.usedAtMs = timeMs;
    this.#byId.touch(tracked);
    return tracked.session;
  }

  /** Iterates from the least recently used session to the most recent. */
  [Symbol.iterator](): Iterator<TrackedSession> {
    return this.#byId[Symbol.iterator]();
  }

  // ---- the limit on the number of sessions --------------------------------------------------------------------------

  /** Whether a session could be opened at `timeMs`: fewer than `maxSessions` exist, or one is idle. */
  hasRoom(maxSessions: number, timeMs: number): boolean {
    return this.size < maxSessions || this.#hasIdleSession(timeMs);
  }

  #hasIdleSession(timeMs: number): boolean {
    const { oldest } = this.#byId;
    return oldest !== undefined && oldest.usedAtMs + this.#limits.idleMs <= timeMs;
  }

  /**
   * Opens a session, or returns false if there is no room. It evicts only idle sessions. An active client that lost its
   * session would open another, which would evict the next active client, and so on.
   */
  open(id: number, token: string, maxSessions: number, timeMs: number): boolean {
    while (this.size >= maxSessions && this.#hasIdleSession(timeMs)) this.closeOldest();
    if (this.size >= maxSessions) return false;

    this.add(new Session(id, token, /* lastSeq */ 0, /* results */ []), timeMs);
    return true;
  }

  /** Adds a session as the most recently used one, whatever the limits. */
  add(session: Session, usedAtMs: number): void {
    this.#byId.add(session.id, new TrackedSession(session, usedAtMs));
    this.#resultBytes += bytesOf(session.results);
  }

  close(session: Session): void {
    this.#byId.delete(session.id);
    this.#resultBytes -= bytesOf(session.results);
  }

  protected closeOldest(): void {
    const { oldest } = this.#byId;
    if (oldest !== undefined) this.close(oldest.session);
  }

  clear(): void {
    this.#byId.clear();
    this.#resultBytes = 0;
  }

  // ---- the limit on the bytes of results ----------------------------------------------------------------------------

  record(session: Session, firstSeq: number, results: readonly Result[]): void {
    const before = session.results;
    const isRecorded = session.record(firstSeq, results);
    if (!isRecorded) return;

    this.#resultBytes += bytesOf(results) - bytesOf(before);
    if (!this.resultsFit) this.freeResults();
  }

  protected get resultsFit(): boolean {
    return this.#resultBytes <= this.#limits.maxResultBytes;
  }

  /** Makes sessions forget their results, the least recently used first, until the rest fit. */
  protected freeResults(): void {
    while (this.#resultBytes > this.#limits.maxResultBytes) {
      // `sweep` continues where its last call stopped, so it does not visit the emptied sessions again. It never
      // returns the most recent session, whose client has yet to get the results that were just recorded.
      const session = this.#byId.sweep()?.session;
      if (session === undefined) return;

      this.#resultBytes -= bytesOf(session.results);
      session.forgetResults();
    }
  }
}
