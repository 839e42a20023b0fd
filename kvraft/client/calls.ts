// The helpers with which the parts of the clerk turn a call into requests of the service client.

import type { CallOptions, Clock } from "../../runtime/index.js";
import type { Client, ServiceCallOptions, Span } from "../../service/internal.js";
import { OpAt, type Query, type QueryResult, type Value, type WriteOp, type WriteResult } from "../commands.js";
import { NotTextError } from "../errors.js";
import { isContentionKey } from "./contention.js";

export type StoreClient = Client<WriteOp, WriteResult, Query, QueryResult>;

/** Builds the options of a call field by field, because V8 takes microseconds for a spread that is followed by more fields. */
export function callOf(
  name: string,
  callOptions: CallOptions | undefined,
  key?: string,
  span?: Span,
  route?: string | number,
): ServiceCallOptions {
  // The locks on which contending transactions queue bypass the clerk's per-key call order. A transaction waits for its lock, so
  // the lock must not wait behind a later deleteRange, which waits for the transaction.
  const ordered = key !== undefined && isContentionKey(key) ? undefined : key;
  return {
    name,
    key: ordered,
    span,
    route,
    signal: callOptions?.signal,
    timeoutMs: callOptions?.timeoutMs,
  } as ServiceCallOptions;
}

/** Returns the limits for a further request of a call that began at `beganAt`. */
export function remainingOf(clock: Clock, beganAt: number, { signal, timeoutMs }: CallOptions): CallOptions {
  const left = timeoutMs === undefined ? undefined : Math.max(0, Math.ceil(timeoutMs - (clock.now() - beganAt)));
  return { signal, timeoutMs: left } as CallOptions;
}

/** Returns the key of a transaction that has only one operation. The store does not report which operation it refused. */
export function onlyKeyOf(
  ops: readonly (readonly [what: unknown, key: string, ...rest: unknown[]])[],
): string | undefined {
  return ops.length === 1 ? ops[0]?.[OpAt.key] : undefined;
}

export function textOf(name: string, key: string, value: Value): string {
  if (typeof value === "string") return value;
  throw new NotTextError(name, key);
}
