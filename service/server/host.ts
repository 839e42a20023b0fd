// The hooks through which a particular service, such as the key/value store, takes part in handling requests on the
// leader. handlers.ts calls them for commands, and queries.ts for queries.

import type { Caller } from "../../labrpc/internal.js";
import type { Slot } from "../entries.js";
import type { Denial } from "../messages.js";

/**
 * A function that `Host.throttle` may give to a request that it lets through. The request calls it once it has its
 * reply.
 */
export type Permit = () => void;

/** A waiting query may resolve to this in place of a result. The client then sends the query again. */
export const ASK_AGAIN = Symbol("ask again");

/**
 * The part of a service that runs on the leader and is not replicated. The default host only queries the state machine.
 */
export interface Host<C, Q, A> {
  /** Returns the commands or queries of a request that the service takes from no caller, or null if there are none. */
  screen?(calls: readonly (Slot<C> | Q)[]): readonly Denial[] | null;
  /** Backpressure: if it returns a promise, the request goes on only after that. */
  throttle?(commands: readonly Slot<C>[]): Promise<Permit | null> | null;
  /** If it returns a promise, the commands are retried after that. The promise may reject as `Rsm.read` does. */
  admit?(commands: readonly Slot<C>[]): Promise<unknown> | null;
  /** Rewrites a caller's authorized commands before they go into the log. */
  annotate?(commands: readonly Slot<C>[], caller: Caller | undefined): readonly Slot<C>[];
  /** Returns whether a command's result is only a few numbers, in any state. See sequencer.ts. */
  hasSmallResult?(command: C): boolean;
  /** Runs after the read barrier. If it returns a promise, the queries are retried after that. */
  prepare?(queries: readonly Q[]): Promise<unknown> | null;
  /**
   * Answers a query. `mayHold` says whether a query that is not a long poll may wait for its result. It is false for an
   * older client, whose later writes would overtake the query. Default: true.
   */
  answer(query: Q, caller: Caller | undefined, mayHold?: boolean): A | Promise<A>;
  /**
   * Returns whether a long poll's result only cancels its watches, because this replica has diverged. Such a result
   * shows no data, so it need not wait for a readable state.
   */
  isRecall?(result: A): boolean;
  /** See `StateMachine.isHistorical`. */
  isHistorical(query: Q): boolean;
  /** Returns whether a query overtakes others when the leader has a backlog, as a keep-alive must. */
  isUrgent?(query: Q): boolean;
  /** Answers an urgent query from a state that may be behind the log and half changed, or returns undefined. */
  answerEarly?(query: Q): A | undefined;
}
