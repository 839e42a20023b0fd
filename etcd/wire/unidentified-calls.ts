// Holds etcd calls back while the node cannot authenticate them, because it does not know yet whether its replica of
// the users is current (../confirmation.ts), as after a restart.
//
// Such a call has no user yet, so it counts against its address, like a login. Its request stays unread. Once its
// caller is known, it is admitted like any other call. A new stream that requires a leader waits here for an election
// too.

import { Shares } from "../../runtime/index.js";
import { cancelledError, deadlineError, etcdError, EtcdError, Status } from "../errors.js";
import type { PendingRights, Rights } from "../rpc.js";
import type { PortContext } from "./exchange.js";
import { callBytesOf, WINDOW_BYTES } from "./limits.js";
import type { Link } from "./links.js";

/** The waiting calls may take this fraction of the node's buffers. */
const BUFFER_FRACTION = 1 / 4;

export class UnidentifiedCalls {
  readonly #context: PortContext;
  /** The bytes of the waiting calls, by address. */
  readonly #shares: Shares;
  readonly #waiting = new Set<AbortController>();

  constructor(context: PortContext) {
    this.#context = context;
    this.#shares = new Shares(Math.floor(context.budget.memory.maxBytes * BUFFER_FRACTION));
  }

  /**
   * Resolves to the caller's rights. @throws EtcdError if there is no room, the caller is refused, or the call ends
   * first.
   */
  async wait(link: Link, holder: string, timeoutMs: number, pending: PendingRights): Promise<Rights> {
    const { budget, clock } = this.#context;
    const heapBytes = callBytesOf(link.headers);
    // While the request stays unread, the client can still send one flow control window of it.
    const bytes = heapBytes + Math.min(WINDOW_BYTES, Number(link.headers["content-length"]) || Infinity);
    const hasRoom = this.#shares.fits(holder, bytes) && budget.memory.calls.fits(holder, heapBytes);
    if (!hasRoom || !budget.makeRoom(holder, bytes)) {
      const what = "too many calls are waiting for this node to catch up with the cluster's users or find a leader";
      throw new EtcdError(Status.unavailable, `kvraft: ${what}; try another node`);
    }
    const charge = (sign: number): void => {
      this.#shares.change(holder, sign * bytes);
      budget.memory.calls.change(holder, sign * heapBytes);
      budget.memory.change(sign * bytes);
    };
    const controller = new AbortController();
    const { signal } = controller;
    const expire = (): void => controller.abort(deadlineError());
    const timer = timeoutMs < this.#context.limits.stallMs ? clock.setTimeout(expire, timeoutMs) : undefined;
    link.onClose(() => controller.abort(cancelledError()));
    this.#waiting.add(controller);
    charge(1);
    try {
      const rights = await pending(signal);
      signal.throwIfAborted();
      return rights;
    } catch (error) {
      throw signal.aborted ? signal.reason : error;
    } finally {
      charge(-1);
      this.#waiting.delete(controller);
      if (timer !== undefined) clock.clearTimeout(timer);
    }
  }

  /** Ends the waiting calls because the port closes. */
  close(): void {
    for (const controller of this.#waiting) controller.abort(etcdError("stopped"));
  }
}
