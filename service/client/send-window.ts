import { BASE_REQUEST_BYTES, RequestSize } from "./request-size.js";

export { BASE_REQUEST_BYTES, MAX_REQUEST_BYTES } from "./request-size.js";

/**
 * Writes are pipelined only if a round trip takes at least this long. On a shorter link it pays to wait for each reply,
 * because batches get larger.
 */
const LONG_RTT_MS = 10;
/** The smoothing factor with which a slower round trip raises the estimate. A faster one replaces it. */
const RTT_RISE = 1 / 16;
/**
 * A reply that takes more round trips than this has waited in a queue. Two are normal, because the leader may hold a
 * request until the one before it is applied.
 */
const QUEUED_RTTS = 3;

/** The bounds and the initial size of the window. */
const MIN_BYTES = 64 << 10;
const INITIAL_BYTES = 512 << 10;
const MAX_BYTES = 4 << 20;
const MAX_REQUESTS = 256;
/** A timely reply to a smaller request says nothing about the link's bandwidth. */
const PROBE_BYTES = 16 << 10;
/** A larger request takes long on any link, so its round trip must not raise the estimate. */
const MAX_SAMPLE_BYTES = 64 << 10;

/**
 * A delay-based congestion window for a client's pipelined writes (pipeline.ts). It bounds what the sessions of one
 * pool have in flight behind their oldest requests. It doubles in each round trip while replies are timely, and halves
 * while they queue, so that a thin link or a busy leader gets no backlog for other calls to wait behind.
 *
 * On a link that is too short for pipelining, the single request in flight grows instead. The window passes its
 * measurements on to request-size.ts, which decides that.
 */
export class SendWindow {
  /**
   * The recent minimum time from a write to its reply, or 0 before the first reply. Unlike the batchers' `fastestRttMs`
   * it leaves reads out: they wait for no sync, so next to them every write on a slow disk would look queued.
   */
  rttMs = 0;
  #hasSample = false;
  /** The size of the window. */
  #maxBytes = INITIAL_BYTES;
  #bytesInFlight = 0;
  #requestsInFlight = 0;
  readonly #requestSize = new RequestSize();

  get isLinkLong(): boolean {
    return this.rttMs >= LONG_RTT_MS;
  }

  /** @internal The size up to which the next request may batch commands. */
  get requestBytes(): number {
    return this.isLinkLong ? BASE_REQUEST_BYTES : this.#requestSize.bytes;
  }

  /** @internal Records that a client has queued a command. */
  onCommand(client: object): void {
    this.#requestSize.onCommand(client);
  }

  /** @internal Call it before reading `requestBytes` for a session's next request. */
  beginRequest(nowMs: number): void {
    this.#requestSize.beginRequest(nowMs);
  }

  /** @internal Makes the next request no larger than the base size. */
  resetRequestBytes(): void {
    this.#requestSize.reset();
  }

  hasRoom(bytes: number): boolean {
    return this.#requestsInFlight < MAX_REQUESTS && this.#bytesInFlight + bytes <= this.#maxBytes;
  }

  acquire(bytes: number): void {
    this.#requestsInFlight++;
    this.#bytesInFlight += bytes;
  }

  release(bytes: number): void {
    this.#requestsInFlight--;
    this.#bytesInFlight -= bytes;
  }

  /**
   * Records the round trip of a request that waited behind no other of its session. It updates both the size of the
   * next request and the estimate `rttMs`.
   */
  sample(bytes: number, rttMs: number): void {
    this.#requestSize.onRoundTrip(bytes, rttMs);

    const isSlower = rttMs > this.rttMs;
    if (isSlower && bytes > MAX_SAMPLE_BYTES) return;

    // A faster round trip replaces the estimate. A slower one raises it only a little.
    const smoothedMs = this.#hasSample ? this.rttMs + (rttMs - this.rttMs) * RTT_RISE : rttMs;
    this.rttMs = Math.min(rttMs, smoothedMs);
    this.#hasSample = true;
  }

  /** Records the reply to a pipelined request. The window shrinks if the reply was late, and otherwise may grow. */
  onReply(bytes: number, rttMs: number): void {
    this.rttMs = Math.min(this.rttMs, rttMs);
    if (rttMs > QUEUED_RTTS * this.rttMs) {
      this.#resizeBy(-bytes / 2);
    } else if (bytes >= PROBE_BYTES) {
      this.#resizeBy(bytes);
    }
  }

  /** Records that pipelined requests must be sent again. */
  onLoss(): void {
    this.#resizeBy(-this.#maxBytes / 2);
  }

  #resizeBy(bytes: number): void {
    this.#maxBytes = Math.max(MIN_BYTES, Math.min(this.#maxBytes + bytes, MAX_BYTES));
  }
}
