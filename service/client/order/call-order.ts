// Gives each call of a client its position, and hands the call to its batcher (../batcher.ts) once no earlier call
// holds it back. Most calls pass at once. Two things can hold one back:
//
// 1. A pending query with the option `goesFirst` (order-barrier.ts). The client checks this `barrier` first.
// 2. An earlier call on the same key (key-order.ts), which `enter` checks.

import type { BatcherPool } from "../batcher-pool.js";
import type { InternalCallOptions } from "../call-options.js";
import type { Call, Claim } from "../call.js";
import { KeyOrder } from "./key-order.js";
import { OrderBarrier } from "./order-barrier.js";

export class CallOrder {
  readonly keys = new KeyOrder();
  readonly barrier = new OrderBarrier();
  readonly #pool: BatcherPool;
  #lastPosition = 0;

  constructor(pool: BatcherPool) {
    this.#pool = pool;
  }

  /** All calls of a claim share its position. */
  positionFor({ claim }: InternalCallOptions): number {
    return claim?.position ?? ++this.#lastPosition;
  }

  claim(onBlocking: () => void): Claim {
    return this.keys.claim(++this.#lastPosition, onBlocking, this.#sendAll);
  }

  /** Sends a call now, or else when the last call that blocks it leaves. */
  enter(call: Call): void {
    const maySend = this.keys.enter(call);
    if (maySend) this.#send(call);
  }

  /** Removes a call that has ended or needs no ordering any more, and sends the calls that it has blocked. */
  leave(call: Call): void {
    this.#sendAll(this.keys.leave(call));
  }

  /** The router takes the batcher's place if the service has turned out to be sharded since the call was made. */
  #send(call: Call): void {
    (this.#pool.router ?? call.carrier).add(call);
  }

  readonly #sendAll = (calls: readonly Call[]): void => {
    for (const call of calls) this.#send(call);
  };
}
