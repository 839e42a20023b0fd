// Buffers the writes of one attempt of a transaction (transaction.ts), and computes a key's value after those writes.
//
// A write's *position* is its index in the list that the commit sends. A key's *net writes* are a short list that
// leads to the same value as all its buffered writes. For example, after
//
//     increment by 1, put "5", increment by 2, increment by 3
//
// they are `put "5", increment by 5`. The transaction's own reads use them, and so take constant time.

import { KeyMap, type KvraftError } from "../../../runtime/index.js";
import { INCREMENT_STEP, IncrementStepAt, OpAt, OpKind, PutAt, Refused } from "../../commands.js";
import type { IncrementRefusal, IncrementStep, SimpleOp, Value } from "../../commands.js";
import { NotIntegerError, OutOfBoundsError, OverflowError } from "../../errors.js";
import { sumOf } from "../../store/refusals.js";
import { accepted } from "../calls.js";
import { DeletedRanges, NOT_DELETED } from "./deleted-ranges.js";

/** A put, a delete, a range delete or an increment. */
export type Write = SimpleOp | IncrementStep;
type RangeDelete = Extract<SimpleOp, { readonly 0: typeof OpKind.deleteRange }>;

export const isIncrement = (write: Write | undefined): write is IncrementStep => write?.[0] === INCREMENT_STEP;

export const isRangeDelete = (write: Write): write is RangeDelete => write[0] === OpKind.deleteRange;

/** A summary of the buffered writes that name one key. */
interface KeyWrites {
  readonly lastPosition: number;
  /** The key's last put or delete, if it has one, followed by the later increments, which are added up. */
  readonly netWrites: readonly Write[];
}

export class WriteBuffer {
  /** The writes in the order in which the commit applies them. */
  readonly all: Write[] = [];
  readonly #byKey = new KeyMap<KeyWrites>();
  /** The buffered range deletes. Undefined until there is one. */
  #deleted: DeletedRanges | undefined;

  add(write: Write): void {
    if (isRangeDelete(write)) {
      this.#addRangeDelete(write);
    } else {
      this.#addKeyWrite(write);
    }
  }

  #addRangeDelete(write: RangeDelete): void {
    const position = this.all.length;
    const [, ...span] = write;
    this.#deleted ??= new DeletedRanges();
    this.#deleted.add(span, position);
    this.all.push(write);
  }

  /** An increment is appended to the list. A put or delete takes the place of the key's last write, if it can. */
  #addKeyWrite(write: Write): void {
    const key = write[OpAt.key];
    const earlier = this.#writesOf(key);
    // An earlier increment must stay, because the commit checks its bounds.
    const replacesEarlier =
      earlier !== undefined && !isIncrement(write) && !isIncrement(this.all[earlier.lastPosition]);
    const position = replacesEarlier ? earlier.lastPosition : this.all.length;
    const netWrites = isIncrement(write) ? withIncrement(earlier?.netWrites ?? [], write) : [write];

    this.#byKey.set(key, { lastPosition: position, netWrites });
    this.all[position] = write;
  }

  /** Returns the keys that a write names. A range delete names none. */
  keys(): Iterable<string> {
    return this.#byKey.keys();
  }

  /** Returns a key's last write. A range delete counts as a delete of the key. */
  lastOf(key: string): Write | undefined {
    return this.netWritesOf(key).at(-1);
  }

  /**
   * Returns a key's net writes, with a range delete as a delete of the key. Later writes do not change the
   * returned list.
   */
  netWritesOf(key: string): readonly Write[] {
    const writes = this.#writesOf(key)?.netWrites ?? [];
    // The delete goes first, so that increments after it start from an absent key. A later put just overrides it.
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
    return writes !== undefined && writes.lastPosition > this.#deletedAt(key) ? writes : undefined;
  }

  #deletedAt(key: string): number {
    return this.#deleted?.positionOf(key) ?? NOT_DELETED;
  }
}

/**
 * Appends an increment to a key's net writes. Two increments in a row are merged, if their sum is a safe integer.
 */
function withIncrement(writes: readonly Write[], increment: IncrementStep): readonly Write[] {
  const last = writes.at(-1);
  if (!isIncrement(last)) return [...writes, increment];

  const by = last[IncrementStepAt.by] + increment[IncrementStepAt.by];
  if (!Number.isSafeInteger(by)) return [...writes, increment];
  // The merged increment serves only for reads, so it needs no bounds.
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
      // `sumOf` returns a refusal for an invalid increment, and `accepted` throws the matching error.
      const sumOrRefusal = sumOf(value, write[IncrementStepAt.by]);
      value = String(accepted("transaction", write[OpAt.key], sumOrRefusal));
    }
  }
  return value;
}

/** Returns the error for a refused increment. The refusal names the increment by its position in `writes`. */
export function errorOfIncrement(
  writes: readonly Write[],
  [why, position, found]: IncrementRefusal,
  call = "transaction",
): KvraftError {
  const [, key, by, atLeast, atMost] = writes[position] as IncrementStep;
  if (why === Refused.notInteger) return new NotIntegerError(call, key);
  if (why === Refused.overflow) return new OverflowError(call, key);

  const isTooLow = atLeast !== null && found + by < atLeast;
  const bound = isTooLow ? atLeast : (atMost as number);
  return new OutOfBoundsError(call, key, found, by, bound);
}
