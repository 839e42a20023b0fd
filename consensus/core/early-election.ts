// Starts an election before the election timeout, if the leader's process seems to have died.
//
// The transport gives the hint: the leader's connections have closed, and a new one is refused or hung up. The hint can
// be wrong, as behind a firewall that rejects one follower, so no guarantee depends on it. It only lets the follower
// start a pre-vote early, and ends its leader stickiness. A majority must have the same hint before any term rises.
//
// For example, the leader S1 is killed at 0 ms. S2 gets the hint at 2 ms, and asks for pre-votes at 15 ms. S3 refuses,
// because its own hint comes only at 20 ms. S2 asks again at 33 ms, and wins.
//
// If S3's hint comes so late that S2 has given up, S3 asks S2 for a pre-vote. If S2 grants it, S3 wins. If S2 refuses,
// because S3's log is behind, S2 resumes its own pre-votes, which S3 will now grant.

import type { Random } from "../../runtime/index.js";
import type { ReplicaConfig } from "./config.js";

/**
 * The delay of each early pre-vote is a random election timeout, divided by this. So a server that was given a long
 * timeout, to keep it from leading, is still the last to campaign.
 */
const SPEED_UP = 40;
/**
 * Pre-votes are repeated for this long. A voter that has no hint by then may never get one.
 */
const RETRY_WINDOW_MS = 250;

/** A follower's suspicion of one leader in one term. The next message of any leader ends it. */
export class EarlyElection {
  /** The time of the next early pre-vote, or Infinity if none is left. */
  dueAt = Infinity;
  readonly #config: Readonly<ReplicaConfig>;
  readonly #random: Random;
  #retryUntil: number;
  #isStopped = false;

  constructor(now: number, config: Readonly<ReplicaConfig>, random: Random) {
    this.#config = config;
    this.#random = random;
    this.#retryUntil = now + RETRY_WINDOW_MS;
    this.dueAt = now + this.#drawDelay();
  }

  /** Schedules the next pre-vote, in case the one that starts now is refused. */
  scheduleRetry(now: number): void {
    const at = now + this.#drawDelay();
    this.dueAt = at <= this.#retryUntil ? at : Infinity;
  }

  /**
   * Begins the pre-votes again, if their time has run out without an election. Raft calls this when this server has
   * refused another server's pre-vote: that request shows that the other server now suspects the leader too, so it may
   * grant a pre-vote that it refused before.
   *
   * The first new pre-vote has the usual delay, because the other server may still win with the votes of others, and
   * the two servers would then split the vote.
   */
  resume(now: number): void {
    if (this.#isStopped || this.dueAt !== Infinity) return;
    this.#retryUntil = now + RETRY_WINDOW_MS;
    this.scheduleRetry(now);
  }

  /** Leaves further pre-votes to the election timer, because an election is in progress. */
  stop(): void {
    this.#isStopped = true;
    this.dueAt = Infinity;
  }

  #drawDelay(): number {
    const { electionTimeoutMinMs: min, electionTimeoutMaxMs: max } = this.#config;
    return (min + this.#random.next() * (max - min)) / SPEED_UP;
  }
}
