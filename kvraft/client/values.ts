// Prepares what a put stores: its value, and the key's lifetime (a TTL or a lease).

import { InvalidArgumentError, isBytes, isCount } from "../../runtime/index.js";
import { KEEP_LEASE, OpKind, type SimpleOp, type Value } from "../commands.js";
import { checkFlag } from "./arguments.js";
import { checkTtl, type Lease } from "./leases/lease.js";

/** Identifies a lease: a {@link Lease}, or any object with its `id`. */
export type LeaseId = Pick<Lease, "id">;

/** When a key that is put ends. The options are mutually exclusive. A put with none of them makes the key permanent. */
export interface Lifetime {
  /**
   * The key expires after this many milliseconds, unless it is put again first. An append or increment does not extend
   * the TTL.
   */
  readonly ttlMs?: number | undefined;
  /**
   * Attaches the key to a lease: the key is deleted when the lease expires or is revoked. A later put without the lease
   * detaches it. If the lease has already ended, the call writes nothing and rejects with `LeaseEndedError`
   * (`LEASE_ENDED`).
   */
  readonly lease?: LeaseId | undefined;
  /** The key keeps its lease, or the time that its TTL has left. A new key is permanent. */
  readonly keepTtl?: boolean | undefined;
}

/**
 * Encodes a lifetime as the fields with which a command ends, as in `[OpKind.put, key, value, ...fields]`:
 * - `[]` makes the key permanent.
 * - `[KEEP_LEASE]` keeps the TTL or lease that the key has.
 * - `[id]` attaches the key to an existing lease.
 * - `[id, ttlMs]` gives the key a TTL, by means of a new lease of its own.
 *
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
  // A JavaScript program may pass anything as the lease, including null.
  const id = (lease as Partial<LeaseId> | null)?.id;
  if (id !== undefined && isCount(id) && id > 0) return [id];
  throw new InvalidArgumentError("`lease` must be a lease from clerk.lease(), or an object with its id");
}

/** Returns the command for a put. */
export function putOf(
  key: string,
  value: Value,
  lifetime: Lifetime | undefined,
  newLease: () => number,
): SimpleOp & { readonly 0: typeof OpKind.put } {
  if (lifetime === undefined) return [OpKind.put, key, copyIfBytes(value)];
  return [OpKind.put, key, copyIfBytes(value), ...lifetimeOf("put", lifetime, newLease)];
}

/**
 * Returns a value that the Clerk owns. A byte array is copied, because the caller may modify it after the call. Any
 * other value is returned as it is.
 */
export function copyIfBytes<T>(value: T): T | Uint8Array {
  return isBytes(value) ? new Uint8Array(value) : value;
}
