// The hooks by which a client answers a query itself, instead of sending it.
//
// A query that follows a pending command on its key is *held* until that command has ended (order/key-order.ts), and
// the next command on the key must in turn wait for the query. A *forwarder* spares that next command the wait. It lets
// the command go, and derives the query's result from the results of the earlier commands. The name comes from a CPU's
// store-to-load forwarding. kvraft/client/forwarding/ has the key/value store's forwarder.

import type { Call, Span } from "./call.js";

/** The part of a client that answers held queries from the results of the commands before them. */
export interface QueryForwarder {
  /** The client calls this for each call that enters its order. The forwarder may set the call's `onEnd`. */
  add(call: Call): void;
  /** Whether the forwarder has yet to answer a query of this key. */
  isAnswering(key: string | undefined): boolean;
  /**
   * A forwarder may hold back the results of calls, to deliver them in order. If it holds some now, this returns a
   * promise that resolves once they are delivered. With `key`, only the calls of that key count.
   */
  delivered(key?: string): Promise<void> | undefined;
}

/** The operations that a client offers to its `QueryForwarder`. */
export interface OrderControl {
  /** Returns the pending commands that name a key, oldest first. */
  commandsOn(key: string): Call[];
  /** Whether a pending command touches any of these keys. Two increments of the same key do not count. */
  hasCommandOn(span: Span): boolean;
  /** Whether a query waits for a command on a prefix of its key. */
  followsPrefixWrite(query: Call): boolean;
  /**
   * Whether an earlier operation of several calls, such as a transaction, has claimed one of this call's keys. A
   * command at this call's position has to wait for that operation.
   */
  followsClaim(call: Call): boolean;
  /** Sends a query at once. `onEnd` gets its result or its error. */
  query(what: unknown, onEnd: (outcome: unknown) => void): Call;
  /**
   * Submits the command `what` in place of a held query: it is ordered as a call on the same key, made at the same
   * moment. A forwarder uses this to read the key through the log, between two of the client's writes.
   */
  submitAt(query: Call, what: unknown, bytes: number, onEnd: (outcome: unknown) => void): Call;
  /** Lets later commands pass a held query. That query is never sent, so the forwarder must end it. */
  detach(query: Call): void;
}
