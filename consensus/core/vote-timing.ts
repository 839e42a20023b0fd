// Adapts the election timer to slow disks and links. An election takes a sync of the candidate, a round trip and a sync
// of each voter, so with a fixed timeout that is shorter, no election would ever end.
//
// Only evidence of slowness extends the timer: a slow sync of this server's own vote, or a vote that arrives after its
// candidate has given up. Silence does not, so the election after a long partition is as quick as any.

/** A vote that is later than this has met a pause or a hung disk, which says nothing about the next one. */
const MAX_VOTE_MS = 20_000;

export class VoteTiming {
  /** The time that an election needs beyond its timeout. It is 0 again once this server knows a leader. */
  allowanceMs = 0;
  /** When this server asked for the votes of each term, oldest first, since it last knew a leader. */
  readonly #requestedAt = new Map<number, number>();

  onRequested(term: number, now: number): void {
    this.#requestedAt.set(term, now);
    for (const [earlier, at] of this.#requestedAt) {
      if (now - at <= MAX_VOTE_MS) break;
      this.#requestedAt.delete(earlier);
    }
  }

  /** The voters' disks may well be as slow as this server's own. */
  onSlowSync(ms: number): void {
    this.#allow(ms);
  }

  onLateVote(term: number, now: number): void {
    this.#allow(now - (this.#requestedAt.get(term) ?? now));
  }

  onLeader(): void {
    this.allowanceMs = 0;
    if (this.#requestedAt.size > 0) this.#requestedAt.clear();
  }

  #allow(ms: number): void {
    if (ms <= MAX_VOTE_MS) this.allowanceMs = Math.max(this.allowanceMs, ms);
  }
}
