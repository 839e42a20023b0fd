// Step 2 of read forwarding (read-forwarding.ts). A *logged get* is a read that goes through the log as a transaction,
// and so reveals a key's value between two pending writes of one Clerk. A `Step` is one call on that key. The *probe*
// of step 1 is one query that reads the key for all waiting reads. A read that is not forwarded is sent *in its turn*,
// after the earlier writes have finished.
//
// The result of a logged get is lost if the session
// expires during an outage, or if another client grows the value beyond 1 MiB meanwhile. If the history has dropped the
// value too, the read fails with COMPACTED rather than show a later write. In a store without a history, the read can
// also wait behind the Clerk's later writes of other keys.

import type { Call } from "../../../service/internal.js";
import { AppendAt, isRefusal, KeyValueAt, OpKind, ReadResultAt } from "../../commands.js";
import type { EntryResult, KeyValue, ReadResult, TransactionResult, Value } from "../../commands.js";
import { sizeOf } from "../arguments.js";
import { partsOn, revealsValue, stateOfRow, type KeyState } from "./key-state.js";
import { isError, type Host, type LoggedGet, type Step } from "./step.js";

/**
 * The size limit of a logged get, whose result the servers cache in the session. A larger value is read in its turn.
 */
const MAX_LOGGED_GET_BYTES = 4096;
/** A Clerk remembers this many keys with large values, so that it does not fetch them for probes that cannot help. */
const MAX_LARGE_KEYS = 256;

/** The results that a read needs from a logged get. */
export interface Need {
  /** The sequence number of the last earlier write whose result does not reveal what the read returns, or 0. */
  readonly after: number;
  /** An estimate of the value's size. */
  readonly bytes: number;
}

/**
 * Puts gets into the log between the writes of one key. In the calls append, get,
 * get, append, one logged get between the appends answers both reads.
 */
export class LoggedGets {
  readonly #host: Host;
  readonly #key: string;
  readonly #onResult: () => void;
  /**
   * The sequence number of the last write that step 1 has passed on (a *covered* write, prober.ts), and that of the
   * last such write whose result does not reveal the value, such as an append.
   */
  #lastWrite = 0;
  #lastHidingWrite = 0;
  /** An estimate of the value's size after the covered writes. */
  #valueBytes = 0;
  #latest: LoggedGet | undefined;

  constructor(host: Host, key: string, onResult: () => void) {
    this.#host = host;
    this.#key = key;
    this.#onResult = onResult;
  }

  /** Notes a write that a probe covers. */
  noteWrite({ call, op }: Step): void {
    this.#lastWrite = call.sequence;
    if (!revealsValue(op)) {
      this.#lastHidingWrite = call.sequence;
    } else {
      this.#valueBytes = 0;
    }
    for (const part of partsOn(this.#key, op)) {
      if (part[0] === OpKind.append) {
        this.#valueBytes += sizeOf(part[AppendAt.text]);
      } else {
        this.#valueBytes = Math.max(this.#valueBytes, part === op ? call.bytes : sizeOf(part));
      }
    }
  }

  /** Starts afresh once all covered writes have ended, because the next probe will see what they have left. */
  forgetWrites(): void {
    this.#lastWrite = this.#lastHidingWrite = this.#valueBytes = 0;
    this.#latest = undefined;
  }

  /** Notes the size of the value that a read has fetched in its turn. */
  noteResult({ kind, forwarded, ending }: Step): void {
    if (kind !== "read" || forwarded !== undefined || ending?.error !== undefined) return;
    this.noteValue(valueIn(ending?.result as ReadResult | EntryResult));
  }

  /** Notes whether the key's value is large, and returns its size. */
  noteValue(value: Value | null | undefined): number {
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
    const after = call.options.reads === "version" ? this.#lastWrite : this.#lastHidingWrite;
    return { after, bytes: this.#valueBytes };
  }

  /** Whether a read needs a new logged get, but cannot have one now. */
  cannotProvide({ call }: Step, need: Need): boolean {
    if (this.#meets(need)) return false;
    const { largeKeys, control } = this.#host;
    // A claim is a running transaction's place in the order of calls. A logged get behind it would wait for the
    // transaction's function, and a read must not wait for that.
    return need.bytes > MAX_LOGGED_GET_BYTES || largeKeys.has(this.#key) || control.followsClaim(call);
  }

  /** Submits a logged get at the place of a read that needs one. Returns false if the read must be sent instead. */
  provide(read: Step, need: Need): boolean {
    if (this.cannotProvide(read, need)) return false;
    if (!this.#meets(need)) this.#latest = this.#submit(read.call, need.bytes);
    return true;
  }

  /**
   * Returns the latest logged get for one more read. The read needs it if the writes between the logged get and the
   * read fail.
   */
  share(): LoggedGet | undefined {
    if (this.#latest !== undefined) this.#latest.readers++;
    return this.#latest;
  }

  #meets({ after }: Need): boolean {
    return after <= (this.#latest?.call.sequence ?? 0);
  }

  /**
   * Submits a logged get, and counts the value's `bytes` as its size. A session caches the results of only one request,
   * so the size limit of a request then also bounds that cache.
   */
  #submit(read: Call, bytes: number): LoggedGet {
    const get = [OpKind.transaction, [], [[OpKind.get, this.#key]], []];
    const call = this.#host.control.submitAt(read, get, bytes, (outcome) => {
      loggedGet.state = stateOfLoggedGet(outcome);
      if (loggedGet.state === undefined && this.#latest === loggedGet) this.#latest = undefined;
      this.#onResult();
    });
    const loggedGet: LoggedGet = { call, readers: 0, state: undefined };
    return loggedGet;
  }
}

/** The result of a plain get begins with the value, and that of an entry's query with the revision. */
function valueIn(result: ReadResult | EntryResult): Value | null | undefined {
  if (typeof result?.[0] !== "number") return (result as ReadResult)?.[ReadResultAt.value];
  const [, row] = result as EntryResult;
  return row?.[KeyValueAt.value];
}

function stateOfLoggedGet(outcome: unknown): KeyState | undefined {
  if (isError(outcome) || isRefusal(outcome)) return undefined;
  const [, revision, [row]] = outcome as TransactionResult;
  return stateOfRow(revision, row as KeyValue | null);
}
