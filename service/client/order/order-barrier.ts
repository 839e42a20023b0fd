import { Queue } from "../../../runtime/index.js";
import type { Call } from "../call.js";

const NONE: readonly Call[] = [];

/**
 * Implements the option `goesFirst`, which marks a query that must not see the client's later commands. Such a query is
 * a *blocker*: later calls are held back until it has ended. A blocker itself is never held back.
 */
export class OrderBarrier {
  /** The blockers and the held calls, oldest first. The first element is always a pending blocker. */
  readonly #calls = new Queue<Call>();

  get isOpen(): boolean {
    return this.#calls.length === 0;
  }

  /** Returns whether a new call may go on. If it must wait for a blocker, `takeUnblocked` returns it later. */
  enter(call: Call): boolean {
    if (call.options.goesFirst === true) this.#calls.push(call);
    if (this.#calls.length === 0) return true;

    // A query without a key needs no ordering. A lease's keep-alive is such a query, and must never wait.
    const isKeylessQuery = !call.isCommand && call.key === undefined && call.span === undefined;
    if (isKeylessQuery) return true;

    call.isHeld = true;
    this.#calls.push(call);
    return false;
  }

  /** Removes and returns the held calls that may be sent now. Call it whenever a call ends. */
  takeUnblocked(): readonly Call[] {
    if (this.#calls.length === 0) return NONE;
    const released: Call[] = [];
    while (this.#calls.length > 0) {
      const next = this.#calls.at(0) as Call;
      if (isBlocking(next)) break;
      this.#calls.shift();

      const isFormerBlocker = !next.isHeld;
      if (isFormerBlocker || next.isOver) continue;
      next.isHeld = false;
      released.push(next);
    }
    return released;
  }
}

/**
 * Whether a call in the barrier's queue is a blocker that is still pending. The other calls in that queue are held.
 *
 * In a sharded service, a router (`CallRouter`) sends the calls, and keeps a blocker ahead of later commands itself. So
 * a blocker stops counting once the router has become its `carrier`.
 */
function isBlocking(call: Call): boolean {
  return !call.isOver && !call.isHeld && call.carrier.isRouted !== true;
}
