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

/** A put, a delete or an increment. */
export type Write = SimpleOp | IncrementStep;

export const isIncrement = (write: Write | undefined): write is IncrementStep => write?.[0] === INCREMENT_STEP;

export class WriteBuffer {
  /** The writes in the order in which the commit applies them. */
  readonly all: Write[] = [];
  /** The positions in `all` of the writes that decide each key's value: its last put or delete, and increments. */
  readonly #deciding = new KeyMap<number[]>();

  /**
   * A put or delete replaces an earlier one of its key. An increment stays, because the commit must check its bounds.
   */
  add(write: Write): void {
    const key = write[OpAt.key];
    const positions = this.#deciding.get(key);
    const last = positions?.at(-1);
    if (isIncrement(write) && positions !== undefined) positions.push(this.all.push(write) - 1);
    else if (last !== undefined && !isIncrement(this.all[last])) this.all[last] = write;
    else this.#deciding.set(key, [this.all.push(write) - 1]);
  }

  keys(): Iterable<string> {
    return this.#deciding.keys();
  }

  lastOf(key: string): Write | undefined {
    const last = this.#deciding.get(key)?.at(-1);
    return last === undefined ? undefined : this.all[last];
  }

  /** Returns the writes that decide a key's value so far. Later writes do not change the returned list. */
  deciding(key: string): Write[] {
    return this.#deciding.get(key)?.map((position) => this.all[position] as Write) ?? [];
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
  const states = new KeyMap<{ value: Value | undefined; hasLease: boolean }>();
  for (const [key, [, row, ttlMs]] of found)
    states.set(key, { value: row?.[KeyValueAt.value] ?? undefined, hasLease: ttlMs !== undefined });
  const puts: SimpleOp[] = [];
  for (const write of writes) {
    const key = write[OpAt.key];
    const { value, hasLease = false } = states.get(key) ?? {};
    let put = write as SimpleOp;
    if (isIncrement(write)) {
      const sum = boundedSumOf(value, write, puts.length);
      if (typeof sum !== "number") return { refusal: sum };
      const created = write.slice(IncrementStepAt.lease) as [lease?: number, ttlMs?: number];
      // Only a key that has a lease asks to keep it, because that needs cluster version 3.
      const lifetime: typeof created = value === undefined ? created : hasLease ? [KEEP_LEASE] : [];
      put = [OpKind.put, key, String(sum), ...lifetime];
    }
    puts.push(put);
    const lease = put[0] === OpKind.put ? put[PutAt.lease] : undefined;
    states.set(key, { value: valueAfter([put], value), hasLease: lease !== undefined });
  }
  return { puts };
}

export function errorOfIncrement(writes: readonly Write[], [why, position, found]: IncrementRefusal): KvraftError {
  const [, key, by, atLeast, atMost] = writes[position] as IncrementStep;
  if (why !== OUT_OF_BOUNDS) return errorOfRefusal("transaction", key, [why, 0, 0]);
  const bound = atLeast !== null && found + by < atLeast ? atLeast : (atMost as number);
  return new OutOfBoundsError("transaction", key, found, by, bound);
}
