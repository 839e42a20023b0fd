// Counts each user's client sessions, so that a user who has few can still open one, from a reserve beyond
// `maxSessions`, when other users have taken them all. registrar.ts asks `mayUseReserve`. The replicated state does not
// know the user of a session, so the leader notes it when the session is opened or used.

import { fitsReserve, Shares, type Clock } from "../../../runtime/index.js";

/** The sessions that have ended are looked for at most this often, because that visits all of them. */
const PRUNE_INTERVAL_MS = 1000;

/** Users are noted only once this fraction of `maxSessions` is in use. */
const NOTE_FROM_FRACTION = 1 / 4;
/** The noted sessions are pruned at once if their number reaches `maxSessions` times this, because many have ended. */
const PRUNE_AT_FACTOR = 2;

interface OpenSessions {
  readonly size: number;
  /** Whether the session exists and has this token, which is its client's secret. */
  isOwner(id: number, token: string): boolean;
}

export class SessionShares {
  readonly #table: OpenSessions;
  readonly #clock: Clock;
  /** How many sessions each user holds. A session that is being opened from the reserve already counts. */
  readonly #counts: Shares;
  readonly #known = new Map<number, { readonly token: string; readonly user: string }>();
  /** The number of registrations from the reserve that are in progress. */
  #opening = 0;
  #prunedAtMs = -Infinity;

  constructor(table: OpenSessions, clock: Clock, maxSessions: number) {
    this.#table = table;
    this.#clock = clock;
    this.#counts = new Shares(maxSessions);
  }

  /** Notes the user of a session. That is skipped while there is plenty of room, because every write passes here. */
  note(id: number, token: string, user: string): void {
    const { limit } = this.#counts;
    const hasPlentyOfRoom = this.#table.size < limit * NOTE_FROM_FRACTION;
    if (hasPlentyOfRoom || this.#known.has(id)) return;
    if (!this.#table.isOwner(id, token)) return;

    if (this.#known.size >= PRUNE_AT_FACTOR * limit) this.#prune();
    this.#known.set(id, { token, user });
    this.#counts.change(user, 1);
  }

  /**
   * Whether a user may open a session beyond the limit. That requires other users to hold more sessions than this one.
   */
  mayUseReserve(user: string): boolean {
    if (this.#clock.now() - this.#prunedAtMs >= PRUNE_INTERVAL_MS) this.#prune();

    const { limit, total } = this.#counts;
    const held = this.#counts.heldBy(user);
    const heldByOthers = total - held;
    if (heldByOthers <= held) return false;

    // The reserve is a quarter of the limit. A user who has sessions already may hold at most half of its free part.
    const inUse = this.#table.size + this.#opening;
    return fitsReserve(limit, inUse, held, /* amount */ 1);
  }

  /** Counts a registration from the reserve until it has ended. */
  async countWhileOpening<T>(user: string, registration: Promise<T>): Promise<T> {
    this.#opening++;
    this.#counts.change(user, 1);
    try {
      return await registration;
    } finally {
      this.#opening--;
      this.#counts.change(user, -1);
    }
  }

  #prune(): void {
    this.#prunedAtMs = this.#clock.now();
    for (const [id, { token, user }] of this.#known) {
      if (this.#table.isOwner(id, token)) continue;
      this.#known.delete(id);
      this.#counts.change(user, -1);
    }
  }
}
