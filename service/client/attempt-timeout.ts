// Estimates how long a batcher (batcher.ts) should wait for one server before it tries another. As in TCP, the timeout
// follows the measured round trips, and doubles each time it expires. It errs on the long side, because timing out
// early would resend a whole batch.

import type { Servers } from "./servers.js";

/** The initial timeout, which is also the minimum. */
export const ATTEMPT_TIMEOUT_MS = 1000;
const MAX_ATTEMPT_TIMEOUT_MS = 16_000;
/**
 * A slow reply raises the timeout to at most this. The leader may have been waiting for its quorum, and the next leader
 * may be faster.
 */
const MAX_ADAPTED_TIMEOUT_MS = 3000;
/**
 * The minimum timeout of a long poll, which a healthy server may hold for seconds. failover.ts detects a new leader
 * sooner.
 */
export const LONG_POLL_TIMEOUT_MS = 5000;
/** The smoothing factor with which a slower round trip raises the client's estimate of the minimum round-trip time. */
const RTT_DECAY = 1 / 64;

export class AttemptTimeout {
  readonly #isLongPoll: boolean;
  #estimateMs = ATTEMPT_TIMEOUT_MS;

  constructor(isLongPoll: boolean) {
    this.#isLongPoll = isLongPoll;
  }

  /** The timeout that the round trips suggest, without the minimum for long polls. */
  get estimateMs(): number {
    return this.#estimateMs;
  }

  /** The time after which an attempt has timed out. */
  get ms(): number {
    return this.#isLongPoll ? Math.max(this.#estimateMs, LONG_POLL_TIMEOUT_MS) : this.#estimateMs;
  }

  /** Catches up with the other batchers of the pool, which may have seen the servers slow down. */
  beginRequest(servers: Servers): void {
    this.#estimateMs = Math.max(this.#estimateMs, servers.sharedTimeoutMs);
  }

  /** Moves the timeout toward twice the round trip of a successful reply. One reply at most halves it. */
  onReply(rttMs: number, servers: Servers): void {
    if (!this.#isLongPoll) shareRoundTrip(rttMs, servers);

    // The time for which a server holds a long poll says nothing about the link's latency.
    const mayHaveBeenHeld = this.#isLongPoll && rttMs < LONG_POLL_TIMEOUT_MS;
    // Expiries may have doubled the estimate beyond MAX_ADAPTED_TIMEOUT_MS. A slow reply may then keep it there.
    const ceilingMs = mayHaveBeenHeld ? ATTEMPT_TIMEOUT_MS : Math.max(MAX_ADAPTED_TIMEOUT_MS, this.#estimateMs);
    const floorMs = Math.max(this.#estimateMs / 2, ATTEMPT_TIMEOUT_MS);
    this.#estimateMs = Math.max(floorMs, Math.min(2 * rttMs, ceilingMs));
  }

  /** Doubles the timeout. If the network is slow rather than the server down, only a longer one ever gets a reply. */
  onExpired(): void {
    this.#estimateMs = Math.min(this.ms * 2, MAX_ATTEMPT_TIMEOUT_MS);
  }
}

/** Updates the estimates that all batchers of a pool share. */
function shareRoundTrip(rttMs: number, servers: Servers): void {
  // A faster round trip replaces the fastest one at once. A slower one raises it only a little.
  const slowerByMs = rttMs - servers.fastestRttMs;
  const weight = slowerByMs < 0 ? 1 : RTT_DECAY;
  servers.fastestRttMs += slowerByMs * weight;

  servers.sharedTimeoutMs = Math.min(2 * rttMs, MAX_ADAPTED_TIMEOUT_MS);
}
