// The errors of the key/value store, and the conversion of a write that the store has refused into its error.

import { errorWithCode, KvraftError, visibleJson } from "../runtime/index.js";
import { Refused, type Refusal } from "./commands.js";

/** The value would exceed the cluster's size limit, so nothing was written. Code `VALUE_TOO_LARGE`. */
export class ValueTooLargeError extends KvraftError {
  static override kvraftName = "ValueTooLargeError";

  constructor(call: string, key: string | undefined, bytes: number, limit: number) {
    const what = `${valueOf(key)} would take ${bytes} bytes (limit: ${limit})`;
    super("VALUE_TOO_LARGE", `${call}: ${what}; split it over several keys`);
  }
}

/**
 * The store has reached its limit of bytes or keys, so nothing was written. Code `STORE_FULL`. Reads, deletes and
 * writes that do not grow a value still work. So do locks, leases and periodic jobs, until they have used up a reserve.
 */
export class StoreFullError extends KvraftError {
  static override kvraftName = "StoreFullError";

  constructor(call: string, what: "bytes" | "keys", wanted: number, limit: number) {
    const found = `the store is full: with this write it would have ${wanted} ${what} (limit: ${limit})`;
    const setting =
      what === "keys"
        ? "maxKeys"
        : "maxStateBytes if that is set, or else the heap or memory of the store's process (a cluster's status names the node)";
    super("STORE_FULL", `${call}: ${found}; delete unused keys, or raise the limit: ${setting}`);
  }
}

/**
 * The `get` operations of a transaction would read more than one reply may hold, so nothing was written. Code
 * `READ_TOO_LARGE`.
 */
export class ReadTooLargeError extends KvraftError {
  static override kvraftName = "ReadTooLargeError";

  constructor(call: string, bytes: number, limit: number) {
    const found = `the operations would read ${bytes} bytes or more (limit: ${limit})`;
    super("READ_TOO_LARGE", `${call}: ${found}; read large values separately with entry()`);
  }
}

/** The key holds bytes, but the call works only on strings. Nothing was written. Code `NOT_TEXT`. */
export class NotTextError extends KvraftError {
  static override kvraftName = "NotTextError";

  constructor(call: string, key: string | undefined) {
    super("NOT_TEXT", `${call}: ${valueOf(key)} is bytes, not text; read it with entry(), or replace it with put()`);
  }
}

/** `getJSON` or `parseJSON` found a value that is not JSON. Code `NOT_JSON`. */
export class NotJsonError extends KvraftError {
  static override kvraftName = "NotJsonError";

  constructor(call: string, key: string | undefined, advice = "read it with entry(), or replace it with putJSON()") {
    super("NOT_JSON", `${call}: ${valueOf(key)} is not JSON; ${advice}`);
  }
}

/** `increment` found a value that is not a decimal integer. Nothing was written. Code `NOT_INTEGER`. */
export class NotIntegerError extends KvraftError {
  static override kvraftName = "NotIntegerError";

  constructor(call: string, key: string | undefined) {
    super("NOT_INTEGER", `${call}: ${valueOf(key)} is not an integer; delete the key, or put a number such as "0"`);
  }
}

/** `increment` would leave the range in which JavaScript's integers are exact. Nothing was written. Code `OVERFLOW`. */
export class OverflowError extends KvraftError {
  static override kvraftName = "OverflowError";

  constructor(call: string, key: string | undefined) {
    super("OVERFLOW", `${call}: ${valueOf(key)} would be outside ±${Number.MAX_SAFE_INTEGER}; reset the counter`);
  }
}

/**
 * The sum of an `incrementOnCommit` would be below its `atLeast` or above its `atMost`, so the transaction wrote
 * nothing. Code `OUT_OF_BOUNDS`.
 */
export class OutOfBoundsError extends KvraftError {
  static override kvraftName = "OutOfBoundsError";

  readonly key: string;
  /** The number that the increment found, including the transaction's earlier writes. An absent key counts as 0. */
  readonly value: number;

  constructor(call: string, key: string, value: number, by: number, bound: number) {
    const where = value + by < bound ? `below atLeast (${bound})` : `above atMost (${bound})`;
    const what = `${valueOf(key)} is ${value}, and adding ${by} would put it ${where}`;
    super("OUT_OF_BOUNDS", `${call}: ${what}; nothing was written, so refuse the request or try again later`);
    this.key = key;
    this.value = value;
  }
}

/** The abort reason of a lock's `signal`: the lock's lease was not renewed in time. Code `LOCK_LOST`. */
export class LockLostError extends KvraftError {
  static override kvraftName = "LockLostError";

  /** `key` is the holder's key in the wait queue, "locks/NAME/ID". */
  constructor(key: string) {
    const name = key.slice(key.indexOf("/") + 1, key.lastIndexOf("/"));
    super("LOCK_LOST", `the lock ${show(name)} may have passed to another holder; stop the work that it protects`);
  }
}

