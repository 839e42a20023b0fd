import type { Progress } from "./progress.js";

// Commit notices. A follower normally learns the commit index from the next append or heartbeat, which is too late if
// it serves reads and watches. On request, and for a limited time, the leader therefore follows a commit with an empty
// append.
//
// An idle leader does so at once. A busy one lingers first, as in Nagle's algorithm, because its next append probably
// carries the index for free. A notice is an ordinary heartbeat: safety does not depend on it, and the next one makes
// up for its loss.

/** A leader is busy if its last two commits were less than this far apart. */
const BUSY_MS = 20;
/** A busy leader waits this long for an append to carry the commit index. */
const LINGER_MS = 2;

/** Decides when the leader owes a follower a commit notice. */
export class CommitNotices {
  /** The time at which notices end. */
  until = -Infinity;
  /** The time at which `#lingering` becomes due. */
  dueAt = Infinity;
  /** The commit index that followers must be told now. */
  #due = 0;
  /** The commit index whose notice a busy leader is delaying. */
  #lingering = 0;
  /** The highest commit index seen so far. `#latestAt` is the time at which `update` saw it rise. */
  #latest = 0;
  #latestAt = -Infinity;

  /** Enables notices until the given time, and makes `commitIndex` due at once. */
  request(until: number, commitIndex: number): void {
    this.until = Math.max(this.until, until);
    this.#due = this.#latest = commitIndex;
    this.dueAt = Infinity;
  }

  /** Records the leader's commit index after an event. Returns whether notices are on. */
  update(now: number, commitIndex: number): boolean {
    const isOn = now < this.until;
    if (!isOn || now >= this.dueAt) {
      this.#due = Math.max(this.#due, this.#lingering);
      this.dueAt = Infinity;
    }
    if (!isOn) return false;
    if (commitIndex > this.#latest) {
      if (now - this.#latestAt >= BUSY_MS) this.#due = commitIndex;
      this.#latest = commitIndex;
      this.#latestAt = now;
    }
    if (commitIndex > this.#due && this.dueAt === Infinity) {
      this.#lingering = commitIndex;
      this.dueAt = now + LINGER_MS;
    }
    return true;
  }

  /**
   * Returns the commit index that the follower should have been sent by now. While entries are in flight to it, that is
   * at most what it has acknowledged, so a slow or dead follower gets no more notices than it sends replies.
   */
  owedTo(follower: Progress): number {
    const isIdle = follower.state === "replicate" && follower.inflightMessages === 0;
    return isIdle ? this.#due : Math.min(this.#due, follower.matchIndex);
  }
}
