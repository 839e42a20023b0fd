import { KvraftError } from "../runtime/index.js";
import { Refused, type Refusal } from "./commands.js";

/** The value would be larger than the cluster allows, so nothing was written. Code `VALUE_TOO_LARGE`. */
export class ValueTooLargeError extends KvraftError {
  constructor(call: string, key: string | undefined, bytes: number, limit: number) {
    const what = `${valueOf(key)} would take ${bytes} bytes, and ${limit} are allowed`;
    super("VALUE_TOO_LARGE", `${call}: ${what}; split it over several keys`);
  }
}

/**
 * The store has as many bytes or keys as the cluster allows, so nothing was written. Code `STORE_FULL`. Reads, deletes and
 * writes that make a value no larger still work.
 */
export class StoreFullError extends KvraftError {
  constructor(call: string, what: "bytes" | "keys", wanted: number, limit: number) {
    const found = `the store is full: with this write it would have ${wanted} ${what}, and ${limit} are allowed`;
    super("STORE_FULL", `${call}: ${found}; delete keys that nobody needs, or raise the limit`);
  }
}

/** The steps would read more than one answer carries, so nothing was written. Code `READ_TOO_LARGE`. */
export class ReadTooLargeError extends KvraftError {
  constructor(call: string, bytes: number, limit: number) {
    const found = `its steps would read ${bytes} bytes or more, and ${limit} are allowed`;
    super("READ_TOO_LARGE", `${call}: ${found}; read large values by themselves, with entry()`);
  }
}

/** The key holds bytes, and this call is for text. Nothing was written. Code `NOT_TEXT`. */
export class NotTextError extends KvraftError {
  constructor(call: string, key: string | undefined) {
    super("NOT_TEXT", `${call}: ${valueOf(key)} is bytes, not text`);
  }
}

/** The reason of a lock's `signal`: its lease was not kept up in time. Code `LOCK_LOST`. */
export class LockLostError extends KvraftError {
  /** `key`: its place in the line, "locks/NAME/ID". */
  constructor(key: string) {
    const name = key.slice(key.indexOf("/") + 1, key.lastIndexOf("/"));
    super("LOCK_LOST", `the lock ${show(name)} may belong to somebody else by now; stop what it protects`);
  }
}

/** The store does not remember that far back. Code `COMPACTED`; `oldest` is the first revision that it has. */
export class CompactedError extends KvraftError {
  readonly oldest: number;

  constructor(call: string, wanted: number, oldest: number) {
    super(
      "COMPACTED",
      `${call}: revision ${wanted} is forgotten, the oldest is ${oldest}; read everything again, or raise maxHistoryBytes`,
    );
    this.oldest = oldest;
  }
}

/** The leader has `maxWatches` watches and lock waiters already. Code `TOO_MANY_WATCHES`. Those that are open continue. */
export class TooManyWatchesError extends KvraftError {
  constructor(call: string, limit: number) {
    const found = `the leader has reached its limit of ${limit} watches and lock waiters`;
    super("TOO_MANY_WATCHES", `${call}: ${found}; end some, watch a common prefix instead, or raise maxWatches`);
  }
}

/**
 * The lease has ended or is about to, or never was. A call that fails with this has written nothing; it is also the reason of a
 * lease's `signal`. Code `LEASE_ENDED`.
 */
export class LeaseEndedError extends KvraftError {
  constructor(call: string, key?: string) {
    const which = key === undefined ? "the lease" : `the lease for ${show(key)}`;
    super("LEASE_ENDED", `${call}: ${which} has ended or is about to; ask for a new one, and put its keys again`);
  }
}

/** `key`: undefined where it may be any of several. */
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
  }
}

function valueOf(key: string | undefined): string {
  return key === undefined ? "one of the values" : `the value of ${show(key)}`;
}

/** Keys may be long. */
function show(key: string): string {
  return JSON.stringify(key.length > 100 ? `${key.slice(0, 100)}…` : key);
}
