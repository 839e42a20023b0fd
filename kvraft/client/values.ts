// Prepares what a put stores: first the key's lifetime (a TTL or a lease) and the command itself, then the conversion
// of values to and from JSON.

import { InvalidArgumentError, isBytes, isCount, type Runtime } from "../../runtime/index.js";
import { KEEP_LEASE, OpKind, type SimpleOp, type Value } from "../commands.js";
import { NotJsonError } from "../errors.js";
import { checkFlag } from "./arguments.js";
import { checkTtl, type Lease } from "./leases/lease.js";
import { warnOnce } from "./warn-once.js";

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
  /** The key keeps its lease, or the time that its TTL has left. A new key is permanent. It needs cluster version 3. */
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
  if (lifetime === undefined) return [OpKind.put, key, ownOf(value)];
  return [OpKind.put, key, ownOf(value), ...lifetimeOf("put", lifetime, newLease)];
}

/**
 * Returns a value that the Clerk owns. A byte array is copied, because the caller may modify it after the call. Any
 * other value is returned as it is.
 */
export function ownOf<T>(value: T): T | Uint8Array {
  return isBytes(value) ? new Uint8Array(value) : value;
}

// ---- JSON -----------------------------------------------------------------------------------------------------------

/**
 * Converts a value to JSON, and guards against objects whose contents JSON would silently drop. A Promise, Map or Set
 * is refused. Others, such as an Error, only cause a warning, because existing programs may rely on storing them.
 * @throws InvalidArgumentError if JSON cannot represent the value.
 */
export function toJson(call: string, value: unknown, runtime: Pick<Runtime, "warn">): string {
  const checkPart = (_key: string, part: unknown): unknown => {
    refuseOpaque(part);
    const warning = describeLoss(part);
    if (warning !== undefined) warnOnce(runtime, /* topic: */ warning, `${call} ${warning}`);
    return part;
  };

  try {
    const text = JSON.stringify(value) as string | undefined;
    if (text !== undefined) {
      // A replacer is slow, so it runs in a second pass, and only if something may have lost its contents.
      const mayHaveLostContents = text.includes("{}") || hasError(value);
      return mayHaveLostContents ? JSON.stringify(value, checkPart) : text;
    }
  } catch (error) {
    // The error comes from `refuseOpaque`, or from `JSON.stringify` itself, as for a cycle or a bigint.
    throw cannotConvert(call, error instanceof Error ? error.message : String(error));
  }

  // `JSON.stringify` has returned undefined, as it does for undefined, a function or a symbol.
  throw cannotConvert(call, value === undefined ? "it is undefined" : `it is a ${typeof value}`);
}

function cannotConvert(call: string, why: string): InvalidArgumentError {
  return new InvalidArgumentError(`${call} cannot convert the value to JSON (${why}); pass plain data`);
}

/**
 * Whether a value or one of its fields is an Error. Searching the JSON for `{}` does not find every Error: one with a
 * `code` becomes `{"code":...}`, and still loses its message.
 */
function hasError(value: unknown): boolean {
  if (typeof value !== "object" || value === null || Array.isArray(value)) return false;
  return value instanceof Error || Object.values(value).some((field) => field instanceof Error);
}

/** Describes what `JSON.stringify` loses of a built-in object that keeps its contents in no enumerable fields. */
function describeLoss(value: unknown): string | undefined {
  if (typeof value !== "object" || value === null) return undefined;
  if (value instanceof Error) {
    return "stores an Error without its name, message and stack; copy those into a plain object";
  }
  const type = Object.prototype.toString.call(value).slice("[object ".length, -1);
  const isPlainData = ["Object", "Array", "String", "Number", "Boolean"].includes(type);
  if (isPlainData) return undefined;
  const hasEnumerableFields = Object.keys(value).length > 0;
  if (hasEnumerableFields) return undefined;

  const advice = "entries" in value ? "use Object.fromEntries(value)" : "convert it to plain data";
  return `stores an object of type ${type} as {}; ${advice}`;
}

/** Refuses the objects that `JSON.stringify` would turn into `{}`, and that kvraft has never accepted. */
function refuseOpaque(value: unknown): void {
  if (value instanceof Promise) throw new TypeError("a Promise would become {}, so await it");
  if (value instanceof Map) throw new TypeError("a Map would become {}, so use Object.fromEntries(map)");
  if (value instanceof Set) throw new TypeError("a Set would become {}, so use [...set]");
}

/** @throws NotJsonError, which does not quote the value, because it may be a secret. */
export function fromJson(call: string, key: string | undefined, value: Value): unknown {
  try {
    if (typeof value === "string") return JSON.parse(value);
  } catch (error) {
    if (!(error instanceof SyntaxError)) throw error;
  }
  throw new NotJsonError(call, key);
}
