// Limits the memory that callers can take from a node, on kvraft's own port and the etcd port together. A holder is the
// user or host to which memory is charged. A parked call is one that only waits for an event, such as a long poll.
//
// Buffers lie outside the heap and grow as bytes arrive, so they are counted afterwards, and an excess is evicted from
// the user that holds the most. The objects of a call lie in the heap and cannot be evicted, so they are reserved
// before they are made, from limits that follow the heap's size and have a share for each user
// (runtime/scheduling/shares.ts).

import { Shares } from "../../runtime/index.js";

/**
 * The fractions of the heap for each kind of reservation. With the extra room that each `Shares` keeps beyond its
 * limit, they take about a quarter of the heap.
 */
const CALLS_FRACTION = 1 / 12;
const REQUESTS_FRACTION = 1 / 16;
const RESPONSES_FRACTION = 1 / 16;
/** A caller whose requests take less than this fraction of `maxBytes` is served even while the buffers are full. */
const LIGHT_FRACTION = 1 / 256;
/**
 * A user may park a call while it holds at most this fraction of the memory for calls, which leaves room for its other
 * calls.
 */
const MAX_PARKED_FRACTION = 7 / 8;
/**
 * The fixed charge for a call covers a request or response of this size, so that a keep-alive never waits for memory.
 */
export const COVERED_BYTES = 1024;

/**
 * Returns the name under which a caller's use of the shared limits is counted: its user, or its host if it has none.
 * `user` is undefined before a login, and "" in a cluster without users and for the nodes' secret. `address` may have a
 * port.
 */
export function holderOf(user: string | undefined, address = ""): string {
  if (user !== undefined && user !== "") return user;
  const [, bracketed, plain] = /^(?:\[(.*)\]|([^:]*)):\d+(?: |$)/.exec(address) ?? [];
  // A user's name has no space.
  return `${user === undefined ? "stranger" : "client"} ${bracketed ?? plain ?? address}`;
}

/** The memory budget that all connections of a node share. */
export class Memory {
  /** The bytes of all buffers, and of the requests in progress. */
  bytes = 0;
  readonly maxBytes: number;
  /** Called when `bytes` grows beyond `maxBytes`. It may free memory by closing connections. */
  onFull: () => void = () => {};
  /**
   * The fixed heap bytes of open calls, streams and long polls, and all bytes of parked calls: those that may wait
   * indefinitely.
   */
  readonly calls: Shares;
  /** The heap bytes of decoded requests. */
  readonly requests: Shares;
  /** The heap bytes of results that have not been encoded yet. */
  readonly responses: Shares;

  constructor(maxBytes: number, heapBytes = Infinity) {
    this.maxBytes = maxBytes;
    this.calls = new Shares(Math.floor(heapBytes * CALLS_FRACTION));
    this.requests = new Shares(Math.floor(Math.min(heapBytes * REQUESTS_FRACTION, maxBytes / 2)));
    this.responses = new Shares(Math.floor(heapBytes * RESPONSES_FRACTION));
  }

  change(by: number): void {
    this.bytes += by;
    if (by > 0 && this.bytes > this.maxBytes) this.onFull();
  }

  /**
   * Whether a caller may add `bytes`. One that holds little always may, and the excess is then evicted from another.
   */
  hasRoom(holder: string, bytes: number): boolean {
    if (this.bytes + bytes <= this.maxBytes) return true;
    return this.requests.heldBy(holder) + bytes <= this.maxBytes * LIGHT_FRACTION;
  }

  /** Whether a caller may park a call that has reserved `bytes`. */
  canPark(holder: string, bytes: number): boolean {
    const { calls } = this;
    if (calls.heldBy(holder) + bytes > MAX_PARKED_FRACTION * calls.limit) return false;
    return bytes === 0 || calls.fits(holder, bytes);
  }
}

