// The response of one call on the etcd port: an ordered queue of messages, written with backpressure.
//
// One write is in flight at a time, and the small messages that are queued meanwhile, or in the same tick, share the
// next one. A large message is encoded one slice at a time, each after the previous one has been written.

import type { FairSlicer } from "../../runtime/index.js";
import type { EtcdError } from "../errors.js";
import type { Link } from "./links.js";
import type { Method } from "./methods.js";
import type { Protocol } from "./protocols.js";
import type { Message } from "./schema.js";
import { countElements, SLICE_WORK, type Slices } from "./slices.js";

/** A stream that has queued this many bytes is behind: `send` returns false, and `onDrain` follows later. */
const HIGH_WATER_BYTES = 256 << 10;
/**
 * An estimate of the memory that a queued buffer, or an element of a message that awaits encoding, takes besides its
 * bytes.
 */
const OBJECT_BYTES = 128;
/**
 * Small buffers pin slabs of Node's buffer pool. If this many wait for a slow client, they are merged into one outside
 * the pool.
 */
const MAX_POOLED_BUFFERS = 16;

export interface OutboxOwner {
  /** The call's user, or else its address. Holders take turns in the encoding of large messages. */
  readonly holder: string;
  /**
   * Reports a change of `Outbox.bytes`. `isProgress` is true if the response is not stalled: a write or a slice has
   * just finished, or a message was added to an empty outbox.
   */
  onQueued(isProgress: boolean): void;
  onDrain(): void;
  fail(error: unknown): void;
}

interface LargeMessage {
  readonly slices: Slices;
  /** The estimated memory of the message, which is part of `Outbox.bytes` until the last slice. */
  readonly bytes: number;
}

export class Outbox {
  /** The memory that the queue and the write in flight take. */
  bytes = 0;
  readonly #link: Link;
  readonly #protocol: Protocol;
  readonly #method: Method;
  readonly #slicer: FairSlicer;
  readonly #owner: OutboxOwner;
  #queue: (Buffer | LargeMessage)[] = [];
  /** The part of `bytes` that belongs to the write in flight, or 0 if there is none. */
  #writingBytes = 0;
  /** The number of buffers at the end of the queue that have not been merged. */
  #unmergedCount = 0;
  /** Whether the outbox will continue by itself, because a write is in flight or its next step is scheduled. */
  #isBusy = false;
  /** Whether the response's headers have been sent. */
  #hasBegun = false;
  /** Whether a large message has been partly written. */
  #isInsideMessage = false;
  #isBehind = false;
  /** "ending" means that the response ends once the queued messages have been written. */
  #state: "open" | "ending" | "ended" = "open";
  #error: EtcdError | undefined;

  constructor(link: Link, protocol: Protocol, method: Method, slicer: FairSlicer, owner: OutboxOwner) {
    this.#link = link;
    this.#protocol = protocol;
    this.#method = method;
    this.#slicer = slicer;
    this.#owner = owner;
  }

