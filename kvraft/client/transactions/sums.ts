// Below cluster version 5, a transaction's commit cannot contain increments. commit.ts then reads the incremented keys,
// and this file computes the puts that replace the increments. A write's *position* is its index in the list of writes.

import { KeyMap } from "../../../runtime/index.js";
import { IncrementStepAt, KEEP_LEASE, KeyValueAt, OpAt, OpKind, PutAt } from "../../commands.js";
import type { EntryResult, IncrementRefusal, IncrementStep, SimpleOp, Value } from "../../commands.js";
import { boundedSumOf } from "../../store/refusals.js";
import { DeletedRanges } from "./deleted-ranges.js";
import { isIncrement, isRangeDelete, valueAfter, type Write } from "./write-buffer.js";

/** What a key holds at some point while the buffered writes are applied. */
interface KeyState {
  /** Undefined if the key is absent. */
  readonly value: Value | undefined;
  readonly hasLease: boolean;
  /** The position of the write that led to this state, or `BEFORE_ALL_WRITES` for the stored state. */
  readonly position: number;
}

const BEFORE_ALL_WRITES = -1;
const ABSENT: KeyState = { value: undefined, hasLease: false, position: BEFORE_ALL_WRITES };

/**
 * Replaces each increment with a put of its sum. `stored` has the stored state of each incremented key.
 * Returns the store's refusal instead if it would refuse an increment.
 */
export function withSums(
  writes: readonly Write[],
  stored: KeyMap<EntryResult>,
): { puts: SimpleOp[] } | { refusal: IncrementRefusal } {
  const states = new KeyMap<KeyState>();
  for (const [key, entry] of stored) {
    const [, row, ttlMs] = entry;
    const value = row?.[KeyValueAt.value] ?? undefined;
    states.set(key, { value, hasLease: ttlMs !== undefined, position: BEFORE_ALL_WRITES });
  }

  // The writes are applied in their order, as the store would apply them.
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
    const lastState = states.get(key) ?? ABSENT;
    const isDeletedSince = deleted.positionOf(key) > lastState.position;
    const state = isDeletedSince ? ABSENT : lastState;

    let put = write as SimpleOp;
    if (isIncrement(write)) {
      const sum = boundedSumOf(state.value, write, position);
      if (typeof sum !== "number") return { refusal: sum };
      put = [OpKind.put, key, String(sum), ...lifetimeOfSum(write, state)];
    }
    puts.push(put);

    const lease = put[0] === OpKind.put ? put[PutAt.lease] : undefined;
    states.set(key, { value: valueAfter([put], state.value), hasLease: lease !== undefined, position });
  }
  return { puts };
}

type LifetimeFields = [lease?: number, ttlMs?: number];

/** Returns the lifetime for the put that replaces an increment. */
function lifetimeOfSum(increment: IncrementStep, state: KeyState): LifetimeFields {
  // The increment's own TTL applies only if it creates the key.
  if (state.value === undefined) return increment.slice(IncrementStepAt.lease) as LifetimeFields;
  // Only a key that has a lease asks to keep it, because that needs cluster version 3.
  return state.hasLease ? [KEEP_LEASE] : [];
}