/** The heap that one call has reserved for its request or its response. */
export class Reservation {
  bytes = 0;
  readonly #shares: Shares;
  readonly #holder: string;
  #endWait: (() => void) | undefined;
  /** Gives back what `park` has moved. */
  #unpark: (() => void) | undefined;

  constructor(shares: Shares, holder: string) {
    this.#shares = shares;
    this.#holder = holder;
  }

  get isWaiting(): boolean {
    return this.#endWait !== undefined;
  }

  /** Whether a caller that holds less is waiting for this memory. */
  get isWanted(): boolean {
    return this.bytes > 0 && this.#shares.isCrowdingOut(this.#holder);
  }

  /** Whether another call of the same caller is waiting for this memory. */
  get isWantedByHolder(): boolean {
    return this.bytes > 0 && this.#shares.isWaiting(this.#holder);
  }

  /**
   * Moves the bytes to the memory for calls, until the next resize. Callers wait for requests and responses in FIFO
   * order, so a call that keeps them indefinitely would block all later ones. Check `Memory.canPark` first.
   */
  park({ calls }: Memory): void {
    const { bytes } = this;
    if (bytes === 0) return;
    calls.change(this.#holder, bytes);
    this.bytes = 0;
    this.#unpark = () => {
      this.#unpark = undefined;
      calls.change(this.#holder, -bytes);
    };
    this.#shares.change(this.#holder, -bytes);
  }

  /** Resizes the reservation. Returns false, and changes nothing, if there is no room. It can always shrink. */
  tryResize(bytes: number): boolean {
    const by = this.#chargeOf(bytes) - this.bytes;
    if (by > 0 && !this.#shares.fits(this.#holder, by)) return false;
    this.resize(bytes);
    return true;
  }

  /** Resizes the reservation, whether there is room or not. */
  resize(bytes: number): void {
    this.#unpark?.();
    const by = this.#chargeOf(bytes) - this.bytes;
    this.bytes += by;
    if (by !== 0) this.#shares.change(this.#holder, by);
  }

  /**
   * Waits for `bytes` after `tryResize` has failed. It holds nothing meanwhile, so that waiting calls cannot deadlock.
   */
  wait(bytes: number, onReserved: () => void): void {
    this.#unpark?.();
    const charge = this.#chargeOf(bytes);
    const held = this.bytes;
    this.bytes = 0;
    this.#endWait = this.#shares.wait(this.#holder, charge, () => {
      this.#endWait = undefined;
      this.bytes = charge;
      onReserved();
    });
    if (held > 0) this.#shares.change(this.#holder, -held);
  }

  /** Empties the reservation without giving its bytes back, which the caller must do. Returns them. */
  handOver(): number {
    const { bytes } = this;
    this.bytes = 0;
    return bytes;
  }

  /** Gives the memory back, or cancels the wait for it. */
  release(): void {
    this.#endWait?.();
    this.#endWait = undefined;
    this.resize(0);
  }

  /**
   * A size above three quarters of the limit is charged as three quarters. So even the largest call fits eventually,
   * but two such calls never run together.
   */
  #chargeOf(bytes: number): number {
    return bytes <= COVERED_BYTES ? 0 : Math.ceil(Math.min(bytes, 0.75 * this.#shares.limit));
  }
}

/**
 * One buffer's charge against the memory budget, with its age: an incomplete frame, or a queue that is not draining.
 */
export class Held {
  bytes = 0;
  #memory: Memory;
  #sinceMs = 0;

  constructor(memory: Memory) {
    this.#memory = memory;
  }

  /** Sets the buffer's size. If `sinceMs` is given, the content is new and its age counts from that time. */
  set(bytes: number, sinceMs?: number): void {
    if (sinceMs !== undefined) this.#sinceMs = sinceMs;
    const by = bytes - this.bytes;
    this.bytes = bytes;
    if (by !== 0) this.#memory.change(by);
  }

  /** Returns the buffer's eviction score: its size multiplied by its age in milliseconds. */
  costAt(nowMs: number): number {
    return this.bytes * (nowMs - this.#sinceMs);
  }
}
