// Adapts the election timer to slow disks and links. An election takes a sync of the candidate, a round trip and a sync
// of each voter, so with a fixed timeout that is shorter, no election would ever end.
//
// Only evidence of slowness extends the timer: a slow sync of this server's own vote, a vote that arrives after its
// candidate has given up, leaders whose terms this server keeps overtaking, or slow voters at a leadership transfer.
// Silence does not, so the election after a long partition is as quick as any.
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
const MAX_PLAIN_SYNCS = 4;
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
   * The multiple of the allowance over which the timers are spread. Without pre-vote, all servers that time out during
   * one candidate's sync split the vote, so a spread that is only as long as that sync can fail again and again.
   */
  get spreadFactor(): number {
    return Math.min(2 ** Math.max(0, this.#slowSyncs - MAX_PLAIN_SYNCS), MAX_SPREAD_FACTOR);
  }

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
    this.#allow(ms);
  }

  onLateVote(term: number, now: number): void {
    this.#allow(now - (this.#requestedAt.get(term) ?? now));
  }

  /**
   * Backs off, because without pre-vote a candidate may raise its term faster than a slow server can win an election.
   */
  onStaleLeader(term: number, timeoutMs: number): void {
    if (term <= this.#staleTerm) return;
    this.#staleTerm = term;
    this.#staleLeaders++;
    if (this.#staleLeaders > MAX_STALE_LEADERS) this.#allow(2 * this.allowanceMs + timeoutMs);
  }

  /**
   * Gives this server's successor time to win among slow voters. The successor learns of them only from late votes, so
   * it needs a second campaign. A former leader that interrupted it would win back the leadership every time.
   */
  onHandover(voteMs: number): void {
    this.#allow(2 * voteMs);
  }

  onLeader(): void {
    this.#staleLeaders = 0;
    this.#slowSyncs = 0;
    this.allowanceMs = 0;
    if (this.#requestedAt.size > 0) this.#requestedAt.clear();
  }

  #allow(ms: number): void {
    if (ms <= MAX_VOTE_MS) this.allowanceMs = Math.max(this.allowanceMs, ms);
  }
}
