// Adapts the election timer to slow disks and links. An election takes a sync of the candidate, a round trip and a sync
// of each voter. If the election timeout were fixed, and those steps took longer, no election would ever finish.
//
// The extra time is called the allowance. Only evidence of slowness raises it:
//
// - This server's own term or vote took long to sync.
// - A vote arrived after this server had given up its campaign.
// - Several times in a row, a new leader's first message arrived after this server had moved on to a higher term.
// - This server transferred its leadership while the voters were slow.
//
// Silence does not raise it, so the election after a long partition is as quick as any.
//
// For example, a candidate asks for votes at 0 s, and gives up at 1 s. The voters' disks are slow, so a vote arrives at
// 3 s. The allowance becomes 3 s, and the candidate's later elections get at least that much more time. Once it knows a
// leader, the allowance is 0 again.

/** Longer delays are ignored. They come from a pause or a hung disk, and do not predict the next election. */
const MAX_VOTE_MS = 20_000;
/** Up to this many leaders in a row may have a stale term by chance, as after a partition. */
const MAX_STALE_LEADERS = 2;
/**
 * After this many slow syncs without a leader, each further one doubles the random part of the timer, up to a limit.
 */
const SLOW_SYNCS_BEFORE_SPREADING = 4;
const MAX_SPREAD_FACTOR = 8;

export class VoteTiming {
  /** The time that an election needs beyond its timeout. It is 0 again once this server knows a leader. */
  allowanceMs = 0;
  /** When this server asked for the votes of each term, oldest first, since it last knew a leader. */
  readonly #requestedAt = new Map<number, number>();
  /** The number of leaders that this server has refused since it last knew one, and the term of the latest. */
  #staleLeaders = 0;
  #staleTerm = 0;
  /** The number of slow syncs of this server's vote since it last knew a leader. */
  #slowSyncs = 0;

  /**
   * The random range of the election timeout is widened by the allowance times this factor: 1, 2, 4 or 8.
   *
   * Without pre-vote, every server whose timer fires while a candidate is still syncing becomes a candidate too, and
   * they split the vote. So if elections keep failing, the timers must be spread over much more than one sync.
   */
  get spreadFactor(): number {
    return Math.min(2 ** Math.max(0, this.#slowSyncs - SLOW_SYNCS_BEFORE_SPREADING), MAX_SPREAD_FACTOR);
  }

  /** Records that this server's vote requests for `term` leave now, and forgets campaigns that are too old to count. */
  onRequested(term: number, now: number): void {
    this.#requestedAt.set(term, now);
    for (const [earlier, at] of this.#requestedAt) {
      if (now - at <= MAX_VOTE_MS) break;
      this.#requestedAt.delete(earlier);
    }
  }

  /**
   * Extends the timer to cover this server's slow sync, because the voters' disks may be as slow. The sync widens the
   * spread only if it stored a vote: refusing a candidate is no sign of a split vote.
   */
  onSlowSync(ms: number, hasVoted: boolean): void {
    if (hasVoted) this.#slowSyncs++;
    this.#raiseAllowanceTo(ms);
  }

  /** Allows as much time as a vote for the abandoned campaign of `term` has taken to arrive. */
  onLateVote(term: number, now: number): void {
    const requestedAt = this.#requestedAt.get(term);
    if (requestedAt !== undefined) this.#raiseAllowanceTo(now - requestedAt);
  }

  /**
   * Records a message from a leader whose term is already stale. If that keeps happening, this server backs off
   * exponentially. Without pre-vote, it may be raising its term faster than a slower server can win an election.
   */
  onStaleLeader(term: number, timeoutMs: number): void {
    if (term <= this.#staleTerm) return;
    this.#staleTerm = term;
    this.#staleLeaders++;
    if (this.#staleLeaders > MAX_STALE_LEADERS) this.#raiseAllowanceTo(2 * this.allowanceMs + timeoutMs);
  }

  /**
   * Keeps a leader that has transferred its leadership from campaigning too soon. `voteMs` is the time that the slow
   * voters need to answer its successor.
   *
   * The successor's first campaign times out, and only the late votes teach it to wait longer. So it needs two
   * campaigns, and this server allows twice `voteMs`. Otherwise it would interrupt, and win back the leadership every
   * time.
   */
  onHandover(voteMs: number): void {
    this.#raiseAllowanceTo(2 * voteMs);
  }

  /** Returns to the normal timeout, because an election has succeeded. */
  onLeader(): void {
    this.#staleLeaders = 0;
    this.#slowSyncs = 0;
    this.allowanceMs = 0;
    if (this.#requestedAt.size > 0) this.#requestedAt.clear();
  }

  #raiseAllowanceTo(ms: number): void {
    if (ms <= MAX_VOTE_MS) this.allowanceMs = Math.max(this.allowanceMs, ms);
  }
}
