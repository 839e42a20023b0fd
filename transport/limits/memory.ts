// Limits the memory that callers can take from a node, on kvraft's own port and the etcd port together. A holder is the
// user or host to which memory is charged. A parked call is one that only waits for an event, such as a long poll.
//
// There are two kinds of memory:
// - Buffers lie outside the heap and grow as bytes arrive, so they are counted afterwards (`BufferCharge`). If the
//   total exceeds the limit, the server closes a connection of the user that holds the most.
// - The objects of a call lie in the heap and cannot be evicted, so they are reserved before they are made
//   (`Reservation`). Each open call pays a fixed charge to the pool `calls`. A large request or response also reserves
//   its size in the pool `requests` or `responses`, and waits if that pool is full.
//
// Each pool is a `Shares` (runtime/scheduling/shares.ts): a weighted semaphore with some extra room beyond its limit
// for holders that hold little, so that one user cannot lock the others out.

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
 * A request or response up to this size reserves nothing, because the fixed charge of its call covers it. So a small
 * message, such as the renewal of a lease, never waits for memory.
 */
export const COVERED_BYTES = 1024;

/**
 * Returns the name under which a caller's use of the shared limits is counted. `address` may have a port.
 * - A named user counts under its name.
 * - A caller that has not logged in yet (`user` is undefined) counts as "stranger HOST".
 * - A caller that has logged in without a name (`user` is "") counts as "client HOST". That happens in a cluster
 *   without users, and with the nodes' secret.
 */
export function holderOf(user: string | undefined, address = ""): string {
  if (user !== undefined && user !== "") return user;

  // A user's name has no space, so these names cannot collide with one.
  return `${user === undefined ? "stranger" : "client"} ${hostOf(address)}`;
}

/** Matches "[IPv6]:port" or "host:port", which may be followed by more text, such as " via node 2". */
const HOST_AND_PORT = /^(?:\[(?<ipv6>.*)\]|(?<host>[^:]*)):\d+(?: |$)/;

function hostOf(address: string): string {
  const parts = HOST_AND_PORT.exec(address)?.groups;
  if (parts === undefined) return address;
  return parts["ipv6"] ?? (parts["host"] as string);
}

/** The memory budget that all connections of a node share. */
export class Memory {
  /** The bytes of all buffers, and of the requests in progress. */
  bytes = 0;
  readonly maxBytes: number;
  /** Called when `bytes` grows beyond `maxBytes`. It may free memory by closing connections. */
  onFull: () => void = () => {};
  /**
   * The heap that may stay in use indefinitely: the fixed charge of each open call, stream and long poll, and the
   * reservations that parked calls have moved here.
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
   * Whether a caller may add `bytes` to the buffers. If they are full, a light caller still may, and the server then
   * evicts another caller.
   */
  hasRoom(holder: string, bytes: number): boolean {
    if (this.bytes + bytes <= this.maxBytes) return true;
    // Buffers are not counted per holder. So the holder's decoded requests, which are, show whether it is light.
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
  /** Cancels the wait for memory. It is undefined unless the reservation is waiting. */
  #cancelWait: (() => void) | undefined;
  /** Gives back what `park` has moved. */
  #unpark: (() => void) | undefined;

  constructor(shares: Shares, holder: string) {
    this.#shares = shares;
    this.#holder = holder;
  }

  get isWaiting(): boolean {
    return this.#cancelWait !== undefined;
  }

  /**
   * Whether this reservation is in the way of another holder, who holds less and is waiting for room in the same pool.
   */
  get blocksOtherHolder(): boolean {
    return this.bytes > 0 && this.#shares.isCrowdingOut(this.#holder);
  }

  /**
   * Whether this reservation is in the way of its own holder, who has another call waiting for room in the same pool.
   */
  get blocksOwnHolder(): boolean {
    return this.bytes > 0 && this.#shares.isWaiting(this.#holder);
  }

  /**
   * Moves the reserved bytes to the pool `calls`, until the next resize. A holder's calls wait in FIFO order for room
   * in `requests` and `responses`, so a parked call that kept its bytes there could block all later ones indefinitely.
   * Check `Memory.canPark` first.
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
    this.#cancelWait = this.#shares.wait(this.#holder, charge, () => {
      this.#cancelWait = undefined;
      this.bytes = charge;
      onReserved();
    });
    // Free the old bytes only after joining the queue, because freeing them is what lets the pool serve its waiters.
    if (held > 0) this.#shares.change(this.#holder, -held);
  }

  /**
   * Empties the reservation and returns its size, but leaves the bytes taken from the pool. The code that calls this
   * accounts for them from now on, and must give them back. The etcd port does so for a request that joins a stream's
   * backlog.
   */
  handOver(): number {
    const { bytes } = this;
    this.bytes = 0;
    return bytes;
  }

  /** Gives the memory back, or cancels the wait for it. */
  release(): void {
    this.#cancelWait?.();
    this.#cancelWait = undefined;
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
 * The bytes that one buffer holds, such as an incomplete frame or a queue that is not draining. It keeps them charged
 * to the memory budget, and tracks their age, so that the server can evict the client that has held the most for
 * longest.
 */
export class BufferCharge {
  bytes = 0;
  #memory: Memory;
  #sinceMs = 0;

  constructor(memory: Memory) {
    this.#memory = memory;
  }

  /** Records that the buffer's content is new. Call it before `set`, which may make the server evict a client. */
  restartAge(nowMs: number): void {
    this.#sinceMs = nowMs;
  }

  /** Sets the buffer's size. */
  set(bytes: number): void {
    const by = bytes - this.bytes;
    this.bytes = bytes;
    if (by !== 0) this.#memory.change(by);
  }

  /** Returns the buffer's eviction score: its size multiplied by its age in milliseconds. */
  costAt(nowMs: number): number {
    return this.bytes * (nowMs - this.#sinceMs);
  }
}
