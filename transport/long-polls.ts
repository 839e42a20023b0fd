// The client's queue of long polls to one server. A long poll is a request that the server answers only when something
// happens, as for a watch or a lock. end.ts sends each call that is marked as one through this queue.

import { Queue, TimeSlicer, turnsOf, type Clock } from "../runtime/index.js";
import type { LongPoll } from "../labrpc/internal.js";
import { SentRequest, type Connection } from "./connection.js";
import type { TransportLimits } from "./limits/limits.js";

/**
 * Long polls may use this fraction of the main connection's `maxInFlight`, so most clients never need a second
 * connection.
 */
const MAIN_FRACTION = 1 / 4;
/** A long poll above this size never uses the main connection, whose send budget it would occupy for seconds. */
const MAX_BYTES_ON_MAIN = 1024;
/** The most queued long polls that are sent or dropped in one tick of the event loop. */
const SLICE = 256;

interface Queued {
  readonly route: Uint8Array;
  readonly payload: Uint8Array;
  readonly resolve: (reply: unknown) => void;
  readonly reject: (error: Error) => void;
  readonly poll: LongPoll;
}

/**
 * Limits a client's long polls at one server to `maxLongPolls`, and keeps them from using up the limits of other
 * requests. A cancelled poll counts until its reply arrives, because the server still holds it. Further polls wait here
 * in order, and are never sent if they are cancelled meanwhile. Beyond a small share, polls use a dedicated connection,
 * because a connection counts them as ordinary requests, so they would use up the main connection's
 * `maxInFlight`.
 */
export class LongPolls {
  readonly #slicer: TimeSlicer;
  readonly #limits: TransportLimits;
  readonly #main: Connection;
  readonly #dedicated: Connection;
  readonly #queue = new Queue<Queued>();
  #mainInFlight = 0;
  #dedicatedInFlight = 0;

  constructor(clock: Clock, limits: TransportLimits, main: Connection, dedicated: Connection) {
    this.#slicer = new TimeSlicer(SLICE, turnsOf(clock));
    this.#limits = limits;
    this.#main = main;
    this.#dedicated = dedicated;
  }

  /** The long polls in flight on the main connection. */
  get onMain(): number {
    return this.#mainInFlight;
  }

  send(call: Queued): void {
    if (this.#queue.length === 0 && this.#hasCapacity) return this.#transmit(call);
    call.poll.setQueued(true);
    this.#queue.push(call);
  }

  /** Resolves the queued long polls with null. The caller must close the connections first. */
  close(): void {
    this.#slicer.clear();
    while (this.#queue.length > 0) this.#queue.shift()?.resolve(null);
  }

  get #hasCapacity(): boolean {
    return this.#mainInFlight + this.#dedicatedInFlight < this.#limits.maxLongPolls;
  }

  #transmit({ route, payload, resolve, reject }: Queued): void {
    if (this.#mainInFlight + 1 <= this.#limits.maxInFlight * MAIN_FRACTION && payload.length <= MAX_BYTES_ON_MAIN) {
      this.#mainInFlight++;
      this.#main.send(new SentRequest(route, payload, resolve, reject, this.#onMainSettled));
    } else {
      this.#dedicatedInFlight++;
      this.#dedicated.send(new SentRequest(route, payload, resolve, reject, this.#onDedicatedSettled));
    }
  }

  readonly #onMainSettled = (): void => {
    this.#mainInFlight--;
    this.#schedule();
  };

  readonly #onDedicatedSettled = (): void => {
    this.#dedicatedInFlight--;
    this.#schedule();
  };

  #schedule(): void {
    if (this.#queue.length > 0 && this.#hasCapacity) this.#slicer.defer(this.#drain);
  }

  readonly #drain = (): void => {
    // After `SLICE` polls, `admit` returns false and schedules this function again for a later tick.
    while (this.#queue.length > 0 && this.#hasCapacity && this.#slicer.admit(this.#drain)) {
      const call = this.#queue.shift() as Queued;
      call.poll.setQueued(false);
      if (call.poll.isCancelled) {
        call.resolve(null);
      } else {
        this.#transmit(call);
      }
    }
  };
}
