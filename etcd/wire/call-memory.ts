// Tracks one etcd call's reservations of the node's memory (transport/limits/memory.ts). All are released when the call
// ends.

import { COVERED_BYTES, Reservation, type Memory } from "../../transport/index.js";
import type { CallMemory } from "../rpc.js";

/** Responses that turn out larger than their estimates may together reach this multiple of the limit. */
const MAX_OVERDRAFT = 2;

export class ReservedMemory implements CallMemory {
  readonly #memory: Memory;
  /** The name under which the call counts against the shared limits: its user, or else its address. */
  readonly #holder: string;
  readonly #callBytes: number;
  /** The latest decoded request. */
  readonly #request: Reservation;
  readonly #response: Reservation;
  /** The earlier requests of a stream that its service still holds. */
  #backlogBytes = 0;
  /** Rejects the promise of `reserveResponse`. */
  #reject: ((error: Error) => void) | undefined;
  /** The reason why the call is over, after which it gets no more memory. */
  #reason: Error | undefined;

  /** Reserves `callBytes`, the fixed memory of a call apart from its messages, for which the caller has made room. */
  constructor(memory: Memory, holder: string, callBytes: number) {
    this.#memory = memory;
    this.#holder = holder;
    this.#callBytes = callBytes;
    this.#request = new Reservation(memory.requests, holder);
    this.#response = new Reservation(memory.responses, holder);
    memory.calls.change(holder, callBytes);
    memory.change(callBytes);
  }

  /** Whether a caller that holds less memory is waiting for memory of a kind that this call has. */
  get isWanted(): boolean {
    if (this.#backlogBytes > 0 && this.#memory.requests.isCrowdingOut(this.#holder)) return true;
    return this.#request.blocksOtherHolder || this.#response.blocksOtherHolder;
  }

  /**
   * Parks the reservations of a long-lived call, such as a stream, if another call of its user is waiting for them.
   * Parked bytes count as memory for calls, and no longer block the queue for requests or responses. Returns false if
   * there is no room to do so.
   */
  tryMakeWay(): boolean {
    return this.#tryPark(this.#request) && this.#tryPark(this.#response);
  }

  #tryPark(reservation: Reservation): boolean {
    if (!reservation.blocksOwnHolder) return true;
    if (!this.#memory.canPark(this.#holder, reservation.bytes)) return false;
    reservation.park(this.#memory);
    return true;
  }

  /** Reserves the heap of a request before it is decoded. Returns false if there is no room. */
  tryReserveRequest(bytes: number): boolean {
    return this.#request.tryResize(bytes);
  }

  /** Waits for the room that `tryReserveRequest` did not find. */
  awaitRequest(bytes: number, onReserved: () => void): void {
    this.#request.wait(bytes, onReserved);
  }

  reserveResponse(bytes: number): Promise<void> | undefined {
    if (this.#reason !== undefined && bytes > COVERED_BYTES) return Promise.reject(this.#reason);
    if (this.#response.tryResize(bytes)) return undefined;
    return new Promise((resolve, reject) => {
      this.#reject = reject;
      this.#response.wait(bytes, resolve);
    });
  }

  correctResponse(bytes: number): boolean {
    const { total, limit } = this.#memory.responses;
    if (this.#response.tryResize(bytes)) return true;
    if (total >= MAX_OVERDRAFT * limit) return false;
    this.#response.resize(bytes);
    return true;
  }

  changeBacklog(by: number): boolean {
    if (this.#reason !== undefined) return false;
    this.#backlogBytes += by;
    // The service counts the latest request from now on, so its reservation would count it twice.
    const reserved = by > 0 ? this.#request.handOver() : 0;
    this.#memory.requests.change(this.#holder, by - reserved);
    return this.#memory.requests.fits(this.#holder, 1);
  }

  /** Ends the waits of a call that is over. What its handler or its response uses stays reserved. */
  abort(reason: Error): void {
    this.#reason = reason;
    if (this.#request.isWaiting) this.#request.release();
    if (this.#response.isWaiting) this.#response.release();
    this.#reject?.(reason);
  }

  release(): void {
    this.#request.release();
    this.#response.release();
    if (this.#backlogBytes > 0) this.#memory.requests.change(this.#holder, -this.#backlogBytes);
    this.#memory.calls.change(this.#holder, -this.#callBytes);
    this.#memory.change(-this.#callBytes);
  }
}
