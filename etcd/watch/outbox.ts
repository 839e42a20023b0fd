// The responses of one watch stream, in order. They go straight to the client, and wait here only while the client is
// behind, or while the stream is held because the node cannot tell whether the caller's rights are current.

import { Queue, type WorkBudget } from "../../runtime/index.js";
import type { WatchResponse } from "../messages.js";
import type { Outbound } from "../rpc.js";
import { BYTES_PER_STEP, type MemoryShare } from "./budgets.js";

/** The memory of a queued response without its events. */
const RESPONSE_BYTES = 150;
/** A stream's queue is full at this size. */
const MAX_QUEUED_BYTES = 4 << 20;
/**
 * A stream may queue this many bytes even if other streams have used up the memory for queued responses, which all
 * streams share.
 */
const GUARANTEED_BYTES = 16 << 10;

/** The watch that a response belongs to. */
export interface Sender {
  /** Called just before a response leaves. Returns the response to send in its place, or undefined to send none. */
  authorize(response: WatchResponse): WatchResponse | undefined;
}

interface Queued {
  readonly response: WatchResponse;
  readonly sender: Sender | undefined;
  readonly bytes: number;
}

export class Outbox {
  readonly #out: Outbound<WatchResponse>;
  readonly #memory: MemoryShare;
  readonly #slice: WorkBudget;
  #queue = new Queue<Queued>();
  #bytes = 0;
  /** Whether the last `send` has returned false, and the client has not drained the stream since. */
  #isBlocked = false;
  #isClosed = false;
  /** While this is set, responses wait in the queue as if the client were behind. */
  isHeld = false;

  constructor(out: Outbound<WatchResponse>, memory: MemoryShare, slice: WorkBudget) {
    this.#out = out;
    this.#memory = memory;
    this.#slice = slice;
  }

  /** Whether the next response would go straight to the client. */
  get isIdle(): boolean {
    return !this.#isBlocked && !this.isHeld && this.#queue.length === 0;
  }

  get canFlush(): boolean {
    return !this.#isBlocked && !this.isHeld && this.#queue.length > 0;
  }

  /** Whether a response with this many bytes of events may wait in the queue. */
  hasRoom(bytes: number): boolean {
    if (this.#bytes + bytes <= GUARANTEED_BYTES) return true;
    return this.#bytes < MAX_QUEUED_BYTES && bytes <= this.#memory.free;
  }

  /** Sends a response with `bytes` of events, or queues it if the client is behind. */
  push(response: WatchResponse, bytes = 0, sender?: Sender): void {
    if (this.#isClosed) return;
    if (this.isIdle) return this.#send(response, bytes, sender);
    this.enqueue(response, bytes, sender);
  }

  /** Queues a response for `flush`. */
  enqueue(response: WatchResponse, bytes: number, sender: Sender | undefined): void {
    if (this.#isClosed) return;
    this.#queue.push({ response, sender, bytes });
    this.#slice.spend(1);
    this.#charge(RESPONSE_BYTES + bytes);
  }

  /** Sends the oldest queued response. `canFlush` must be true. */
  flush(): void {
    const { bytes, response, sender } = this.#queue.shift() as Queued;
    this.#charge(-RESPONSE_BYTES - bytes);
    this.#send(response, bytes, sender);
  }

  onDrain(): void {
    this.#isBlocked = false;
  }

  close(): void {
    this.#isClosed = true;
    this.#queue = new Queue();
    this.#charge(-this.#bytes);
  }

  #send(response: WatchResponse, bytes: number, sender: Sender | undefined): void {
    this.#slice.spend(1 + (response.events?.length ?? 0) / 2 + bytes / BYTES_PER_STEP);
    const allowed = sender === undefined ? response : sender.authorize(response);
    if (allowed !== undefined && !this.#out.send(allowed)) this.#isBlocked = true;
  }

  #charge(bytes: number): void {
    this.#bytes += bytes;
    this.#memory.change(bytes);
  }
}
