// A fast path of key-order.ts. While a client's pending calls are all commands, or all queries, none of them has to
// wait. So they need no tickets, which record a call's keys, and are only listed here. They get their tickets when a
// call arrives that might have to wait for them. Only that bookkeeping is *deferred*: the calls are sent at once.

import { Queue } from "../../../runtime/index.js";
import type { Call } from "../call.js";
import { Ticket } from "./ticket.js";

/** The placeholder in `Call.ticket` of a deferred call. */
export const DEFERRED = new Ticket(0, undefined);
/** Maximum number of deferred calls. Issuing this many tickets at once takes a few milliseconds. */
const MAX_DEFERRED = 8192;

export class DeferredCalls {
  /**
   * The oldest deferred call. It has its own field so that a client that makes one call at a time never touches the
   * queue, which is costly in cache misses.
   */
  #first: Call | undefined;
  /** The other deferred calls, oldest first. Some may have ended. */
  #rest: Queue<Call> | undefined;

  /** Defers a call. Returns false if the list is full, or holds calls of the other kind. */
  tryAdd(call: Call): boolean {
    if (this.#first === undefined) {
      this.#first = call;
    } else {
      if (this.#first.isCommand !== call.isCommand || this.#rest?.length === MAX_DEFERRED) return false;
      this.#rest ??= new Queue();
      this.#rest.push(call);
    }
    call.ticket = DEFERRED;
    return true;
  }

  /** Drops the calls at the front that have ended. A call loses its placeholder when it ends. */
  dropEnded(): void {
    while (this.#first !== undefined && this.#first.ticket !== DEFERRED) this.#first = this.#rest?.shift();
  }

  /** Removes and returns the oldest call that is still pending, if there is one. */
  shift(): Call | undefined {
    this.dropEnded();
    const call = this.#first;
    if (call !== undefined) this.#first = this.#rest?.shift();
    return call;
  }
}
