// The writes that an attempt of a transaction (transaction.ts) has buffered, and what they make of a key.

import { KeyMap, type KvraftError } from "../../../runtime/index.js";
import {
  INCREMENT_STEP,
  IncrementStepAt,
  KEEP_LEASE,
  KeyValueAt,
  OpAt,
  OpKind,
  OUT_OF_BOUNDS,
  PutAt,
} from "../../commands.js";
import type { EntryResult, IncrementRefusal, IncrementStep, SimpleOp, Value } from "../../commands.js";
import { errorOfRefusal, OutOfBoundsError } from "../../errors.js";
import { boundedSumOf, sumOf } from "../../store/refusals.js";
import { accepted } from "../calls.js";
import { DeletedRanges, NOT_DELETED } from "./deleted-ranges.js";

/** A put, a delete, a range delete or an increment. */
export type Write = SimpleOp | IncrementStep;
type RangeDelete = Extract<SimpleOp, { readonly 0: typeof OpKind.deleteRange }>;

export const isIncrement = (write: Write | undefined): write is IncrementStep => write?.[0] === INCREMENT_STEP;

export const isRangeDelete = (write: Write): write is RangeDelete => write[0] === OpKind.deleteRange;

export class WriteBuffer {
  /** The writes in the order in which the commit applies them. */
  readonly all: Write[] = [];
  /** The positions in `all` of each key's last put or delete, and of the increments after it. */
  readonly #positions = new KeyMap<number[]>();
  #deleted: DeletedRanges | undefined;

  /**
   * A put or delete replaces an earlier one of its key, unless a range delete of that key lies between them. An
   * increment stays, because the commit must check its bounds.
   */
  add(write: Write): void {
    if (isRangeDelete(write)) {
      const [, ...span] = write;
      (this.#deleted ??= new DeletedRanges()).add(span, this.all.push(write) - 1);
      return;
    }
    const key = write[OpAt.key];
    const positions = this.#positionsOf(key);
    const last = positions?.at(-1);
    if (isIncrement(write) && positions !== undefined) positions.push(this.all.push(write) - 1);
    else if (last !== undefined && !isIncrement(this.all[last])) this.all[last] = write;
    else this.#positions.set(key, [this.all.push(write) - 1]);
  }

  /** Returns the keys that a write names. A range delete names none. */
  keys(): Iterable<string> {
    return this.#positions.keys();
  }

  /** Returns a key's last write. A range delete counts as a delete of the key. */
  lastOf(key: string): Write | undefined {
    const last = this.#positionsOf(key)?.at(-1);
    if (last !== undefined) return this.all[last];
    return this.#deletedAt(key) === NOT_DELETED ? undefined : [OpKind.delete, key];
  }

  /** Returns the writes that decide a key's value so far. Later writes do not change the returned list. */
  deciding(key: string): Write[] {
    const writes = this.#positionsOf(key)?.map((position) => this.all[position] as Write) ?? [];
    return this.#deletedAt(key) === NOT_DELETED ? writes : [[OpKind.delete, key], ...writes];
  }

  /** Returns a test for the keys that the range deletes so far cover. Later ones do not change it. */
  deletedSoFar(): (key: string) => boolean {
    const deleted = this.#deleted?.copy();
    return (key) => deleted !== undefined && deleted.positionOf(key) !== NOT_DELETED;
  }

  /** Returns undefined if the key has no writes, or if a range delete has followed them. */
  #positionsOf(key: string): number[] | undefined {
    const positions = this.#positions.get(key);
    return positions !== undefined && (positions[0] as number) > this.#deletedAt(key) ? positions : undefined;
  }

  #deletedAt(key: string): number {
    return this.#deleted?.positionOf(key) ?? NOT_DELETED;
  }
}

/**
 * Returns a key's value after its writes, or undefined if it is absent. The bounds are left to the commit.
 * @throws NotIntegerError or OverflowError
 */
export function valueAfter(writes: readonly Write[], stored: Value | undefined): Value | undefined {
  let value = stored;
  for (const write of writes) {
    if (!isIncrement(write)) value = write[0] === OpKind.put ? write[PutAt.value] : undefined;
    else value = String(accepted("transaction", write[OpAt.key], sumOf(value, write[IncrementStepAt.by])));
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
  for (const [key, [, row, ttlMs]] of found)
    states.set(key, { value: row?.[KeyValueAt.value] ?? undefined, hasLease: ttlMs !== undefined, position: -1 });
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
  if (why !== OUT_OF_BOUNDS) return errorOfRefusal("transaction", key, [why, 0, 0]);
  const bound = atLeast !== null && found + by < atLeast ? atLeast : (atMost as number);
  return new OutOfBoundsError("transaction", key, found, by, bound);
}
