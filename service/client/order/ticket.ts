import type { Holder, Link } from "./barriers.js";
import type { Call } from "../call.js";

/**
 * The ordering state (key-order.ts) of one call, or of one claim, which is an operation of several calls. It records
 * the barriers that the call or claim holds, like locks, and the barrier at which it waits. A `Link` ties the ticket to
 * one barrier, and the links of held barriers form a list.
 */
export class Ticket implements Holder {
  /** The position in the client's call order. */
  readonly position: number;
  /** The call, or undefined for a claim. */
  readonly call: Call | undefined;
  /** Only a claim has this. It is called when a later call has to wait for the claim. */
  readonly onBlocking: (() => void) | undefined;

  /** The barriers that a blocked command holds until it is sent, so that later commands cannot overtake it. */
  untilSent: Link | undefined;
  /** The barriers that the call or claim holds until it ends. */
  untilOver: Link | undefined;
  waiting: Link | undefined;

  /**
   * A call with many keys and prefixes checks them one by one for earlier calls, and waits at the first conflict. This
   * counts the ones that it has passed, so that it can resume there.
   */
  namesPassed = 0;

  constructor(position: number, call: Call | undefined, onBlocking?: () => void) {
    this.position = position;
    this.call = call;
    this.onBlocking = onBlocking;
  }
}
