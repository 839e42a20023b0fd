// What each of the Clerk's writes of one key means: put, putIf, append, delete, increment and touch. item-writes.ts
// then makes the change.
//
// None of them pauses. That is possible because their work is bounded by their own size, unless the store is full of
// garbage that must be collected to find out whether the write fits. `makeRoom` does that beforehand, with pauses.
//
// Results are plain numbers where possible, because every session caches them. A negated number means "not done". This
// file negates with `0 - n`, because `-n` would turn 0 into -0.

import type { Steps } from "../../../runtime/index.js";
import { AppendAt, keepsLease, leaseOfPut, OpAt, OpKind, PutAt, PutIfAt, Refused, ttlOfPut } from "../../commands.js";
import type { Effect, IncrementStep, Refusal, ResultOf, SimpleOp, WriteOp, WriteResult } from "../../commands.js";
import { maxGrowthOf } from "../items/footprint.js";
import { unknownKind, type Item } from "../items/items.js";
import type { Keyspace } from "../keyspace.js";
import { boundedSumOf, isRefusal, sumOf, type WriteContext } from "../refusals.js";
import { NO_LEASE, type ItemWrites } from "./item-writes.js";
import type { LeaseWrites } from "./lease-writes.js";
import type { Revision } from "./revision.js";

type Op<Kind extends keyof typeof OpKind> = Extract<WriteOp, { readonly 0: (typeof OpKind)[Kind] }>;
/** A write of one key that may also be a step of a transaction. */
type KeyStep = Exclude<SimpleOp, Op<"deleteRange">>;
export type KeyCommand = KeyStep | Op<"increment"> | Op<"touch">;

export class KeyCommands {
  readonly #keys: Keyspace;
  readonly #revision: Revision;
  readonly #itemWrites: ItemWrites;
  readonly #leaseWrites: LeaseWrites;

  constructor(keys: Keyspace, revision: Revision, items: ItemWrites, leases: LeaseWrites) {
    this.#keys = keys;
    this.#revision = revision;
    this.#itemWrites = items;
    this.#leaseWrites = leases;
  }

  /**
   * Applies a write that is a command of its own. Unless the store refuses it, the client gets:
   *
   *     put, append     the revision
   *     delete, touch   the revision, negated if the key was absent
   *     putIf           [revision, effect]
   *     increment       [revision, sum]
   */
  apply(op: KeyCommand, context: WriteContext): WriteResult {
    if (op[0] === OpKind.increment) return this.#increment(op, context);
    if (op[0] === OpKind.touch) return this.#touch(op, context);

    const effect = this.applyStep(op, context);
    if (isRefusal(effect)) return effect;

    const revision = this.#revision.number;
    if (op[0] === OpKind.putIf) return [revision, effect];
    const wasAbsent = op[0] === OpKind.delete && effect === 0;
    return wasAbsent ? 0 - revision : revision;
  }

  /**
   * Applies a write, and returns its *effect*, which is what a transaction reports for each step:
   *
   *     put, append     the key's new version
   *     putIf           the new version, or on a mismatch the negated stored version, which is 0 for an absent key
   *     delete          the deleted version, or 0 if the key was absent
   */
  applyStep(op: KeyStep, context: WriteContext): Effect | Refusal {
    const item = this.#keys.items.get(op[OpAt.key]);
    switch (op[0]) {
      case OpKind.put:
        return this.#put(op, item, context);
      case OpKind.append:
        if (item !== undefined) return this.#itemWrites.append(item, op[AppendAt.text], context);
        return this.#itemWrites.put(op[AppendAt.key], item, op[AppendAt.text], NO_LEASE, context);
      case OpKind.putIf: {
        const storedVersion = item?.version ?? 0;
        return storedVersion === op[PutIfAt.version] ? this.#put(op, item, context) : 0 - storedVersion;
      }
      case OpKind.delete:
        if (item === undefined) return 0;
        this.#itemWrites.delete(item, context);
        return item.version;
      default:
        // `satisfies never` makes the compiler ask for a case when a kind of write is added.
        throw unknownKind("write", (op satisfies never as readonly unknown[])[0]);
    }
  }

