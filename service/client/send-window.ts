/**
 * Writes are pipelined only from this round trip on. Below it, waiting for each reply pays, because batches get larger.
 */
const LONG_RTT_MS = 10;
/** The smoothing factor with which a slower round trip raises the estimate. A faster one replaces it. */
const RTT_RISE = 1 / 16;
/**
 * A reply that takes more round trips than this has waited in a queue. Two are normal, because the leader may hold a
 * request until the one before it is applied.
 */
const QUEUED_RTTS = 3;

const MIN_BYTES = 64 << 10;
const INITIAL_BYTES = 512 << 10;
const MAX_BYTES = 4 << 20;
const MAX_REQUESTS = 256;
/** A timely reply to a smaller request says nothing about the link's bandwidth. */
const PROBE_BYTES = 16 << 10;

/** A request of commands may always have this size. On a fast link it grows up to the maximum. */
export const BASE_REQUEST_BYTES = 64 << 10;
export const MAX_REQUEST_BYTES = 256 << 10;
/** A request grows only to the size that the last one's rate would carry in this time. */
const REQUEST_MS = 50;
/** A request is at most this many times as large as the last one, because a small one may have met an idle link. */
const REQUEST_GROWTH = 4;
/** For this long, a reply says something about the link, and a second client counts as active. */
const RECENT_MS = 1000;

/**
 * A delay-based congestion window for a client's pipelined writes (pipeline.ts). It bounds what the sessions of one
 * pool have in flight behind their oldest requests. It doubles in each round trip while replies are timely, and halves
 * while they queue, so that a thin link or a busy leader gets no backlog for other calls to wait behind.
 *
 * On a link that is too short for pipelining, a session has one request in flight, and that request grows instead. It
 * does not grow while several clients write, because the others would wait behind it. It sees the clients of its own
 * pool, and the leader reports those of other processes.
 */
export class SendWindow {
  /**
   * The recent minimum time from a write to its reply, or 0 before the first reply. Unlike the batchers' `fastestRttMs`
   * it leaves reads out: they wait for no sync, so next to them every write on a slow disk would look queued.
   */
  rttMs = 0;
  #hasSample = false;
  #maxBytes = INITIAL_BYTES;
  #bytes = 0;
  #requests = 0;
  #requestBytes = BASE_REQUEST_BYTES;
  #lastRequestAtMs = -Infinity;
  /** The client of the last command, and whether it has changed since the last request. */
  #lastClient: object | undefined;
  #hasClientChanged = false;
  #clientChangedAtMs = -Infinity;

  get isLinkLong(): boolean {
    return this.rttMs >= LONG_RTT_MS;
  }

  /** @internal The size up to which the next request may batch commands. */
  get requestBytes(): number {
    return this.isLinkLong ? BASE_REQUEST_BYTES : this.#requestBytes;
  }

  /** @internal Records that a client has queued a command. */
  onCommand(client: object): void {
    this.#hasClientChanged ||= client !== (this.#lastClient ?? client);
    this.#lastClient = client;
  }

  /** @internal Call it before reading `requestBytes` for a session's next request. */
  beginRequest(nowMs: number): void {
    if (this.#hasClientChanged) this.#clientChangedAtMs = nowMs;
    this.#hasClientChanged = false;

    const isShared = nowMs - this.#clientChangedAtMs < RECENT_MS;
    // After a pause or a retry, the link or the leader may have changed.
    const isOutdated = nowMs - this.#lastRequestAtMs > RECENT_MS;
    if (isShared || isOutdated) this.resetRequestBytes();
    this.#lastRequestAtMs = nowMs;
  }

  /** @internal Makes the next request no larger than the base size. */
  resetRequestBytes(): void {
    this.#requestBytes = BASE_REQUEST_BYTES;
  }

  hasRoom(bytes: number): boolean {
    return this.#requests < MAX_REQUESTS && this.#bytes + bytes <= this.#maxBytes;
  }

  acquire(bytes: number): void {
    this.#requests++;
    this.#bytes += bytes;
  }

  release(bytes: number): void {
    this.#requests--;
    this.#bytes -= bytes;
  }

  /** Records the round trip of a request that waited behind no other of its session. */
  sample(bytes: number, rttMs: number): void {
    const growth = Math.min(REQUEST_MS / rttMs, REQUEST_GROWTH);
    this.#requestBytes = Math.max(BASE_REQUEST_BYTES, Math.min(bytes * growth, MAX_REQUEST_BYTES));

    // A large value takes long on any link.
    if (bytes > MIN_BYTES && rttMs > this.rttMs) return;
    this.rttMs = this.#hasSample ? Math.min(rttMs, this.rttMs + (rttMs - this.rttMs) * RTT_RISE) : rttMs;
    this.#hasSample = true;
  }

  /** Records the reply to a pipelined request. */
  onReply(bytes: number, rttMs: number): void {
    this.rttMs = Math.min(this.rttMs, rttMs);
    if (rttMs > QUEUED_RTTS * this.rttMs) {
      this.#resize(-bytes / 2);
    } else if (bytes >= PROBE_BYTES) {
      this.#resize(bytes);
    }
  }

  /** Records that pipelined requests must be sent again. */
  onLoss(): void {
    this.#resize(-this.#maxBytes / 2);
  }

  #resize(bytes: number): void {
    this.#maxBytes = Math.max(MIN_BYTES, Math.min(this.#maxBytes + bytes, MAX_BYTES));
  }
}
