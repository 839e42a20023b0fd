// Buffers the writes of one attempt of a transaction (transaction.ts), and computes a key's value after those writes.
//
// A write's *position* is its index in the list that the commit sends. A key's *deciding writes* are a short list that
// leads to the same value as all its buffered writes. For example, after
//
//     increment by 1, put "5", increment by 2, increment by 3
//
// they are `put "5", increment by 5`. The transaction's own reads use them, and so take constant time.

import { KeyMap, type KvraftError } from "../../../runtime/index.js";
import {
  DeleteRangeAt,
  INCREMENT_STEP,
  IncrementStepAt,
  KEEP_LEASE,
  KeyValueAt,
  OpAt,
  OpKind,
  PutAt,
  Refused,
} from "../../commands.js";
import type { EntryResult, IncrementRefusal, IncrementStep, SimpleOp, Value } from "../../commands.js";
import { NotIntegerError, OutOfBoundsError, OverflowError } from "../../errors.js";
import { dependsOnOrder } from "../../keys.js";
import { boundedSumOf, sumOf } from "../../store/refusals.js";
import { accepted } from "../calls.js";
import { DeletedRanges, NOT_DELETED } from "./deleted-ranges.js";

/** A put, a delete, a range delete or an increment. */
export type Write = SimpleOp | IncrementStep;
type RangeDelete = Extract<SimpleOp, { readonly 0: typeof OpKind.deleteRange }>;

export const isIncrement = (write: Write | undefined): write is IncrementStep => write?.[0] === INCREMENT_STEP;

export const isRangeDelete = (write: Write): write is RangeDelete => write[0] === OpKind.deleteRange;

/** A summary of the buffered writes that name one key. */
interface KeyWrites {
  /** The position of the key's last write. */
  readonly last: number;
  /** The key's last put or delete, if it has one, followed by the later increments, which are added up. */
  readonly deciding: readonly Write[];
}

export class WriteBuffer {
  /** The writes in the order in which the commit applies them. */
  readonly all: Write[] = [];
  readonly #byKey = new KeyMap<KeyWrites>();
  /** The buffered range deletes. Undefined until there is one. */
  #deleted: DeletedRanges | undefined;
  /**
   * The position of the last *ambiguous* range delete, or `NOT_DELETED` if there is none. `#deleted` compares keys as
   * bytes, but cluster version 1 compares them as UTF-16. For some non-ASCII bounds the two orders disagree, and then
   * it is not certain which keys the delete covers.
   */
  #ambiguousAt = NOT_DELETED;

  /**
   * A put or delete replaces an earlier one of its key, unless a range delete of that key lies between them. An
   * increment stays, because the commit must check its bounds.
   */
  add(write: Write): void {
    let last = this.all.length;
    if (isRangeDelete(write)) {
      const [, ...span] = write;
      (this.#deleted ??= new DeletedRanges()).add(span, last);
      if (dependsOnOrder(write[DeleteRangeAt.from] + write[DeleteRangeAt.to])) this.#ambiguousAt = last;
    } else {
      const key = write[OpAt.key];
      const earlier = this.#writesOf(key);
      const isReplaceable =
        earlier !== undefined && earlier.last > this.#ambiguousAt && !isIncrement(this.all[earlier.last]);
      if (isReplaceable && !isIncrement(write)) last = earlier.last;
      this.#byKey.set(key, {
        last,
        deciding: isIncrement(write) ? withIncrement(earlier?.deciding ?? [], write) : [write],
      });
    }
    this.all[last] = write;
  }

  /** Returns the keys that a write names. A range delete names none. */
  keys(): Iterable<string> {
    return this.#byKey.keys();
  }

  /** Returns a key's last write. A range delete counts as a delete of the key. */
  lastOf(key: string): Write | undefined {
    return this.deciding(key).at(-1);
  }

  /**
   * Returns a key's deciding writes, with a range delete as a delete of the key. Later writes do not change the
   * returned list.
   */
  deciding(key: string): readonly Write[] {
    const writes = this.#writesOf(key)?.deciding ?? [];
    return this.#deletedAt(key) === NOT_DELETED ? writes : [[OpKind.delete, key], ...writes];
  }

  /** Returns a test for the keys that the range deletes so far cover. Later ones do not change it. */
  deletedSoFar(): (key: string) => boolean {
    const deleted = this.#deleted?.copy();
    return (key) => deleted !== undefined && deleted.positionOf(key) !== NOT_DELETED;
  }

  /** Returns undefined if the key has no writes, or if a range delete has followed them. */
  #writesOf(key: string): KeyWrites | undefined {
    const writes = this.#byKey.get(key);
    return writes !== undefined && writes.last > this.#deletedAt(key) ? writes : undefined;
  }

  #deletedAt(key: string): number {
    return this.#deleted?.positionOf(key) ?? NOT_DELETED;
  }
}

