// Step 2 of read forwarding (read-forwarding.ts), by which a Clerk answers a read from the results of its own writes.
//
// Some results do not reveal what a read needs: an append does not return the new value, and no write returns the key's
// version. The Clerk then submits a *logged get*: a transaction that only reads the key. It is a command, so it keeps
// its place between the Clerk's writes, and the later writes need not wait for its result. For example:
//
//   the program calls   append, get, get, append
//   the log receives    append, logged get, append     and the logged get answers both reads
//
// The prober (step 1, prober.ts) goes through a key's calls in order. It reports each write to `noteWrite`, and asks
// `needOf` what each read needs. A read that cannot have a logged get is sent as an ordinary query, after the earlier
// writes have finished. If a logged get fails, answerer.ts reads the store's history instead.

import type { Call } from "../../../service/internal.js";
import { AppendAt, isRefusal, KeyValueAt, OpKind, ReadResultAt } from "../../commands.js";
import type { EntryResult, KeyValue, ReadResult, TransactionResult, Value } from "../../commands.js";
import { sizeOf } from "../request-size.js";
import { partsOn, revealsValue, stateOfRow, type KeyState } from "./key-state.js";
import { isError, type Host, type LoggedGet, type Step } from "./step.js";

/**
 * The size limit of a logged get, whose result the servers cache in the session. An ordinary query reads a larger
 * value.
 */
const MAX_LOGGED_GET_BYTES = 4096;
/**
 * A Clerk remembers this many keys whose values are too large for a logged get. Otherwise it would fetch such a value
 * again for each read, only to find that the read cannot be forwarded.
 */
const MAX_LARGE_KEYS = 256;

/** The conditions that a logged get must meet to serve a read. */
export interface Need {
  /** The logged get must follow the write at this position in the Clerk's call order. 0 means that none is needed. */
  readonly after: number;
  /** An estimate of the value's size. */
  readonly bytes: number;
}

/** Decides which reads of one key need a logged get, and submits those gets. Each call on the key is a `Step`. */
export class LoggedGets {
  readonly #host: Host;
  readonly #key: string;
  readonly #onResult: () => void;

  /** The position of the last noted write in the Clerk's call order, or 0 if there is none. */
  #lastWrite = 0;
  /** Likewise, for the last noted write whose result does not reveal the value, such as an append. */
  #lastHidingWrite = 0;
  /** An estimate of the value's size after the noted writes. */
  #valueBytes = 0;
  /** The newest logged get, unless it has failed. */
  #latest: LoggedGet | undefined;

  constructor(host: Host, key: string, onResult: () => void) {
    this.#host = host;
    this.#key = key;
    this.#onResult = onResult;
  }