  /** A put asks for one of four things: no lease, the key's present lease, a TTL, or a lease that exists. */
  #put(op: Op<"put" | "putIf">, item: Item | undefined, context: WriteContext): number | Refusal {
    const key = op[OpAt.key];
    const value = op[PutAt.value];
    const id = leaseOfPut(op);
    if (id === undefined) {
      const lease = keepsLease(op) ? (item?.lease ?? NO_LEASE) : NO_LEASE;
      return this.#itemWrites.put(key, item, value, lease, context);
    }

    const ttlMs = ttlOfPut(op);
    if (ttlMs !== undefined) {
      return this.#leaseWrites.putWithTtl(key, value, { id, ttlMs, getsKeepAlives: false }, context);
    }

    if (this.#keys.leaseOf(id) === undefined) return [Refused.lease, 0, 0];
    return this.#itemWrites.put(key, item, value, id, context);
  }

  /** Gives a key a new TTL, by putting its present value again. */
  #touch([, key, id, ttlMs]: Op<"touch">, context: WriteContext): ResultOf<Op<"touch">> | Refusal {
    const item = this.#keys.items.get(key);
    if (item === undefined) return 0 - this.#revision.number;

    const result = this.#leaseWrites.putWithTtl(key, item.value, { id, ttlMs, getsKeepAlives: false }, context);
    return isRefusal(result) ? result : this.#revision.number;
  }

  #increment([, key, by, id, ttlMs]: Op<"increment">, context: WriteContext): ResultOf<Op<"increment">> | Refusal {
    const item = this.#keys.items.get(key);
    const sum = sumOf(item?.value, by);
    if (isRefusal(sum)) return sum;

    const result = this.#putSum(key, item, sum, id, ttlMs, context);
    return isRefusal(result) ? result : [this.#revision.number, sum];
  }

  /** Applies the increment at `position` in a transaction's branch, and returns the sum. */
  *incrementInTransaction(step: IncrementStep, position: number, context: WriteContext): Steps<number | Refusal> {
    const [_kind, key, _by, _atLeast, _atMost, id, ttlMs] = step;
    if (this.#keys.hasGarbage) yield* this.#keys.makeRoom(maxGrowthOf(key, ""), context);

    const item = this.#keys.items.get(key);
    // This refusal has one more possible reason than `Refusal`, but the transaction only passes it on.
    const sum = boundedSumOf(item?.value, step, position) as number | Refusal;
    if (isRefusal(sum)) return sum;

    const result = this.#putSum(key, item, sum, id, ttlMs, context);
    return isRefusal(result) ? result : sum;
  }

  /** An increment with a TTL has both `id` and `ttlMs`. They apply only if it creates the key. */
  #putSum(
    key: string,
    item: Item | undefined,
    sum: number,
    id: number | undefined,
    ttlMs: number | undefined,
    context: WriteContext,
  ): number | Refusal {
    if (item === undefined && ttlMs !== undefined) {
      return this.#leaseWrites.putWithTtl(
        key,
        String(sum),
        { id: id as number, ttlMs, getsKeepAlives: false },
        context,
      );
    }
    return this.#itemWrites.put(key, item, String(sum), item?.lease ?? NO_LEASE, context);
  }

  /** Collects garbage until the write fits into the store's limits, or no garbage is left. */
  *makeRoom(op: KeyCommand, context: WriteContext): Steps {
    const keys = this.#keys;
    if (op[0] === OpKind.delete || !keys.hasGarbage) return;

    const key = op[OpAt.key];
    if (op[0] === OpKind.append) {
      yield* keys.makeRoom(maxGrowthOf(key, op[AppendAt.text], keys.items.get(key)?.bytes), context);
    } else if (op[0] === OpKind.increment || op[0] === OpKind.touch) {
      yield* keys.makeRoom(maxGrowthOf(key, ""), context);
    } else {
      // A put and a putIf have their value at the same position.
      yield* keys.makeRoom(maxGrowthOf(key, op[PutAt.value]), context);
    }
  }
}
