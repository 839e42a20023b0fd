// The leader's record of the reads that wait for a majority to confirm its leadership. A read arrives from
// ../read-calls.ts, through `read` in server-core.ts. leader-reads.ts begins and confirms the rounds.

const NO_READS: readonly number[] = [];

interface Round {
  /** The number of the round. It is called a context after the field of etcd's heartbeats that does the same job. */
  readonly context: number;
  /** The commit index when the round began, which the service must apply before the reads are answered. */
  readonly index: number;
  readonly startedAt: number;
  /** The ids of the reads. */
  readonly reads: readonly number[];
}

/**
 * ReadIndex (dissertation §6.4). A read is linearizable once a majority has replied to a message sent after the read
 * arrived, and the service has applied what was committed at that time.
 *
 * The leader confirms its leadership in numbered rounds. Every append carries the latest round's number, and the
 * follower echoes it. So one reply confirms all earlier rounds too, and the next message makes up for a lost one.
 * A number is never reused, or a late reply could confirm a newer round: the counter continues across terms, and
 * replies from other terms are ignored.
 *
 * At most one round with reads is in flight. Reads that arrive meanwhile are batched into the next round.
 */
export class ReadRounds {
  #waiting: number[] = [];
  readonly #rounds: Round[] = [];
  #latestRound = 0;
  /** The start time of the latest round that a majority confirmed. The leader's lease runs from then (§6.4.1). */
  confirmedStart = -Infinity;

  /** The number of the latest round. */
  get context(): number {
    return this.#latestRound;
  }

  get hasWaiting(): boolean {
    return this.#waiting.length > 0;
  }

  /** Whether any round is in flight, with or without reads. */
  get hasRounds(): boolean {
    return this.#rounds.length > 0;
  }

  /** Whether a round with reads is in flight. Rounds that only renew the leader's lease do not count. */
  get isRoundOpen(): boolean {
    return this.#rounds.some((round) => round.reads.length > 0);
  }

  add(read: number): void {
    this.#waiting.push(read);
  }

  /**
   * Begins a ReadIndex round for all waiting reads at `commitIndex`. Every message from now on carries the round's
   * number.
   */
  begin(commitIndex: number, now: number): void {
    this.#rounds.push({ context: ++this.#latestRound, index: commitIndex, startedAt: now, reads: this.takeWaiting() });
  }

  /**
   * Begins a heartbeat round that only renews the leader's lease. Waiting reads do not join it, because the leader may
   * not be ready to serve them.
   */
  renewLease(now: number): void {
    this.#rounds.push({ context: ++this.#latestRound, index: 0, startedAt: now, reads: NO_READS });
  }

  /** Removes and returns the ReadIndex rounds numbered up to `context`, which a majority has confirmed. */
  confirm(context: number): readonly Round[] {
    let count = 0;
    while (count < this.#rounds.length && (this.#rounds[count] as Round).context <= context) count++;
    if (count === 0) return [];
    const confirmed = this.#rounds.splice(0, count);
    this.confirmedStart = (confirmed[count - 1] as Round).startedAt;
    return confirmed;
  }

  takeWaiting(): readonly number[] {
    const reads = this.#waiting;
    this.#waiting = [];
    return reads;
  }

  /** Clears all ReadIndex rounds when leadership ends, and returns the reads that were not confirmed. */
  reset(): readonly number[] {
    const lost = this.#rounds.flatMap((round) => round.reads).concat(this.#waiting);
    this.#rounds.length = 0;
    this.#waiting = [];
    this.confirmedStart = -Infinity;
    return lost;
  }
}
