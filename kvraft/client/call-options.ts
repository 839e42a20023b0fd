import type { CallOptions } from "../../runtime/index.js";
import type { Lifetime } from "./values.js";

/** Options of a call that reads or writes keys. */
export interface KvCallOptions extends CallOptions {
  /**
   * Called just before the call resolves, with the store revision that the write created or the read observed. A watch
   * from `revision + 1` misses no later change. A scan calls it before its first entry.
   */
  readonly onRevision?: ((revision: number) => void) | undefined;
}

/**
 * Options that narrow a read of the keys with a prefix. Keys are ordered by their UTF-8 bytes.
 */
export interface RangeOptions {
  /** Maximum number of entries. 0 and `Infinity` mean no limit, which is the default. */
  readonly limit?: number;
  /** Starts the range at this key (inclusive). Like every bound, it is a whole key, including the prefix. */
  readonly from?: string | undefined;
  /** Starts the range after this key (exclusive). To get the next page, pass the last key of the previous page. */
  readonly after?: string;
  /** Ends the range before this key (exclusive). */
  readonly before?: string;
  /** Returns the keys in descending order; see `ListOptions.reverse`. */
  readonly reverse?: boolean | undefined;
  /** Omits the values: each entry's `value` is `""`. */
  readonly keysOnly?: boolean;
}

/**
 * Options that narrow a delete of the keys with a prefix. Each is a whole key, with the prefix. A bound that is named
 * but undefined or empty is refused, because the delete would otherwise cover more keys.
 */
export interface DeleteBounds {
  /** Deletes only this key and greater ones. */
  from?: string;
  /** Deletes only keys greater than this one. It cannot be combined with the option `from`. */
  after?: string;
  /** Deletes only keys less than this one. */
  before?: string;
}

/** Options of `Clerk.list` and `Clerk.scan`. */
export interface ListOptions extends KvCallOptions, RangeOptions {
  /** The revision to read at. Default: the latest. Pass the first page's `revision` to get consistent pages. */
  readonly at?: number;
  /**
   * Returns the keys in descending order. The bounds follow that order: `from` and `after` are then upper bounds, so
   * the last key of a page still leads to the next page.
   */
  readonly reverse?: boolean | undefined;
  /** Gives each key that expires its `remainingMs`, `ttlMs` and `lease`, as `Clerk.entry` does. */
  readonly withTtl?: boolean;
}

/** The sums that an increment may store. */
export interface IncrementBounds {
  /** The lowest sum that is allowed. */
  readonly atLeast?: number | undefined;
  /** The highest sum that is allowed. */
  readonly atMost?: number | undefined;
}

/** Options of `Clerk.increment`. */
export interface IncrementOptions extends KvCallOptions, IncrementBounds {
  /**
   * The TTL of the counter, if this call creates it. An existing key keeps its own TTL, or none.
   */
  readonly ttlMs?: number | undefined;
}

/** Options of `Clerk.put`, `Clerk.putJSON` and `Clerk.putIf`. */
export interface PutOptions extends KvCallOptions, Lifetime {}

/** Options of `Clerk.transaction`. */
export type TransactionOptions = KvCallOptions;
