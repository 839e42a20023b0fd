// The parsed form of a client's request (`Write` or `Read`), and the middleware chain that it passes on the server.
// handlers.ts builds the chains.

import type { Caller } from "../../labrpc/internal.js";
import {
  parseSessionArgs,
  parseList,
  parseOldestSeq,
  REQUEST_CHECKS,
  RequestArgsAt,
  type Check,
  type RequestArgs,
  type Slot,
} from "../entries.js";
import type { Reply } from "../messages.js";

// ---- requests -------------------------------------------------------------------------------------------------------

/** A request with commands. A command that the client has cancelled is null. */
export interface Write<C> {
  readonly kind: "write";
  readonly calls: readonly Slot<C>[];
  readonly caller: Caller | undefined;
  readonly session: number;
  readonly token: string;
  readonly firstSeq: number;
  /** Set if the request is pipelined: the sequence number of the oldest command whose reply the client awaits. */
  readonly oldestSeq?: number | undefined;
}

/** A validated request with queries. */
export interface Read<Q> {
  readonly kind: "read";
  readonly calls: readonly Q[];
  readonly caller: Caller | undefined;
  /** Whether the request has a single query, which may wait a long time for its result, as a watch does. */
  readonly isLongPoll: boolean;
}

/** Checks the form of a request. Its commands are checked one by one afterwards, so that a bad one fails alone. */
export function parseWrite<C>(args: unknown, caller: Caller | undefined): Write<C> {
  // `REQUEST_CHECKS` has the checks of the four usual fields. A pipelined request has `oldestSeq` as a fifth.
  const isPipelined = Array.isArray(args) && args.length === REQUEST_CHECKS.length + 1;
  const fields = parseSessionArgs(isPipelined ? args.slice(0, -1) : args, REQUEST_CHECKS);
  const [session, token, firstSeq, slots] = fields as RequestArgs<unknown>;
  const oldestSeq = isPipelined ? parseOldestSeq(args[RequestArgsAt.oldestSeq], firstSeq) : undefined;

  // Check only the length of the list here, and accept each element.
  const calls = parseList(slots, () => true) as Slot<C>[];
  return { kind: "write", calls, caller, session, token, firstSeq, oldestSeq };
}

export function parseRead<Q>(args: unknown, caller: Caller | undefined, isQuery: Check): Read<Q> {
  const [queries, longPollFlag, undefinedAt] = Array.isArray(args) ? (args as unknown[]) : [];
  // A list cannot hold undefined on the wire. So a client sends such queries as null, and lists their positions.
  const original = Array.isArray(undefinedAt) ? withUndefined(queries, undefinedAt) : queries;
  const calls = parseList(original, isQuery) as Q[];

  return { kind: "read", calls, caller, isLongPoll: longPollFlag === true };
}

function withUndefined(queries: unknown, positions: readonly unknown[]): unknown {
  if (!Array.isArray(queries)) return queries;
  const absent = new Set(positions);
  return queries.map((query: unknown, position) => (absent.has(position) ? undefined : query));
}

// ---- middleware -----------------------------------------------------------------------------------------------------

type Next<T> = (request: T) => Reply | Promise<Reply>;
/**
 * Middleware: a step replies itself, or passes the request to `proceed`, at once or later. handlers.ts lists the steps.
 */
export type Step<T> = (request: T, proceed: Next<T>) => Reply | Promise<Reply>;
/** A step for both writes and reads. */
export type SharedStep<C, Q> = <T extends Write<C> | Read<Q>>(request: T, proceed: Next<T>) => Reply | Promise<Reply>;

/**
 * The optional steps that a node, the process that hosts this service, adds to the chains (server/node/group/group.ts).
 */
export interface NodeSteps<C, Q> {
  /** Writes an audit line when an operator revokes another user's lease. */
  readonly auditLeases?: Step<Write<C>> | undefined;
  /** Writes audit lines for changes of the shard map, and for moves of shards. */
  readonly auditShards?: SharedStep<C, Q> | undefined;
  /** Records the request's latency and its number of operations. */
  readonly measure?: SharedStep<C, Q> | undefined;
  /** Admits a write only if there is disk space for it. */
  readonly checkSpace?: Step<Write<C>> | undefined;
}

/** Returns a function that passes a request through those of the steps that exist, and then to `last`. */
export function chain<T>(steps: readonly (Step<T> | undefined)[], last: Next<T>): Next<T> {
  // Build the chain from its end, because each step needs the function that follows it.
  let first = last;
  for (const step of steps.toReversed()) {
    if (!step) continue;
    const proceed = first;
    first = (request) => step(request, proceed);
  }
  return first;
}
