// The hooks by which a client answers a query itself, instead of sending it.
//
// A query that follows a pending command on its key is *held* until that command has ended (key-order.ts), and the next
// command on the key must wait for the query. A forwarder ends that wait: it lets the later command go, and derives the
// query's result from the results of the earlier commands. kvraft/client/forwarding/ has the key/value store's
// forwarder.

import type { Call, Span } from "./call.js";

/** The part of a client that answers held queries from the results of the commands before them. */
export interface QueryForwarder {
  /** The client calls this for each call that enters its order. The forwarder may set the call's `onEnd`. */
  add(call: Call): void;
  /** Whether the forwarder has yet to answer a query of this key. */
  isAnswering(key: string | undefined): boolean;
  /**
   * If calls have ended but their callers may not have the results yet, returns a promise that resolves once they have.
   * With `key`, only the calls of that key count.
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
   * Whether a command has to wait for an operation of several calls, such as a transaction. For a query, whether a
   * command with the query's key and position would have to.
   */
  followsClaim(call: Call): boolean;
  /** Sends a query at once. `onEnd` gets its result or its error. */
  query(what: unknown, onEnd: (outcome: unknown) => void): Call;
  /** Submits a command that takes the key of a held query, and its position in the client's call order. */
  submitAt(query: Call, what: unknown, bytes: number, onEnd: (outcome: unknown) => void): Call;
  /** Lets later commands pass a held query. That query is never sent, so the forwarder must end it. */
  detach(query: Call): void;
}