  /** Notes the key's next write. */
  noteWrite({ call, op }: Step): void {
    this.#lastWrite = call.position;
    if (revealsValue(op)) {
      // The write replaces the value, so the old size no longer matters.
      this.#valueBytes = 0;
    } else {
      this.#lastHidingWrite = call.position;
    }

    // A plain write is its own only part. A commit has a part for each of its operations on this key.
    for (const part of partsOn(this.#key, op)) {
      if (part[0] === OpKind.append) {
        this.#valueBytes += sizeOf(part[AppendAt.text]);
      } else {
        // A plain write has been measured already, as `call.bytes`.
        const isPlainWrite = part === op;
        const partBytes = isPlainWrite ? call.bytes : sizeOf(part);
        // A conditional write may leave the old value in place, so assume the larger of the two.
        this.#valueBytes = Math.max(this.#valueBytes, partBytes);
      }
    }
  }

  /** Starts afresh once all noted writes have ended, because the next probe will see what they have left. */
  forgetWrites(): void {
    this.#lastWrite = this.#lastHidingWrite = this.#valueBytes = 0;
    this.#latest = undefined;
  }

  /** Notes the size of the value that a read has fetched as an ordinary query. */
  noteResult({ kind, forwarded, ending }: Step): void {
    if (kind !== "read" || forwarded !== undefined || ending?.error !== undefined) return;
    this.measureValue(valueIn(ending?.result as ReadResult | EntryResult));
  }

  /** Measures a value that was read from the key, and updates the Clerk's set of large keys. Returns the size. */
  measureValue(value: Value | null | undefined): number {
    const { largeKeys } = this.#host;
    const bytes = sizeOf([this.#key, value]);
    if (bytes <= MAX_LOGGED_GET_BYTES) {
      largeKeys.delete(this.#key);
    } else {
      if (largeKeys.size >= MAX_LARGE_KEYS) largeKeys.clear();
      largeKeys.add(this.#key);
    }
    return bytes;
  }

  /** Returns the need of a read that follows the writes noted so far. */
  needOf({ call }: Step): Need {
    // No write reveals the version, so a read of the version needs a logged get after any write.
    const after = call.options.reads === "version" ? this.#lastWrite : this.#lastHidingWrite;
    return { after, bytes: this.#valueBytes };
  }

  /** Whether a read needs a new logged get, but cannot have one now. */
  cannotProvide({ call }: Step, need: Need): boolean {
    if (this.#isSatisfied(need)) return false;
    const { largeKeys, control } = this.#host;

    // A running transaction *claims* the keys that it uses, and later commands on them wait until it has finished. A
    // logged get is a command, so it would wait for the transaction's function. A read must not wait for that.
    return need.bytes > MAX_LOGGED_GET_BYTES || largeKeys.has(this.#key) || control.followsClaim(call);
  }

  /**
   * Submits a logged get if the read needs one. The get takes the read's position in the Clerk's call order. Returns
   * false if the read must be sent instead.
   */
  provide(read: Step, need: Need): boolean {
    if (this.cannotProvide(read, need)) return false;
    if (!this.#isSatisfied(need)) this.#latest = this.#submit(read.call, need.bytes);
    return true;
  }

  /**
   * Returns the latest logged get, and counts one more read that may need it. A read that follows a put counts too,
   * because the put may fail. In the calls append, get, put, get, the second get then needs the value after the append.
   */
  share(): LoggedGet | undefined {
    if (this.#latest !== undefined) this.#latest.readers++;
    return this.#latest;
  }

  /** Whether a read needs no new logged get, because it needs none at all, or the latest one follows its writes. */
  #isSatisfied({ after }: Need): boolean {
    const latestGetPosition = this.#latest?.call.position ?? 0;
    return after <= latestGetPosition;
  }

  /**
   * Submits a logged get. Its command is tiny, but the servers cache its result, along with all other results of the
   * session's last request. To bound that cache, the command counts as `bytes`, the size of the value, toward the size
   * limit of its request.
   */
  #submit(read: Call, bytes: number): LoggedGet {
    const conditions: never[] = [];
    const thenBranch = [[OpKind.get, this.#key]];
    const elseBranch: never[] = [];
    const get = [OpKind.transaction, conditions, thenBranch, elseBranch];

    const call = this.#host.control.submitAt(read, get, bytes, (outcome) => {
      loggedGet.state = stateOfLoggedGet(outcome);
      if (loggedGet.state === undefined && this.#latest === loggedGet) this.#latest = undefined;
      this.#onResult();
    });
    const loggedGet: LoggedGet = { call, readers: 0, state: undefined };
    return loggedGet;
  }
}

/** Returns the value in a read's result, or undefined if the key is absent. */
function valueIn(result: ReadResult | EntryResult): Value | null | undefined {
  // The result of an `entry` query begins with the revision. That of a plain get begins with the value, or is null.
  const isPlainGet = typeof result?.[0] !== "number";
  if (isPlainGet) return (result as ReadResult)?.[ReadResultAt.value];

  const [, row] = result as EntryResult;
  return row?.[KeyValueAt.value];
}

function stateOfLoggedGet(outcome: unknown): KeyState | undefined {
  if (isError(outcome) || isRefusal(outcome)) return undefined;
  const [, revision, [row]] = outcome as TransactionResult;
  return stateOfRow(revision, row as KeyValue | null);
}