  /**
   * Queues a message, and returns false if the client is behind. A large message is not encoded yet, so its memory is
   * estimated, at `maxBytes` at most.
   */
  send(message: object, maxBytes: number): boolean {
    const encoded = this.#protocol.encode(this.#method, message);
    const wasEmpty = this.bytes === 0;
    if (!Buffer.isBuffer(encoded)) {
      // A large message. The estimate allows for its elements and for one slice, of about `SLICE_WORK` bytes.
      const elements = countElements(this.#method.response, message as Message);
      const bytes = Math.min(SLICE_WORK + elements * OBJECT_BYTES, maxBytes);
      this.#queue.push({ slices: encoded, bytes });
      this.#unmergedCount = 0;
      this.bytes += bytes;
      this.#isBehind = true;
    } else if (this.#method.isStream) {
      // A small message of a stream.
      this.#queue.push(encoded);
      this.bytes += encoded.length + OBJECT_BYTES;
      if (this.#writingBytes > 0) {
        this.#unmergedCount++;
        if (this.#unmergedCount === MAX_POOLED_BUFFERS) this.#mergePooled();
      }
      this.#isBehind ||= this.bytes >= HIGH_WATER_BYTES;
    } else {
      // A small message of a unary call is the whole response. It bypasses the queue, and ends the response.
      this.#state = "ended";
      this.bytes = encoded.length;
      this.#protocol.reply(this.#link, encoded);
    }

    if (!this.#isBusy && this.#state === "open") {
      this.#isBusy = true;
      process.nextTick(pumpOutbox, this);
    }
    this.#owner.onQueued(wasEmpty);
    return !this.#isBehind;
  }

  #mergePooled(): void {
    const buffers = this.#queue.splice(-this.#unmergedCount) as Buffer[];
    const merged = Buffer.allocUnsafeSlow(buffers.reduce((sum, { length }) => sum + length, 0));
    let offset = 0;
    for (const buffer of buffers) offset += buffer.copy(merged, offset);

    this.#queue.push(merged);
    this.bytes -= (buffers.length - 1) * OBJECT_BYTES;
    this.#unmergedCount = 0;
  }

  /** Ends the response after the queued messages. */
  end(error: EtcdError | undefined): void {
    if (this.#state !== "open") return;
    this.#state = "ending";
    this.#error = error;
    if (!this.#isBusy) this.pump();
  }

  /**
   * Drops the queued messages, and ends the response. Returns false if that needs a reset, because a message is partly
   * sent.
   */
  cut(error: EtcdError): boolean {
    if (this.#state === "ended") return true;
    if (this.#isInsideMessage) return false;
    this.#queue = [];
    this.bytes = this.#writingBytes;
    this.#error = error;
    this.#finish();
    return true;
  }

  /** Forgets everything, after the link has closed. */
  discard(): void {
    this.#state = "ended";
    this.#queue = [];
    this.bytes = this.#writingBytes = 0;
  }

  /** Starts the next write, or ends the response. */
  pump(): void {
    this.#isBusy = false;
    if (this.#state === "ended") return;
    const [first] = this.#queue;
    if (Buffer.isBuffer(first)) {
      this.#writeSmall();
    } else if (first !== undefined) {
      this.#awaitSlice(first);
    } else if (this.#state === "ending") {
      this.#finish();
    } else if (this.#isBehind) {
      this.#isBehind = false;
      this.#owner.onDrain();
    }
  }

  /** Writes all small messages that precede the first large one, in a single write. */
  #writeSmall(): void {
    const firstLargeIndex = this.#queue.findIndex((entry) => !Buffer.isBuffer(entry));
    const batch = this.#queue.splice(0, firstLargeIndex < 0 ? Infinity : firstLargeIndex) as Buffer[];
    if (firstLargeIndex < 0) this.#unmergedCount = 0;

    const buffer = batch.length === 1 ? (batch[0] as Buffer) : Buffer.concat(batch);
    this.#write(buffer, buffer.length + batch.length * OBJECT_BYTES);
  }

  #awaitSlice(message: LargeMessage): void {
    this.#isBusy = true;
    this.#slicer.deferFor(this.#owner.holder, () => {
      try {
        if (this.#state !== "ended") this.#writeSlice(message);
      } catch (error) {
        this.#owner.fail(error);
      }
    });
  }

  #writeSlice(message: LargeMessage): void {
    // Encode the next slice, and account for it.
    const { done, value } = message.slices.next();
    if (done) {
      this.#queue.shift();
      this.#isInsideMessage = false;
      this.bytes -= message.bytes;
    } else {
      this.#slicer.spend(SLICE_WORK);
      this.bytes += value.length;
    }

    // Write the slice, if there is anything to write. A slice is empty if its work only measured the message.
    if (done || value.length === 0) {
      this.pump();
    } else {
      this.#isInsideMessage = true;
      this.#write(value, value.length);
    }
    this.#owner.onQueued(true);
  }

  #write(buffer: Buffer, chargedBytes: number): void {
    if (!this.#hasBegun) this.#protocol.begin(this.#link);
    this.#hasBegun = this.#isBusy = true;
    this.#writingBytes = chargedBytes;
    this.#link.write(buffer, () => {
      this.bytes -= this.#writingBytes;
      this.#writingBytes = 0;
      this.#owner.onQueued(true);
      this.pump();
    });
  }

  #finish(): void {
    this.#state = "ended";
    const error = this.#error;
    if (!this.#hasBegun) {
      if (error !== undefined) return this.#protocol.refuse(this.#link, error, this.#method.isStream);
      this.#protocol.begin(this.#link);
    }
    this.#protocol.end(this.#link, error);
  }
}

/** The callback for `process.nextTick`. All outboxes share it, so that `send` allocates no closure. */
const pumpOutbox = (outbox: Outbox): void => outbox.pump();
