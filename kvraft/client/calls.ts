// The helpers with which the parts of the Clerk send a request, build its options, and turn its result into a value or
// an error. `submit` and `query` pass the request on to service/client/client.ts.

import { type CallOptions, type Clock } from "../../runtime/index.js";
import type { Client, InternalCallOptions, Reads, Span } from "../../service/internal.js";
import { isRefusal, LOCKS, OpAt, QueryKind } from "../commands.js";
import type { Query, QueryResult, QueryResultOf, Refusal, ResultOf, Value, WriteOp, WriteResult } from "../commands.js";
import { entryOfResult, type Entry } from "../entry.js";
import { errorOfRefusal, NotTextError } from "../errors.js";
import { checkKey } from "./arguments.js";
import type { KvCallOptions } from "./call-options.js";
import { keyedStepsOf } from "./keyed-steps.js";
import { refuseQueueWrite } from "./locks/reserved-keys.js";
import { SelfConflicts } from "./transactions/self-conflicts.js";

export type StoreClient = Client<WriteOp, WriteResult, Query, QueryResult>;

// A reply does not say which kind of request it answers. These two functions give it the type that commands.ts
// declares.

/** Every write of a key passes through here, so the rules for all writes apply here. */
export function submit<const Op extends WriteOp>(
  client: StoreClient,
  op: Op,
  options: InternalCallOptions,
): Promise<ResultOf<Op> | Refusal> {
  for (const step of keyedStepsOf(op)) refuseQueueWrite(options.name, step);
  const result = client.submit(op, options);
  SelfConflicts.noteWrite(client.pool, op, result, /* isCommit: */ options.claim !== undefined);
  return result as Promise<ResultOf<Op> | Refusal>;
}

export function query<const Q extends Query>(
  client: Client<never, unknown, Query>,
  request: Q,
  options: InternalCallOptions,
): Promise<QueryResultOf<Q>> {
  return client.query(request, options) as Promise<QueryResultOf<Q>>;
}

/** In a query, this stands for the store's latest revision. */
const LATEST_REVISION = 0;

/** `reads` is set if the caller needs only the value or the version, and not the whole entry. */
export async function readEntry(
  client: StoreClient,
  name: string,
  key: string,
  options: KvCallOptions | undefined,
  reads?: Reads,
): Promise<Entry | null> {
  checkKey(key);
  const result = await query(client, [QueryKind.entry, key, LATEST_REVISION], readOptionsOf(name, options, key, reads));
  const [revision] = result;
  options?.onRevision?.(revision);
  return entryOfResult(result);
}

// ---- The options of a request ---------------------------------------------------------------------------------------

/**
 * Transactions that keep conflicting on a key take turns by means of a *contention lock* (transactions/contention/).
 * The lock's name is the key plus this suffix, so that permissions by prefix cover it. Each waiter for the lock has a
 * key of the form `locks/KEY/.transactions/WAITER`, which `requestOptionsOf` must recognize.
 */
export const LOCK_SUFFIX = "/.transactions";

function isContentionLockKey(key: string): boolean {
  // Every call of the clerk runs this check, and comparing one character is several times faster than `startsWith`.
  return key[0] === LOCKS[0] && key.startsWith(LOCKS) && key.includes(`${LOCK_SUFFIX}/`);
}

/**
 * Builds the options with which the service client sends one request.
 *
 * @param name The name of the Clerk's method, for error messages.
 * @param callOptions The caller's timeout and signal.
 * @param key The key by which the request is ordered among the Clerk's other calls.
 * @param span Takes the place of `key` if the request has several keys.
 * @param route A key or a shard's number that chooses the shard.
 * @param reads For a read of one key, whether the caller needs only the value or also the version. See `readOptionsOf`.
 */
export function requestOptionsOf(
  name: string,
  callOptions: CallOptions | undefined,
  key?: string,
  span?: Span,
  route?: string | number,
  reads?: Reads,
): InternalCallOptions {
  // Contention locks bypass the clerk's per-key call order, to avoid a deadlock. A transaction waits for its lock, so
  // the lock must not wait behind a later deleteRange, which waits for the transaction.
  const orderingKey = key !== undefined && isContentionLockKey(key) ? undefined : key;

  // The fields are copied one by one, because V8 takes microseconds for a spread that is followed by more fields.
  return {
    name,
    key: orderingKey,
    span,
    route,
    signal: callOptions?.signal,
    timeoutMs: callOptions?.timeoutMs,
    reads,
  } as InternalCallOptions;
}

/**
 * Builds the options of a read of one key. `reads` says whether the caller needs only the value, or also the version.
 * If it is set, the Clerk may answer from the results of its own writes (forwarding/read-forwarding.ts).
 */
export function readOptionsOf(
  name: string,
  options: CallOptions | undefined,
  key: string,
  reads?: Reads,
): InternalCallOptions {
  return requestOptionsOf(name, options, key, undefined, undefined, reads);
}

/** Returns the signal and the remaining timeout for a further request of a call that began at `beganAt`. */
export function remainingOptionsOf(clock: Clock, beganAt: number, { signal, timeoutMs }: CallOptions): CallOptions {
  const left = timeoutMs === undefined ? undefined : Math.max(0, Math.ceil(timeoutMs - (clock.now() - beganAt)));
  return { signal, timeoutMs: left } as CallOptions;
}

// ---- The result of a request ----------------------------------------------------------------------------------------

/**
 * Returns the result of a write, or throws the error for its refusal. A store refuses a write with a result, because
 * its `apply` must not throw. `key` is undefined if several keys may be the cause.
 */
export function accepted<T>(name: string, key: string | undefined, result: T | Refusal): T {
  if (isRefusal(result)) throw errorOfRefusal(name, key, result);
  return result;
}

type KeyedOp = readonly [kind: unknown, key: string, ...rest: unknown[]];

/**
 * Returns the key to name in the error of a refused transaction. The store does not report which operation it refused,
 * so the key is known only if the transaction has a single operation.
 */
export function onlyKeyOf(ops: readonly KeyedOp[]): string | undefined {
  return ops.length === 1 ? ops[0]?.[OpAt.key] : undefined;
}

/** Returns the value if it is a string, and throws `NotTextError` if it is bytes. */
export function textOf(name: string, key: string, value: Value): string {
  if (typeof value === "string") return value;
  throw new NotTextError(name, key);
}
