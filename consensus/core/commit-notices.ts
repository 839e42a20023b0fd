import type { Progress } from "./progress.js";

// Commit notices. A follower normally learns the commit index from the next append or heartbeat, which is too late if
// it serves reads and watches. On request, and for a limited time, the leader therefore follows a commit with an empty
// append.
//
// An idle leader does so at once. A busy one lingers first, as in Nagle's algorithm, because its next append probably
// carries the index for free. A lone caller never makes the leader busy, however fast it writes: a write through a
// follower waits for its notice, so that caller could not send the next append.
//
// A notice is an ordinary heartbeat: safety does not depend on it, and the next one makes up for its loss.

/**
 * At a commit, a leader is busy if it has had another commit and two overlaps within this time. An overlap is an entry
 * that is appended while an earlier one is uncommitted. A single overlap is often the leader's own bookkeeping.
 */
const BUSY_MS = 20;
/** A busy leader waits this long for an append to carry the commit index. */
const LINGER_MS = 2;

/** Decides when the leader owes a follower a commit notice. */
export class CommitNotices {
  /** The leader sends notices until this time. */
  until = -Infinity;
  /** The time at which a busy leader must send the notice that it is delaying, or Infinity if it is delaying none. */
  dueAt = Infinity;
  /** The commit index of the delayed notice. At `dueAt` it becomes `#indexToAnnounce`. */
  #delayedIndex = 0;
  /** The commit index that followers must be told now. */
  #indexToAnnounce = 0;
  /** The highest commit index seen so far. */
  #latestIndex = 0;
  /** The time at which `update` last saw the commit index rise. */
  #latestAt = -Infinity;
  /** The log's last index at the latest overlap, and the times of that overlap and of the one before. */
  #overlapIndex = 0;
  #overlapAt = -Infinity;
  #previousOverlapAt = -Infinity;

  /** Enables notices until the given time, and announces `commitIndex` without delay. */
  request(until: number, commitIndex: number): void {
    this.until = Math.max(this.until, until);
    this.#indexToAnnounce = this.#latestIndex = commitIndex;
    this.dueAt = Infinity;
  }

  /** @internal Looks for a new overlap in the leader's log, after an event. */
  detectOverlap(now: number, commitIndex: number, lastIndex: number): void {
    const uncommitted = lastIndex - commitIndex;
    if (uncommitted < 2 || lastIndex === this.#overlapIndex) return;
    this.#overlapIndex = lastIndex;
    this.#previousOverlapAt = this.#overlapAt;
    this.#overlapAt = now;
  }

  /** Records the leader's commit index after an event. Returns whether notices are on. */
  update(now: number, commitIndex: number): boolean {
    const isOn = now < this.until;

    // End the delay of a notice when its time is up. End it too if notices are off, so that no timer stays set.
    if (!isOn || now >= this.dueAt) {
      this.#indexToAnnounce = Math.max(this.#indexToAnnounce, this.#delayedIndex);
      this.dueAt = Infinity;
    }
    if (!isOn) return false;

    // An idle leader announces a new commit at once.
    if (commitIndex > this.#latestIndex) {
      const isLeaderBusy = now - this.#latestAt < BUSY_MS && now - this.#previousOverlapAt < BUSY_MS;
      if (!isLeaderBusy) this.#indexToAnnounce = commitIndex;
      this.#latestIndex = commitIndex;
      this.#latestAt = now;
    }

    // A busy leader delays the notice, unless it is delaying an earlier notice already.
    const isDelaying = this.dueAt !== Infinity;
    if (commitIndex > this.#indexToAnnounce && !isDelaying) {
      this.#delayedIndex = commitIndex;
      this.dueAt = now + LINGER_MS;
    }
    return true;
  }

  /**
   * Returns the commit index that the follower should have been sent by now. While entries are in flight to it, that is
   * at most what it has acknowledged, so a slow or dead follower gets no more notices than it sends replies.
   */
  owedTo(follower: Progress): number {
    const hasNothingInFlight = follower.state === "replicate" && follower.inflightMessages === 0;
    return hasNothingInFlight ? this.#indexToAnnounce : Math.min(this.#indexToAnnounce, follower.matchIndex);
  }
}
