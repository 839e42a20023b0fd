// Encodes the value and the lifetime of a put, for every call that has one.

import { InvalidArgumentError, isCount } from "../../runtime/index.js";
import { KEEP_LEASE, OpKind, type SimpleOp, type Value } from "../commands.js";
import { NotJsonError } from "../errors.js";
import { checkFlag } from "./arguments.js";
import { checkTtl, type Lease } from "./lease.js";

/** Identifies a lease: a {@link Lease}, or any object with its `id`. */
export type LeaseId = Pick<Lease, "id">;

/** When a key that is put ends. The options are mutually exclusive. A put with none of them makes the key permanent. */
export interface Lifetime {
  /** The key expires after this many milliseconds, unless it is put again first. An append or increment does not extend the TTL. */
  readonly ttlMs?: number | undefined;
  /**
   * Attaches the key to a lease: the key is deleted when the lease expires or is revoked. A later put without the lease
   * detaches it. If the lease has already ended, the call writes nothing and rejects with `LeaseEndedError` (`LEASE_ENDED`).
   */
  readonly lease?: LeaseId | undefined;
  /** The key keeps its lease, or the time that its TTL has left. A new key is permanent. It needs cluster version 3. */
  readonly keepTtl?: boolean | undefined;
}

/**
 * Returns the last elements of a put or putIf: none, `KEEP_LEASE`, a lease's id, or the id and TTL of a new lease.
 * @throws InvalidArgumentError
 */
export function lifetimeOf(
  call: string,
  { ttlMs, lease, keepTtl = false }: Lifetime,
  newLease: () => number,
): [lease?: number, ttlMs?: number] {
  checkFlag("keepTtl", keepTtl);
  if (keepTtl) {
    if (ttlMs === undefined && lease === undefined) return [KEEP_LEASE];
    const other = ttlMs === undefined ? "a lease" : "ttlMs";
    throw new InvalidArgumentError(`${call} takes either keepTtl or ${other}, not both; leave one of them out`);
  }
  if (ttlMs !== undefined) {
    checkTtl(ttlMs);
    if (lease === undefined) return [newLease(), ttlMs];
    throw new InvalidArgumentError(`${call} takes either ttlMs or a lease, not both; a lease has its own TTL`);
  }
  if (lease === undefined) return [];
  const { id = 0 } = (lease as Partial<LeaseId> | null) ?? {};
  if (isCount(id) && id > 0) return [id];
  throw new InvalidArgumentError("`lease` must be a lease from clerk.lease(), or an object with its id");
}

export function putOf(
  key: string,
  value: Value,
  lifetime: Lifetime | undefined,
  newLease: () => number,
): SimpleOp & { readonly 0: typeof OpKind.put } {
  if (lifetime === undefined) return [OpKind.put, key, ownOf(value)];
  return [OpKind.put, key, ownOf(value), ...lifetimeOf("put", lifetime, newLease)];
}

/** Makes a defensive copy of bytes, because the caller may modify them after the call. */
export function ownOf<T>(value: T): T | Uint8Array {
  return value instanceof Uint8Array ? new Uint8Array(value) : value;
}

/** @throws InvalidArgumentError if JSON cannot represent the value. */
export function toJson(value: unknown): string {
  let why = `it is ${value === undefined ? "undefined" : `a ${typeof value}`}`;
  try {
    const text = JSON.stringify(value) as string | undefined;
    // A replacer is slow, so it runs only if something may have lost its contents.
    if (text !== undefined) return text.includes("{}") ? JSON.stringify(value, refuseOpaque) : text;
  } catch (error) {
    why = error instanceof Error ? error.message : String(error);
  }
  throw new InvalidArgumentError(`putJSON cannot convert the value to JSON (${why}); pass plain data`);
}

/** A replacer for `JSON.stringify` that refuses the objects that it would turn into `{}`, whatever they hold. */
function refuseOpaque(_key: string, value: unknown): unknown {
  if (value instanceof Promise) throw new TypeError("a Promise would become {}, so await it");
  if (value instanceof Map) throw new TypeError("a Map would become {}, so use Object.fromEntries(map)");
  if (value instanceof Set) throw new TypeError("a Set would become {}, so use [...set]");
  return value;
}

/** @throws NotJsonError, which does not quote the value, because it may be a secret. */
export function fromJson(key: string, value: Value): unknown {
  try {
    if (typeof value === "string") return JSON.parse(value);
  } catch (error) {
    if (!(error instanceof SyntaxError)) throw error;
  }
  throw new NotJsonError("getJSON", key);
}
