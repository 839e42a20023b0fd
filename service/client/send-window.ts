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
const MIN_BYTES_FOR_GROWTH = 16 << 10;
/** A larger request takes long on any link, so its round trip must not raise the estimate. */
const MAX_SAMPLE_BYTES = 64 << 10;

/**
 * A delay-based congestion window for a client's pipelined writes (pipeline.ts). It bounds the bytes that are sent
 * ahead while an earlier request awaits its reply, summed over all sessions that share a `BatcherPool`. It doubles in
 * each round trip while replies are timely, and halves while they queue, so that a thin link or a busy leader gets no
 * backlog for other calls to wait behind.
 *
 * The window also answers how large one request may be (`requestBytes`), because that follows from the same round
 * trips. It leaves that decision to request-size.ts.
 */
export class SendWindow {
  /**
   * The recent minimum time from a write to its reply, or 0 before the first reply. Reads are left out, because they
   * wait for no disk sync, and next to them every write on a slow disk would look queued.
   */
  rttMs = 0;
  /** @internal The bytes of the current request of each of the pool's batchers, which all queue for the same link. */
  currentBytes = 0;
  readonly requestSize: RequestSize = new RequestSize();
  #hasSample = false;
  /** The size of the window. */
  #maxBytes = INITIAL_BYTES;
  #bytesInFlight = 0;
  #requestsInFlight = 0;

  get isLinkLong(): boolean {
    return this.rttMs >= LONG_RTT_MS;
  }

  /** @internal The size up to which the next request may batch commands. */
  get requestBytes(): number {
    return this.isLinkLong ? BASE_REQUEST_BYTES : this.requestSize.bytes;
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
   * Measures the link, by the round trip of a request that waited behind no other of its session. Only such a sample
   * can raise the estimate `rttMs`. It also sets the size of the next request.
   */
  sample(bytes: number, rttMs: number): void {
    this.requestSize.onRoundTrip(bytes, rttMs);

    const isSlower = rttMs > this.rttMs;
    if (isSlower && bytes > MAX_SAMPLE_BYTES) return;

    // A faster round trip replaces the estimate. A slower one raises it only a little.
    const smoothedMs = this.#hasSample ? this.rttMs + (rttMs - this.rttMs) * RTT_RISE : rttMs;
    this.rttMs = Math.min(rttMs, smoothedMs);
    this.#hasSample = true;
  }

  /**
   * Resizes the window after the reply to any pipelined request: it shrinks if the reply was late, and otherwise may
   * grow. The request may have waited behind others, so its round trip can only lower the estimate `rttMs`.
   */
  onReply(bytes: number, rttMs: number): void {
    this.rttMs = Math.min(this.rttMs, rttMs);
    if (rttMs > QUEUED_RTTS * this.rttMs) {
      this.#resizeBy(-bytes / 2);
    } else if (bytes >= MIN_BYTES_FOR_GROWTH) {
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