/** Appends an increment to a key's writes. It joins the last one if that is an increment, and their sum is exact. */
function withIncrement(writes: readonly Write[], increment: IncrementStep): readonly Write[] {
  const last = writes.at(-1);
  const by = isIncrement(last) ? last[IncrementStepAt.by] + increment[IncrementStepAt.by] : NaN;
  if (!Number.isSafeInteger(by)) return [...writes, increment];
  return [...writes.slice(0, -1), [INCREMENT_STEP, increment[OpAt.key], by, null, null]];
}

/**
 * Returns a key's value after its writes, or undefined if it is absent. Only the commit checks the bounds of
 * increments.
 * @throws NotIntegerError or OverflowError
 */
export function valueAfter(writes: readonly Write[], stored: Value | undefined): Value | undefined {
  let value = stored;
  for (const write of writes) {
    if (!isIncrement(write)) {
      value = write[0] === OpKind.put ? write[PutAt.value] : undefined;
    } else {
      value = String(accepted("transaction", write[OpAt.key], sumOf(value, write[IncrementStepAt.by])));
    }
  }
  return value;
}

/**
 * Replaces each increment with a put of its sum, for a cluster version that lacks the step. `found` has the stored
 * state of each incremented key. Returns the store's refusal instead if it would refuse an increment.
 */
export function withSums(
  writes: readonly Write[],
  found: KeyMap<EntryResult>,
): { puts: SimpleOp[] } | { refusal: IncrementRefusal } {
  /** The state of each key after the write at `position`, which is -1 for the stored state. */
  const states = new KeyMap<{ value: Value | undefined; hasLease: boolean; position: number }>();
  for (const [key, [, row, ttlMs]] of found) {
    states.set(key, { value: row?.[KeyValueAt.value] ?? undefined, hasLease: ttlMs !== undefined, position: -1 });
  }
  const deleted = new DeletedRanges();
  const puts: SimpleOp[] = [];
  for (const [position, write] of writes.entries()) {
    if (isRangeDelete(write)) {
      const [, ...span] = write;
      deleted.add(span, position);
      puts.push(write);
      continue;
    }
    const key = write[OpAt.key];
    const state = states.get(key);
    const { value, hasLease = false } = state !== undefined && state.position >= deleted.positionOf(key) ? state : {};
    let put = write as SimpleOp;
    if (isIncrement(write)) {
      const sum = boundedSumOf(value, write, position);
      if (typeof sum !== "number") return { refusal: sum };
      const created = write.slice(IncrementStepAt.lease) as [lease?: number, ttlMs?: number];
      // Only a key that has a lease asks to keep it, because that needs cluster version 3.
      const lifetime: typeof created = value === undefined ? created : hasLease ? [KEEP_LEASE] : [];
      put = [OpKind.put, key, String(sum), ...lifetime];
    }
    puts.push(put);
    const lease = put[0] === OpKind.put ? put[PutAt.lease] : undefined;
    states.set(key, { value: valueAfter([put], value), hasLease: lease !== undefined, position });
  }
  return { puts };
}

export function errorOfIncrement(writes: readonly Write[], [why, position, found]: IncrementRefusal): KvraftError {
  const [, key, by, atLeast, atMost] = writes[position] as IncrementStep;
  if (why === Refused.notInteger) return new NotIntegerError("transaction", key);
  if (why === Refused.overflow) return new OverflowError("transaction", key);
  const bound = atLeast !== null && found + by < atLeast ? atLeast : (atMost as number);
  return new OutOfBoundsError("transaction", key, found, by, bound);
}
