// Applies commands to the keys and leases of a store.
//
// A command records the previous state of each key that it changes. That undo log rolls back a refused transaction, and
// otherwise becomes the command's revision. Results depend only on the keyspace and the `WriteContext`, never on the
// history, in which servers may differ. `context.rules` is the cluster version, or 0 for a write of release 0.1.
//
// A command runs as a generator (`Steps`), which yields where the server may pause it. `#steps` is something else: the
// undo log. *Garbage* is the items of a large delete, which are freed later (keyspace.ts). A command that
// command-table.ts marks as quick runs without pauses.
//
// An Append ends here. Its session caches the result, and on the leader service/server/rsm.ts hands that to the waiting
// handler, whose reply resolves the Clerk's promise.

import { chargeBytes, mustPause, runToEnd, utf8Length, type Steps } from "../../runtime/index.js";
import { supports } from "../../service/internal.js";
import { isQuick } from "../command-table.js";
import {
  AppendAt,
  CheckpointAt,
  ExpireAt,
  GrantAt,
  keepsLease,
  leaseOfPut,
  OpAt,
  OpKind,
  PutAt,
  PutIfAt,
  Refused,
  RevokeAt,
  ttlOfPut,
} from "../commands.js";
import type { IncrementStep, LeaderOp, Refusal, ResultOf, SimpleOp, Span, WriteOp, WriteResult } from "../commands.js";
import type { EtcdPut, Int64 } from "../etcd-commands.js";
import { stampOf } from "../stamps.js";
import { removalOf, type Step } from "./history/changeset.js";
import { applyEtcd, applyEtcdPut, type EtcdTarget } from "./etcd/writes.js";
import { pastOf } from "./history/change-log.js";
import type { RemovedItems } from "./item-map.js";
import { isShort } from "./items/item-record.js";
import { ITEM_BYTES, sizeOf, Surcharge, unknownKind, type Item, type ValueObserver } from "./items/items.js";
import { maxGrowthOf } from "./items/footprint.js";
import { MAX_EAGER_DELETES, type Keyspace } from "./keyspace.js";
import { LARGE_LEASE_KEYS, type Granted, type Leases } from "./leases/leases.js";
import { boundsOf } from "./reads.js";
import {
  boundedSumOf,
  heapRefusalOf,
  leaseObjectRefusalOf,
  MAX_VALUE_BYTES,
  refusalOf,
  sumOf,
  type WriteContext,
} from "./refusals.js";
import { resultOf } from "./revisions.js";
import { storedCommand } from "./stored-commands.js";
import { appended, isStoredText, toStored, type StoredValue } from "./items/stored-value.js";
import { applyTransaction, type TransactionWrite } from "./transactions.js";

type Put = Extract<SimpleOp, { readonly 0: typeof OpKind.put | typeof OpKind.putIf }>;
/** A write of one key. If the store has no garbage, its work is bounded by the size of the write. */
type KeyWrite = Exclude<SimpleOp, DeleteRange> | Increment | Touch;
type Increment = Extract<WriteOp, { readonly 0: typeof OpKind.increment }>;
type Touch = Extract<WriteOp, { readonly 0: typeof OpKind.touch }>;
export type QuickWrite = KeyWrite | EtcdPut;
type DeleteRange = Extract<SimpleOp, { readonly 0: typeof OpKind.deleteRange }>;
type NewLease = { readonly lease: number; readonly ttlMs: number; readonly isRenewed: boolean };

/** The undo log copies each item to the heap. Beyond this many, a transaction deletes even its small ranges lazily. */
const MAX_COPIED_STEPS = 8192;

export interface WriterListener {
  readonly onValue: ValueObserver;
  /** Called when a bulk delete has left items for `Keyspace.collect`. */
  onGarbage(): void;
  /**
   * Called with the undo log of each revision, which the listener must empty. It returns the rest of its work, if any.
   */
  onRevision(steps: Step[], context: WriteContext): Steps | undefined;
}

export class Writer {
  readonly #keys: Keyspace;
  readonly #listener: WriterListener;
  #revision: number;
  /** The changes of the current revision so far. */
  readonly #steps: Step[] = [];
  readonly #etcdTarget: EtcdTarget;

