// The hooks through which a particular service, such as the key/value store, takes part in handling requests on the
// leader. handlers.ts calls them for commands, and queries.ts for queries. The store's host is
// kvraft/server/store-host.ts.

import { decode, encode } from "../../runtime/index.js";
import type { Caller } from "../../labrpc/internal.js";
import type { Slot } from "../entries.js";
import type { Denial } from "../messages.js";
import type { StateMachine } from "../state-machine.js";

/**
 * A release callback. `Host.throttle` may hand one to a write that it lets through, and the server calls it once that
 * write has its reply.
 */
export type Permit = () => void;

/** A waiting query may resolve to this in place of a result. The client then sends the query again. */
export const ASK_AGAIN = Symbol("ask again");

/** The part of a service that runs on the leader and is not replicated. */
export interface Host<C, Q, A> {
  /**
   * Returns a denial for each command or query that this service does not serve, whatever the caller's rights. Returns
   * null if there is none.
   */
  denyUnserved?(calls: readonly (Slot<C> | Q)[]): readonly Denial[] | null;
  /**
   * Backpressure. It is called once for each write. If it returns a promise, the write waits for it and then goes on.
   */
  throttle?(commands: readonly Slot<C>[]): Promise<Permit | null> | null;
  /**
   * A precondition of a write, checked after `throttle`. If it returns a promise, the write waits, and `admit` is then
   * called again, until it returns null. The promise may reject as `Rsm.read` does.
   */
  admit?(commands: readonly Slot<C>[]): Promise<unknown> | null;
  /** Rewrites a caller's authorized commands before they go into the log. */
  annotate?(commands: readonly Slot<C>[], caller: Caller | undefined): readonly Slot<C>[];
  /**
   * Returns whether a command's result is only a few numbers, in any state. If so, the leader can propose the client's
   * next pipelined request before this command is applied (sequencer.ts).
   */
  hasSmallResult?(command: C): boolean;
  /** Runs after the read barrier. If it returns a promise, the queries are retried after that. */
  prepare?(queries: readonly Q[]): Promise<unknown> | null;
  /** Answers a query. If a query of a batch gets a promise, its client sends it again as a long poll. */
  answer(query: Q, caller: Caller | undefined): A | Promise<A>;
  /** Returns whether a query reads only the past, which no later command changes. It may skip the read barrier. */
  isHistorical(query: Q): boolean;
  /** Returns whether a query overtakes others when the leader has a backlog, as a keep-alive must. */
  isUrgent?(query: Q): boolean;
  /**
   * Answers an urgent query ahead of the backlog, or returns undefined if it cannot. The state may lack committed
   * entries, and a large entry may be only half applied.
   */
  answerEarly?(query: Q): A | undefined;
}

/** Returns the default host, which only queries the state machine. */
export function machineHost<C, R, Q, A>(machine: StateMachine<C, R, Q, A>): Host<C, Q, A> {
  return {
    // The machine gets a copy, because the bytes of a request are pooled, or belong to a client in this process.
    answer: (query) => machine.query(typeof query === "object" ? (decode(encode(query)) as Q) : query),
    isHistorical: (query) => machine.isHistorical?.(query) === true,
  };
}
