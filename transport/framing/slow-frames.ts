import { MIN_BYTES_PER_MS } from "../../runtime/index.js";

/**
 * The minimum rate is below that of the thinnest link, because a frame never gets a link's whole rate: the headers of
 * TCP and TLS, pings and retransmissions take their share.
 */
const MIN_FRAME_BYTES_PER_MS = 0.75 * MIN_BYTES_PER_MS;
/** The grace period before an incoming frame must meet the minimum average transfer rate. */
const GRACE_MS = 5000;
/**
 * The minimum rate also applies in each span of this length, or a sender could send most of a frame at once and stall.
 */
const SPAN_MS = 10_000;

/**
 * Enforces a minimum read rate on an incomplete frame (a Slowloris defence). It has no timer: poll it about once a
 * second.
 */
export class SlowFrameDetector {
  #frame = 0;
  #begunMs = 0;
  #spanMs = 0;
  #spanBytes = 0;

  /**
   * `frame` is the sequence number of the incomplete frame, or 0 if there is none. `bytes` is how much of it has
   * arrived.
   */
  isTooSlow(frame: number, bytes: number, nowMs: number): boolean {
    if (frame !== this.#frame) {
      this.#frame = frame;
      this.#begunMs = this.#spanMs = nowMs;
      this.#spanBytes = bytes;
    }
    if (frame === 0) return false;
    const tookMs = nowMs - this.#begunMs;
    if (tookMs >= GRACE_MS && bytes < tookMs * MIN_FRAME_BYTES_PER_MS) return true;
    const spanMs = nowMs - this.#spanMs;
    if (spanMs < SPAN_MS) return false;
    const isStuck = bytes - this.#spanBytes < spanMs * MIN_FRAME_BYTES_PER_MS;
    this.#spanMs = nowMs;
    this.#spanBytes = bytes;
    return isStuck;
  }
}
