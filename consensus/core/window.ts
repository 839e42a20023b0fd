import { Queue } from "../../runtime/index.js";

/** A request in flight. */
export interface InflightRequest {
  /** The sequence number that matches a reply to this request. */
  readonly seq: number;
  /** The first entry in the request. For a snapshot chunk, `firstIndex` and `lastIndex` are byte offsets. */
  readonly firstIndex: number;
  readonly lastIndex: number;
  readonly bytes: number;
  readonly sentAt: number;
}

/**
 * A sliding window of the requests in flight to one peer, for flow control. A closed window allows one request at a
 * time, and an open one pipelines requests up to a count and a byte limit.
 *
 * The window also tracks a snapshot transfer. The receiver has every byte before `offset`, and may buffer out-of-order
 * chunks. Every byte before `nextOffset` has been sent or, on a Paxos learner, requested.
 */
export class Window {
  offset = 0;
  nextOffset = 0;
  /** The requests in flight, oldest first. */
  protected readonly inflight = new Queue<InflightRequest>();
  #bytes = 0;
  /** The sequence numbers of the snapshot chunks that were acknowledged while an earlier chunk is still missing. */
  readonly #outOfOrder = new Set<number>();
  #isPipelining = false;

  /**
   * Whether chunks are pipelined: from the first acknowledgement until a loss, so that a dead server is not flooded.
   */
  protected get isOpen(): boolean {
    return this.#isPipelining;
  }

  get inflightMessages(): number {
    return this.inflight.length;
  }

  get inflightBytes(): number {
    return this.#bytes;
  }

  get oldestSentAt(): number {
    return this.inflight.at(0)?.sentAt ?? Infinity;
  }

  /** Whether the window has capacity for another message. A message larger than the window is sent alone. */
  canSend(maxMessages: number, maxBytes: number): boolean {
    const limit = this.isOpen ? maxMessages : 1;
    return this.inflight.length < limit && (this.#bytes < maxBytes || this.inflight.length === 0);
  }

  sent(request: InflightRequest): void {
    this.inflight.push(request);
    this.#bytes += request.bytes;
  }

  isInflight(seq: number): boolean {
    for (const request of this.inflight) if (request.seq === seq) return true;
    return false;
  }

  /** Abandons the requests in flight and stops pipelining. A snapshot transfer resumes at byte `offset`. */
  restartAt(offset: number): void {
    this.removeAll();
    this.#isPipelining = false;
    this.offset = offset;
    this.nextOffset = offset;
  }

  /** Records that the next chunk, of size `bytes`, was sent. */
  sentChunk(seq: number, bytes: number, sentAt: number): void {
    const firstIndex = this.nextOffset;
    this.nextOffset += bytes;
    this.sent({ seq, firstIndex, lastIndex: this.nextOffset, bytes, sentAt });
  }

  /** Records the acknowledgement of chunk `seq` by a receiver that has every byte before `offset`. */
  acknowledgeChunk(seq: number, offset: number): void {
    if (this.isInflight(seq)) this.#outOfOrder.add(seq);
    if (offset > this.offset) {
      this.#isPipelining = true;
      this.offset = offset;
      this.nextOffset = Math.max(this.nextOffset, offset);
      this.removeUpTo(offset);
    }
    // The receiver lacks the oldest chunk in flight. If it acknowledged that chunk earlier, it restarted and lost it:
    // resend.
    if (this.#outOfOrder.has(this.inflight.at(0)?.seq ?? 0)) this.restartAt(offset);
  }

  /** Removes the requests in flight that end at or before `lastIndex`, which the peer has acknowledged. */
  protected removeUpTo(lastIndex: number): void {
    for (
      let first = this.inflight.at(0);
      first !== undefined && first.lastIndex <= lastIndex;
      first = this.inflight.at(0)
    ) {
      this.remove(0);
    }
  }

  /** Removes the request at position `at` of the window. */
  protected remove(at: number): void {
    const { bytes, seq } = this.inflight.at(at) as InflightRequest;
    this.#bytes -= bytes;
    this.#outOfOrder.delete(seq);
    if (at === 0) {
      this.inflight.shift();
    } else {
      this.inflight.remove(at);
    }
  }

  protected removeAll(): void {
    this.inflight.clear();
    this.#outOfOrder.clear();
    this.#bytes = 0;
  }
}
