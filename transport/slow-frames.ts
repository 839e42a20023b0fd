/** A frame is given so long to get going ... */
const GRACE_MS = 5000;
/** ... and then must have come at this speed, in bytes a millisecond, since it began ... */
const LEAST_SPEED = 16;
/** ... and also in each time of this length: most of a frame could come at once, and the rest never. */
const SPAN_MS = 10_000;

/** Whether an unfinished frame still gets anywhere. Look at it about once a second: no timer of its own is needed. */
export class SlowFrameDetector {
  #frame = 0;
  #begunMs = 0;
  #spanMs = 0;
  #spanBytes = 0;

  /** `frame`: the number of the one that is unfinished, of which `bytes` are there; 0 for none. */
  isTooSlow(frame: number, bytes: number, nowMs: number): boolean {
    if (frame !== this.#frame) {
      this.#frame = frame;
      this.#begunMs = this.#spanMs = nowMs;
      this.#spanBytes = bytes;
    }
    if (frame === 0) return false;
    const tookMs = nowMs - this.#begunMs;
    if (tookMs >= GRACE_MS && bytes < tookMs * LEAST_SPEED) return true;
    const spanMs = nowMs - this.#spanMs;
    if (spanMs < SPAN_MS) return false;
    const isStuck = bytes - this.#spanBytes < spanMs * LEAST_SPEED;
    this.#spanMs = nowMs;
    this.#spanBytes = bytes;
    return isStuck;
  }
}