/** The requested revision has been compacted out of the store's history. Code `COMPACTED`. */
export class CompactedError extends KvraftError {
  static override kvraftName = "CompactedError";

  /** The oldest revision that is still available. */
  readonly oldest: number;

  constructor(call: string, wanted: number, oldest: number) {
    // A restore from a backup drops the history too, and no setting prevents that.
    super(
      "COMPACTED",
      `${call}: revision ${wanted} has been compacted (oldest available: ${oldest}); list the keys again. Unless the cluster was restored, a larger maxHistoryBytes helps`,
    );
    this.oldest = oldest;
  }
}

/**
 * Earlier pages of a read may have come from a replica that has diverged, so the read must start over. Code
 * `COMPACTED`.
 */
export class RecalledError extends CompactedError {
  static override kvraftName = "RecalledError";

  constructor(call: string, oldest: number) {
    // The base class uses its second argument only in its message, which is replaced here.
    super(call, oldest - 1, oldest);
    this.message = `${call}: a replica has diverged, so the keys that were read so far may be wrong; discard them, and start again`;
  }
}

/**
 * A watch begins beyond the store's next revision, so its `from` belongs to the history of another store. The remedy is
 * the same as after a compaction. Code `COMPACTED`.
 */
export class FutureRevisionError extends CompactedError {
  static override kvraftName = "FutureRevisionError";

  constructor(call: string, wanted: number, next: number) {
    super(call, wanted, next);
    this.message = `${call}: revision ${wanted} lies in the future (the next is ${next}), as if the store was made anew; list the keys again, and watch from there`;
  }
}

/** The leader has reached `maxWatches` watches and lock waiters. Existing ones continue. Code `TOO_MANY_WATCHES`. */
export class TooManyWatchesError extends KvraftError {
  static override kvraftName = "TooManyWatchesError";

  constructor(call: string, limit: number) {
    const found = `the leader has reached its limit of ${limit} watches and lock waiters`;
    super("TOO_MANY_WATCHES", `${call}: ${found}; close some, watch a common prefix instead, or raise maxWatches`);
  }
}

/**
 * The lease has expired, was revoked, is about to expire, or never existed. A call that fails with this error has
 * written nothing. It is also the abort reason of a lease's `signal`. Code `LEASE_ENDED`.
 */
export class LeaseEndedError extends KvraftError {
  static override kvraftName = "LeaseEndedError";

  constructor(
    call: string,
    key?: string,
    what = "has ended or is about to expire; create a new lease and put its keys again",
  ) {
    const which = key === undefined ? "the lease" : `the lease for ${show(key)}`;
    super("LEASE_ENDED", `${call}: ${which} ${what}`);
  }
}

/**
 * A call on a sharded store touches more than one folder, so nothing was done. A folder is the part of a key that
 * decides its shard, such as "acme" in "acme/orders/7". Code `CROSS_FOLDER`.
 */
export class CrossFolderError extends errorWithCode("CROSS_FOLDER") {
  // `errorWithCode` makes a base class with this code, whose constructor takes the whole message.
  static kvraftName = "CrossFolderError";
}

/**
 * A write was sent to a group that has left the store and no longer replies, so its outcome is unknown. Code
 * `GROUP_LEFT`.
 */
export class GroupLeftError extends KvraftError {
  static override kvraftName = "GroupLeftError";

  override maybeApplied = true;

  constructor(call: string, group: string) {
    const what = `group ${visibleJson(group)} left the store before it replied`;
    super("GROUP_LEFT", `${call}: ${what}; read the key to find out whether this write was applied`);
  }
}

/**
 * Converts the store's refusal of a write into an error. `key` is undefined if any of several keys may be the cause.
 */
export function errorOfRefusal(call: string, key: string | undefined, [why, wanted, limit]: Refusal): KvraftError {
  switch (why) {
    case Refused.valueBytes:
      return new ValueTooLargeError(call, key, wanted, limit);
    case Refused.stateBytes:
      return new StoreFullError(call, "bytes", wanted, limit);
    case Refused.keys:
      return new StoreFullError(call, "keys", wanted, limit);
    case Refused.notText:
      return new NotTextError(call, key);
    case Refused.lease:
      return new LeaseEndedError(call, key);
    case Refused.readBytes:
      return new ReadTooLargeError(call, wanted, limit);
    case Refused.notInteger:
      return new NotIntegerError(call, key);
    case Refused.overflow:
      return new OverflowError(call, key);
    case Refused.sharded:
      return new KvraftError(
        "SHARDED",
        `${call}: the store has just become sharded, so nothing was written; try again`,
      );
  }
}

function valueOf(key: string | undefined): string {
  return key === undefined ? "one of the values" : `the value of ${show(key)}`;
}

/** Quotes a key for a message, truncated to 100 characters. */
export function show(key: string): string {
  return visibleJson(key.length > 100 ? `${key.slice(0, 100)}…` : key);
}