  constructor(keys: Keyspace, revision: number, listener: WriterListener) {
    this.#keys = keys;
    this.#revision = revision;
    this.#listener = listener;
    this.#etcdTarget = {
      keys,
      onValue: listener.onValue,
      revision: () => this.#revision,
      put: (key, item, value, lease, context) => this.#put(key, item, value, context, lease),
      deleteRange: (from, to, context) => this.#deleteRange(["", from, to], context),
      grant: (lease, ttlMs, owner, context) => this.#grant(lease, ttlMs, owner, context),
      revoke: (lease, context) => this.#revoke(lease, context),
      undo: (context) => this.#undo(context),
    };
  }

  get revision(): number {
    return this.#revision;
  }

  get leases(): Leases {
    return this.#keys.leases;
  }

  /**
   * Whether a command needs no steps. A write to a store with garbage may have to collect it to find out whether it
   * fits.
   */
  isQuick(op: WriteOp | LeaderOp): op is QuickWrite {
    return isQuick(op) && !this.#keys.hasGarbage;
  }

  applyQuickly(op: QuickWrite, context: WriteContext): WriteResult {
    this.#takeStamp(op, context);
    const result =
      op[0] === OpKind.etcdTxn
        ? applyEtcdPut(op, context, this.#forEtcd())
        : this.#applyToKey(storedCommand(op, this.#keys.encodeKey) as KeyWrite, context);
    const rest = this.#commit(context);
    if (rest !== undefined) runToEnd(rest);
    return result;
  }

  *apply(op: WriteOp | LeaderOp, context: WriteContext): Steps<WriteResult> {
    this.#takeStamp(op, context);
    const result = yield* this.#apply(storedCommand(op, this.#keys.encodeKey), context);
    const rest = this.#commit(context);
    if (rest !== undefined) yield* rest;
    return result;
  }

  *#apply(op: WriteOp | LeaderOp, context: WriteContext): Steps<WriteResult> {
    const keys = this.#keys;
    const { leases } = keys;
    switch (op[0]) {
      case OpKind.transaction:
        return yield* this.#transact(op, context);
      case OpKind.etcdTxn:
      case OpKind.compact:
      case OpKind.etcdGrant:
      case OpKind.etcdRevoke:
        return yield* applyEtcd(op, context, this.#forEtcd());
      case OpKind.grant:
        return yield* this.#grant(op[GrantAt.lease], op[GrantAt.ttlMs], op[GrantAt.owner], context);
      case OpKind.revoke:
        return yield* this.#revoke(op[RevokeAt.lease], context);
      case OpKind.expire:
        // Ignore an expiry from an earlier term: Paxos can choose it after a later leader has renewed these leases.
        for (const id of op[ExpireAt.term] < leases.term ? [] : op[ExpireAt.leases]) {
          if (mustPause()) yield;
          if (op[ExpireAt.ifEmpty] === true && keys.hasKeys(id)) continue;
          yield* this.#revoke(id, context);
          yield* this.#commit(context) ?? [];
        }
        return this.#revision;
      case OpKind.checkpoint:
        yield* leases.checkpointInSteps(op[CheckpointAt.term], op[CheckpointAt.clockMs], op[CheckpointAt.renewed]);
        // The stamp of a term's first checkpoint counts only now that the term is known.
        this.#takeStamp(op, context);
        leases.ttlClock.checkpoint(stampOf(op));
        return this.#revision;
      case OpKind.putFor: {
        const [, key, value, lease, ttlMs, queue] = op;
        // Only the keys of locks get keep-alives. Snapshots of cluster version 1 cannot mark those keys, so in that
        // version every key with a TTL counts as renewed.
        const isRenewed = queue !== undefined || !supports(context.rules, "leaseClock");
        yield* keys.makeRoom(maxGrowthOf(key, value), context);
        const result = this.#putFor(key, value, { lease, ttlMs, isRenewed }, context);
        if (typeof result !== "number") return result;
        return queue === undefined ? this.#revision : [this.#revision, yield* keys.othersIn(queue, key)];
      }
      case OpKind.deleteRange: {
        const count = (yield* this.#write(op, context)) as number;
        return resultOf(op[0], count, this.#revision);
      }
      default:
        yield* this.#makeRoom(op, context);
        return this.#applyToKey(op, context);
    }
  }

  /** Advances the clock of TTLs by the leader's timestamp on the command, if it has one (stamps.ts). */
  #takeStamp(op: WriteOp | LeaderOp, { rules }: WriteContext): void {
    const { leases } = this.#keys;
    leases.ttlClock.advance(stampOf(op), leases.term, supports(rules, "ttlDeadlines"));
  }

  #forEtcd(): EtcdTarget {
    // To etcd's clients an empty store is at revision 1, and revision 0 means "absent".
    this.#revision ||= 1;
    return this.#etcdTarget;
  }

  #applyToKey(op: KeyWrite, context: WriteContext): WriteResult {
    if (op[0] === OpKind.increment) return this.#increment(op, context);
    if (op[0] === OpKind.touch) return this.#touch(op, context);
    const result = this.#writeKey(op, context);
    return typeof result === "number" ? resultOf(op[0], result, this.#revision) : result;
  }

  #increment([, key, by, lease, ttlMs]: Increment, context: WriteContext): ResultOf<Increment> | Refusal {
    const item = this.#keys.items.get(key);
    const sum = sumOf(item?.value, by);
    if (typeof sum !== "number") return sum;
    return this.#putSum(key, item, sum, [lease, ttlMs], context) ?? [this.#revision, sum];
  }

  *#incrementStep(step: IncrementStep, position: number, context: WriteContext): Steps<number | Refusal> {
    const [, key, , , , lease, ttlMs] = step;
    if (this.#keys.hasGarbage) yield* this.#keys.makeRoom(maxGrowthOf(key, ""), context);
    const item = this.#keys.items.get(key);
    const sum = boundedSumOf(item?.value, step, position);
    // The exported type `Refusal` lacks the reason `OUT_OF_BOUNDS`, but has the same shape.
    if (typeof sum !== "number") return sum as Refusal;
    return this.#putSum(key, item, sum, [lease, ttlMs], context) ?? sum;
  }

  /** Stores the sum of an increment, and returns null unless that is refused. Only a new key gets the TTL. */
  #putSum(
    key: string,
    item: Item | undefined,
    sum: number,
    [lease, ttlMs]: readonly (number | undefined)[],
    context: WriteContext,
  ): Refusal | null {
    const result =
      item === undefined && ttlMs !== undefined
        ? this.#putFor(key, String(sum), { lease: lease as number, ttlMs, isRenewed: false }, context)
        : this.#put(key, item, String(sum), context, item?.lease);
    return typeof result === "number" ? null : result;
  }

  #touch([, key, lease, ttlMs]: Touch, context: WriteContext): ResultOf<Touch> | Refusal {
    const item = this.#keys.items.get(key);
    // A negated revision tells the client that the key is absent.
    if (item === undefined) return 0 - this.#revision;
    const result = this.#putFor(key, item.value, { lease, ttlMs, isRenewed: false }, context);
    return typeof result === "number" ? this.#revision : result;
  }

  *#makeRoom(op: KeyWrite, context: WriteContext): Steps {
    const keys = this.#keys;
    if (op[0] === OpKind.delete || !keys.hasGarbage) return;
    const oldBytes = op[0] === OpKind.append ? keys.items.get(op[AppendAt.key])?.bytes : 0;
    const value = op[0] === OpKind.increment || op[0] === OpKind.touch ? "" : op[PutAt.value];
    yield* keys.makeRoom(maxGrowthOf(op[OpAt.key], value, oldBytes), context);
  }

  *#write(op: SimpleOp, context: WriteContext): Steps<number | Refusal> {
    if (op[0] === OpKind.deleteRange) {
      const [, ...span] = op;
      return yield* this.#deleteRange(span, context);
    }
    if (this.#keys.hasGarbage) yield* this.#makeRoom(op, context);
    return this.#writeKey(op, context);
  }

  #writeKey(op: Exclude<SimpleOp, DeleteRange>, context: WriteContext): number | Refusal {
    const item = this.#keys.items.get(op[OpAt.key]);
    switch (op[0]) {
      case OpKind.put:
        return this.#putWithLease(op, item, context);
      case OpKind.append:
        return item === undefined
          ? this.#put(op[AppendAt.key], item, op[AppendAt.text], context)
          : this.#append(item, op[AppendAt.text], context);
      case OpKind.putIf: {
        const stored = item?.version ?? 0;
        return stored === op[PutIfAt.version] ? this.#putWithLease(op, item, context) : 0 - stored;
      }
      case OpKind.delete:
        if (item === undefined) return 0;
        this.#delete(item, this.#next(), context);
        return item.version;
      default:
        // `satisfies never` makes the compiler ask for a case when a kind of write is added.
        throw unknownKind("write", (op satisfies never as readonly unknown[])[0]);
    }
  }

  /** Applies a transaction atomically, in one revision. */
  #transact(op: TransactionWrite, context: WriteContext): Steps<ResultOf<TransactionWrite> | Refusal> {
    return applyTransaction(op, context, {
      keys: this.#keys,
      onValue: this.#listener.onValue,
      unknown: supports(context.rules, "etcdApi") ? 1 : 0,
      write: (step, stepContext) => this.#write(step, stepContext),
      increment: (step, position, stepContext) => this.#incrementStep(step, position, stepContext),
      revision: () => this.#revision,
      rollBack: this.#undo(context),
    });
  }

  /** Returns a function that undoes the current command. Call this before the command's first write. */
  #undo(context: WriteContext): () => Steps {
    const { deletedVersion } = this.#keys;
    const revision = this.#revision;
    return () => this.#rollBack(deletedVersion, revision, context);
  }

  *#rollBack(deletedVersion: number, revision: number, context: WriteContext): Steps {
    yield* this.#keys.rollBack(this.#steps.splice(0), context.rules);
    this.#keys.deletedVersion = deletedVersion;
    this.#revision = revision;
  }

  *#grant(id: Int64, ttlMs: number, owner: string | undefined, context: WriteContext): Steps<number | Refusal> {
    const keys = this.#keys;
    const { leases } = keys;
    // A lease without keys takes memory too, so it counts against the limit.
    const wanted = (): number =>
      keys.bytesIn(context.rules) +
      (supports(context.rules, "surcharges") ? Surcharge.lease : (leases.size + 1) * ITEM_BYTES);
    yield* keys.makeRoom(wanted() - keys.bytesIn(context.rules), context);
    if (!keys.hasCapacity(wanted, context.limits.stateBytes)) {
      return [Refused.stateBytes, wanted(), context.limits.stateBytes];
    }
    const refusal = heapRefusalOf(keys, Surcharge.lease, context);
    if (refusal !== null) return refusal;
    return keys.leaseOf(id) === undefined && leases.grant(id, ttlMs, false, true, owner) ? 1 : 0;
  }

  *#deleteRange(span: Span, context: WriteContext): Steps<number> {
    const [from, to] = boundsOf(span);
    const size = this.#keys.items.countIn(from, to);
    const isUndoLogFull = this.#steps.length > MAX_COPIED_STEPS && supports(context.rules, "packedPages");
    if (size > (isUndoLogFull ? 1 : MAX_EAGER_DELETES)) {
      this.#deleteLazily(yield* this.#keys.cut(from, to, context.rules));
    } else if (size > 0) {
      // The map must not change during an iteration.
      const items: Item[] = [];
      for (const item of this.#keys.items.from(from)) {
        if (items.push(item) === size) break;
        if (mustPause()) yield;
      }
      for (const item of items) {
        this.#delete(item, this.#next(), context);
        if (mustPause()) yield;
      }
    }
    return size;
  }

  *#revoke(id: Int64, context: WriteContext): Steps<number> {
    const keyCount = this.#keys.leaseOf(id)?.keyCount;
    if (keyCount === undefined) return 0;
    if (keyCount > LARGE_LEASE_KEYS && supports(context.rules, "boundedWork")) {
      this.#deleteLazily(yield* this.#keys.hide(id));
      return 1;
    }
    const lease = this.leases.take(id) as Granted;
    for (const key of lease.keysFrom("")) {
      // Some of the lease's keys may already be deleted and awaiting garbage collection.
      const item = this.#keys.items.get(key);
      if (item?.lease === id) this.#delete(item, this.#next(), context);
      if (mustPause()) yield;
    }
    return 1;
  }

  #deleteLazily(removed: RemovedItems): void {
    this.#next();
    this.#steps.push(removalOf(removed));
    this.#listener.onGarbage();
  }

  #delete(item: Item, revision: number, context: WriteContext): void {
    const keys = this.#keys;
    this.#steps.push(pastOf(revision, item.key, item));
    // In release 0.1, the version of a recreated key restarted at 1.
    if (context.rules > 0) keys.deletedVersion = Math.max(keys.deletedVersion, item.version);
    keys.delete(item);
  }

  #putWithLease(op: Put, item: Item | undefined, context: WriteContext): number | Refusal {
    const lease = leaseOfPut(op);
    const key = op[OpAt.key];
    const value = op[PutAt.value];
    if (lease === undefined) return this.#put(key, item, value, context, keepsLease(op) ? item?.lease : 0);
    const ttlMs = ttlOfPut(op);
    if (ttlMs !== undefined) return this.#putFor(key, value, { lease, ttlMs, isRenewed: false }, context);
    if (this.#keys.leaseOf(lease) === undefined) return [Refused.lease, 0, 0];
    return this.#put(key, item, value, context, lease);
  }

  /** Grants a lease that is dedicated to one key, and puts that key. */
  #putFor(
    key: string,
    value: StoredValue,
    { lease, ttlMs, isRenewed }: NewLease,
    context: WriteContext,
  ): number | Refusal {
    const keys = this.#keys;
    const { leases } = keys;
    if (keys.leaseOf(lease) !== undefined) return [Refused.lease, 0, 0];
    const item = keys.items.get(key);
    // A lease that counts by the clock of TTLs is packed into a page. Any other is an object, which needs room on the
    // heap.
    const isObject = isRenewed || leases.ttlClock.epoch === undefined;
    const refusal = isObject ? leaseObjectRefusalOf(keys, item, context) : null;
    if (refusal !== null) return refusal;
    leases.grant(lease, ttlMs, true, isRenewed);
    const result = this.#put(key, item, value, context, lease);
    if (typeof result !== "number") leases.take(lease);
    if (typeof result !== "number") return result;
    // Attach explicitly: the put skips that if the key still has this lease id from a lease that a version 1 rollback
    // lost.
    if (item?.lease === lease && supports(context.rules, "leaseClock")) keys.attach(keys.items.get(key) as Item);
    return result;
  }

  #put(
    key: string,
    item: Item | undefined,
    value: StoredValue,
    context: WriteContext,
    lease: Int64 = 0,
  ): number | Refusal {
    chargeBytes(value.length);
    const bytes = sizeOf(value);
    const refusal = refusalOf(this.#keys, item, { key, value, bytes, lease }, context);
    if (refusal !== null) return refusal;
    // A page copies a short value itself, and a touch writes the value that is stored already.
    const own =
      (isShort(key, bytes) && this.#keys.isUpgraded) || value === item?.value ? value : toStored(value, bytes);
    const revision = this.#next();
    this.#steps.push(pastOf(revision, key, item ?? null));
    if (item !== undefined) return this.#change(item, own, bytes, context, lease);
    const version = this.#keys.deletedVersion + 1;
    const modified = context.rules === 0 ? 0 : revision;
    // Snapshots of cluster version 1 cannot store the base, which is the key's version before its creation.
    const base = supports(context.rules, "etcdApi") ? version - 1 : 0;
    this.#keys.add({ key, value: own, bytes, version, base, created: modified, modified, lease });
    return version;
  }

  #append(item: Item, text: string, context: WriteContext): number | Refusal {
    const { key, lease, value } = item;
    if (!isStoredText(value)) return [Refused.notText, 0, 0];
    chargeBytes(text.length);
    const bytes = item.bytes + utf8Length(text);
    // Check the size before concatenating, because V8 throws if the string gets too long.
    if (bytes > MAX_VALUE_BYTES) {
      return [Refused.valueBytes, bytes, Math.min(context.limits.valueBytes, MAX_VALUE_BYTES)];
    }
    const joined = appended(value, text, bytes);
    const refusal = refusalOf(this.#keys, item, { key, value: joined, bytes, lease }, context);
    if (refusal !== null) return refusal;
    // The history keeps only the old length. A transaction needs the old text for a rollback, and so do snapshots of
    // version 1.
    const isBrief = supports(context.rules, "boundedWork") && !this.leases.isInTransaction;
    const revision = this.#next();
    this.#steps.push(pastOf(revision, key, item, isBrief ? value.length : -1));
    return this.#change(item, joined, bytes, context, lease);
  }

  #change(item: Item, value: StoredValue, bytes: number, context: WriteContext, lease: Int64): number {
    const { key, base, created } = item;
    const version = item.version + 1;
    // Writes of release 0.1 get no revision, to match a replica that restored them from a 0.1 snapshot, which stores
    // none.
    const modified = context.rules === 0 ? 0 : this.#revision;
    this.#keys.change(item, { key, value, bytes, version, base, created, modified, lease });
    return version;
  }

  /** Returns the revision for a change. All changes of one command share a revision. */
  #next(): number {
    if (this.#steps.length === 0) this.#revision++;
    return this.#revision;
  }

  /** Ends the present revision, if anything has changed. */
  #commit(context: WriteContext): Steps | undefined {
    return this.#steps.length > 0 ? this.#listener.onRevision(this.#steps, context) : undefined;
  }
}
