import { Queue } from "../../runtime/index.js";

/**
 * A request in flight. It carries a range of either log entries or snapshot bytes, so the two "indexes" count entries
 * or bytes.
 */
export interface InflightRequest {
  /** The sequence number that matches a reply to this request. */
  readonly seq: number;
  /** The index of the request's first entry, or the byte offset at which its chunk starts. */
  readonly firstIndex: number;
  /** The index of the request's last entry, or the byte offset just past its chunk. */
  readonly lastIndex: number;
  readonly bytes: number;
  readonly sentAt: number;
}

/**
 * A sliding window of the requests in flight to one peer, for flow control. A closed window allows one request at a
 * time, and an open one pipelines requests up to a count and a byte limit. A leader has one window per follower, as the
 * subclass `Progress`.
 *
 * The requests carry either log entries or snapshot chunks. Both are ranges that the peer acknowledges cumulatively, as
 * in TCP, so one window serves both. During a snapshot transfer, two offsets divide the snapshot's bytes:
 *
 *     |---- received ----|---- in flight ----|---- not sent yet ----|
 *     0                offset            nextOffset                end
 *
 * With Paxos, the receiver of a snapshot asks for each chunk, so it is the receiver that keeps the window. Read "sent"
 * as "requested" there.
 */
export class Window {
  /** The receiver has every byte of the snapshot before this offset. It may also have buffered later chunks. */
  offset = 0;
  /** Every byte of the snapshot before this offset has been sent. */
  nextOffset = 0;
  /** The requests in flight, oldest first. */
  protected readonly inflight = new Queue<InflightRequest>();
  #bytes = 0;
  /**
   * The sequence numbers of the acknowledged chunks that are still in the window. A chunk stays in the window until the
   * receiver has all earlier chunks too.
   */
  readonly #acknowledgedChunks = new Set<number>();
  #isPipeliningChunks = false;

  /**
   * Whether several requests may be in flight at once. This is the rule for snapshot chunks: the window is open from
   * the first acknowledgement until a loss, so that a dead server is not flooded. `Progress` overrides this to add the
   * rule for entries.
   */
  protected get isOpen(): boolean {
    return this.#isPipeliningChunks;
  }

  get inflightMessages(): number {
    return this.inflight.length;
  }

  get inflightBytes(): number {
    return this.#bytes;
  }

  /** The time at which the oldest request in flight was sent, or Infinity if there is none. */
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
    this.#isPipeliningChunks = false;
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
    if (this.isInflight(seq)) this.#acknowledgedChunks.add(seq);

    if (offset > this.offset) {
      this.#isPipeliningChunks = true;
      this.offset = offset;
      this.nextOffset = Math.max(this.nextOffset, offset);
      this.removeUpTo(offset);
    }

    // Detect a receiver that has restarted and lost its chunks. The oldest chunk in the window is the next one that the
    // receiver needs. If it acknowledged that very chunk earlier, it has lost it since, so resend from its offset.
    const oldest = this.inflight.at(0);
    if (oldest !== undefined && this.#acknowledgedChunks.has(oldest.seq)) this.restartAt(offset);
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
    this.#acknowledgedChunks.delete(seq);
    if (at === 0) {
      this.inflight.shift();
    } else {
      this.inflight.remove(at);
    }
  }

  protected removeAll(): void {
    this.inflight.clear();
    this.#acknowledgedChunks.clear();
    this.#bytes = 0;
  }
}
