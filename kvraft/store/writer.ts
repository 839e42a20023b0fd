// Applies committed commands to the keys and leases of a store. kv-store.ts calls it for each command in the log.
//
// While a command runs, the writer records the previous state of each changed key in an *undo log*. If the store
// refuses a transaction, the undo log rolls it back. Otherwise the changes become one revision, and the listener passes
// the undo log on to the history and the watches.
//
// A command takes one of two paths. `applyQuickly` runs a write of one key without a pause. `apply` runs any command as
// a generator (`Steps`), which yields where the server may pause it. For example, an Append usually goes this way:
//
//   applyQuickly -> #applyToKey -> #writeKey -> #append, and then #endRevision
//
// The result goes back to the client's session, which caches it for retries. On the leader, service/server/waiters.ts
// also hands the result to the waiting RPC handler, whose reply resolves the Clerk's promise.
//
// Every replica must get the same result. So a result depends only on the keyspace and the `WriteContext`, and never on
// the history, in which replicas may differ.
//
// `context.rules` is the *cluster version* under which a command was logged, and `supports` says whether that version
// has a feature. A command must keep the effect that it had in its version, so each such check preserves an older
// behaviour. The commands of kvraft's release 0.1, which had no cluster versions, have the number 0.
//
// A large delete is *lazy*: its keys vanish at once, but remain in memory as *garbage* until they are collected
// (keyspace.ts). A key with a TTL has a *dedicated* lease (`isOwn`), which belongs to that key alone
// (leases/leases.ts).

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
import type { Effect, IncrementStep, LeaderOp, Refusal, ResultOf, SimpleOp, Span } from "../commands.js";
import type { WriteOp, WriteResult } from "../commands.js";
import type { EtcdPut, Int64 } from "../etcd-commands.js";
import { stampOf } from "../stamps.js";
import { removalOf, type UndoEntry } from "./history/changeset.js";
import { applyEtcd, applyEtcdPut, type EtcdTarget } from "./etcd/writes.js";
import { pastOf, WHOLE_VALUE } from "./history/change-log.js";
import type { RemovedItems } from "./item-map.js";
import { isShort } from "./items/item-record.js";
import {
  ITEM_BYTES,
  sizeOf,
  Surcharge,
  unknownKind,
  unknownRevisionIn,
  type Item,
  type ValueObserver,
} from "./items/items.js";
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
type PutFor = Extract<WriteOp, { readonly 0: typeof OpKind.putFor }>;
type Expire = Extract<LeaderOp, { readonly 0: typeof OpKind.expire }>;
type Checkpoint = Extract<LeaderOp, { readonly 0: typeof OpKind.checkpoint }>;
/** The id and the TTL of a dedicated lease that a write creates. `isRenewed` says whether it gets keep-alives. */
type NewLease = { readonly lease: number; readonly ttlMs: number; readonly isRenewed: boolean };

/**
 * Each entry of the undo log copies an item to the heap. Once the log has more entries than this, a transaction deletes
 * even its small ranges lazily, which takes one entry for a whole range.
 */
const MAX_UNDO_ENTRIES = 8192;

export interface WriterListener {
  /** Called when a command compares a stored value with an operand. */
  readonly onValueCompared: ValueObserver;
  /** Called when a bulk delete has left items for `Keyspace.collect`. */
  onGarbage(): void;
  /**
   * Called with the undo log of each revision, which the listener must empty. If the listener has more work to do,
   * it returns a generator, which the writer runs to its end.
   */
  onRevision(undoLog: UndoEntry[], context: WriteContext): Steps | undefined;
}

/**
 * Returns the result of a simple write for the client, given the store's revision after it. A negated revision tells
 * the client that a delete has found no key. This file negates with `0 - n`, because `-n` would turn 0 into -0.
 */
function resultOf(kind: SimpleOp[0], effect: Effect, revision: number): ResultOf<SimpleOp> {
  if (kind === OpKind.putIf || kind === OpKind.deleteRange) return [revision, effect];
  return kind === OpKind.delete && effect === 0 ? 0 - revision : revision;
}

export class Writer {
  readonly #keys: Keyspace;
  readonly #listener: WriterListener;
  #revision: number;
  /** The changes of the current revision so far. */
  readonly #undoLog: UndoEntry[] = [];
  /** The operations through which etcd/writes.ts applies etcd's commands. */
  readonly #etcdTarget: EtcdTarget;

  constructor(keys: Keyspace, revision: number, listener: WriterListener) {
    this.#keys = keys;
    this.#revision = revision;
    this.#listener = listener;
    this.#etcdTarget = {
      keys,
      onValueCompared: listener.onValueCompared,
      revision: () => this.#revision,
      put: (key, item, value, lease, context) => this.#put(key, item, value, context, lease),
      deleteRange: (from, to, context) => this.#deleteRange([/* prefix */ "", from, to], context),
      grant: (lease, ttlMs, owner, context) => this.#grant(lease, ttlMs, owner, context),
      revoke: (lease, context) => this.#revoke(lease, context),
      undo: (context) => this.#prepareRollBack(context),
    };
  }

  get revision(): number {
    return this.#revision;
  }

  get leases(): Leases {
    return this.#keys.leases;
  }

  /**
   * Whether `applyQuickly` can run a command. While the store has garbage, no command is quick, because a write may
   * have to collect that garbage to find out whether it fits.
   */
  isQuick(op: WriteOp | LeaderOp): op is QuickWrite {
    return isQuick(op) && !this.#keys.hasGarbage;
  }

  /** Applies a write for which `isQuick` is true, without a pause. */
  applyQuickly(op: QuickWrite, context: WriteContext): WriteResult {
    this.#advanceTtlClock(op, context);
    // A put through etcd's API is logged as an `etcdTxn`. No other `etcdTxn` than a single put is quick.
    const result =
      op[0] === OpKind.etcdTxn
        ? applyEtcdPut(op, context, this.#beginEtcdCommand())
        : this.#applyToKey(storedCommand(op, this.#keys.encodeKey) as KeyWrite, context);

    const remainingWork = this.#endRevision(context);
    if (remainingWork !== undefined) runToEnd(remainingWork);
    return result;
  }

  /** Applies any command, and yields where the server may pause it. */
  *apply(op: WriteOp | LeaderOp, context: WriteContext): Steps<WriteResult> {
    this.#advanceTtlClock(op, context);
    const result = yield* this.#dispatch(storedCommand(op, this.#keys.encodeKey), context);

    const remainingWork = this.#endRevision(context);
    if (remainingWork !== undefined) yield* remainingWork;
    return result;
  }

  *#dispatch(op: WriteOp | LeaderOp, context: WriteContext): Steps<WriteResult> {
    switch (op[0]) {
      case OpKind.transaction:
        return yield* this.#transact(op, context);
      case OpKind.etcdTxn:
      case OpKind.compact:
      case OpKind.etcdGrant:
      case OpKind.etcdRevoke:
        return yield* applyEtcd(op, context, this.#beginEtcdCommand());
      case OpKind.grant:
        return yield* this.#grant(op[GrantAt.lease], op[GrantAt.ttlMs], op[GrantAt.owner], context);
      case OpKind.revoke:
        return yield* this.#revoke(op[RevokeAt.lease], context);
      case OpKind.expire:
        return yield* this.#expire(op, context);
      case OpKind.checkpoint:
        return yield* this.#checkpoint(op, context);
      case OpKind.putFor:
        return yield* this.#putFor(op, context);
      case OpKind.deleteRange: {
        const count = (yield* this.#writeInSteps(op, context)) as number;
        return resultOf(op[0], count, this.#revision);
      }
      default:
        yield* this.#makeRoom(op, context);
        return this.#applyToKey(op, context);
    }
  }

  /**
   * Revokes the leases that the leader has found expired. The keys of each lease are deleted in a revision of their
   * own.
   */
  *#expire(op: Expire, context: WriteContext): Steps<number> {
    // Ignore an expiry from an earlier term. The store can also run on Paxos, which may commit such an entry after a
    // later leader has renewed these leases.
    if (op[ExpireAt.term] < this.leases.term) return this.#revision;

    for (const id of op[ExpireAt.leases]) {
      if (mustPause()) yield;
      if (op[ExpireAt.ifEmpty] === true && this.#keys.hasKeys(id)) continue;
      yield* this.#revoke(id, context);
      const remainingWork = this.#endRevision(context);
      if (remainingWork !== undefined) yield* remainingWork;
    }
    return this.#revision;
  }

  /** Applies a checkpoint: an entry with which the leader records how much time has passed for the leases. */
  *#checkpoint(op: Checkpoint, context: WriteContext): Steps<number> {
    const { leases } = this.#keys;
    yield* leases.checkpointInSteps(op[CheckpointAt.term], op[CheckpointAt.clockMs], op[CheckpointAt.renewed]);

    // `apply` has already offered this command's timestamp to the TTL clock. But that clock ignores a timestamp from a
    // term that it does not know, and a new leader's term became known only in the line above. So offer it again.
    this.#advanceTtlClock(op, context);
    leases.ttlClock.checkpoint(stampOf(op));
    return this.#revision;
  }

  /**
   * Applies a putFor, which puts a key for the time of a TTL. If the key is a contender for a lock, `queue` is the
   * prefix of the lock's wait queue, and the result also says how many other keys are in that queue.
   */
  *#putFor([, key, value, lease, ttlMs, queue]: PutFor, context: WriteContext): Steps<WriteResult> {
    // Only the leases of locks get keep-alives. But a snapshot of cluster version 1 cannot say which leases those are,
    // so that version treats every lease as one that may get them.
    const isRenewed = queue !== undefined || !supports(context.rules, "leaseClock");
    yield* this.#keys.makeRoom(maxGrowthOf(key, value), context);
    const result = this.#putWithTtl(key, value, { lease, ttlMs, isRenewed }, context);
    if (typeof result !== "number") return result;

    if (queue === undefined) return this.#revision;
    return [this.#revision, yield* this.#keys.countOthersIn(queue, key)];
  }

  /**
   * TTLs count by a replicated clock (leases/ttl-clock.ts). If the leader has put its timestamp, the *stamp*, on the
   * command, this advances that clock to the stamp.
   */
  #advanceTtlClock(op: WriteOp | LeaderOp, { rules }: WriteContext): void {
    const { leases } = this.#keys;
    leases.ttlClock.advance(stampOf(op), leases.term, supports(rules, "ttlDeadlines"));
  }

  /** Prepares the store for a command of etcd's API, and returns the operations that the command may use. */
  #beginEtcdCommand(): EtcdTarget {
    // To etcd's clients an empty store is at revision 1, and revision 0 means "absent".
    this.#revision ||= 1;
    return this.#etcdTarget;
  }

  /** Applies a write of one key that is a command of its own, and returns the result for the client. */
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

    const refusal = this.#putSum(key, item, sum, lease, ttlMs, context);
    if (refusal !== null) return refusal;
    return [this.#revision, sum];
  }

  /** Applies the increment at `position` in a transaction's branch, and returns the sum. */
  *#incrementStep(step: IncrementStep, position: number, context: WriteContext): Steps<number | Refusal> {
    const [_kind, key, _by, _atLeast, _atMost, lease, ttlMs] = step;
    if (this.#keys.hasGarbage) yield* this.#keys.makeRoom(maxGrowthOf(key, ""), context);
    const item = this.#keys.items.get(key);
    const sum = boundedSumOf(item?.value, step, position);
    // An increment's refusal has one more possible reason than `Refusal`, but the transaction only passes it on.
    if (typeof sum !== "number") return sum as Refusal;

    const refusal = this.#putSum(key, item, sum, lease, ttlMs, context);
    if (refusal !== null) return refusal;
    return sum;
  }

  /**
   * Stores the sum of an increment. Returns the refusal, or null on success. An increment with a TTL has both `lease`
   * and `ttlMs`, which apply only if it creates the key.
   */
  #putSum(
    key: string,
    item: Item | undefined,
    sum: number,
    lease: number | undefined,
    ttlMs: number | undefined,
    context: WriteContext,
  ): Refusal | null {
    const result =
      item === undefined && ttlMs !== undefined
        ? this.#putWithTtl(key, String(sum), { lease: lease as number, ttlMs, isRenewed: false }, context)
        : this.#put(key, item, String(sum), context, item?.lease);
    return typeof result === "number" ? null : result;
  }

  /** Gives a key a new TTL, by putting its present value again. */
  #touch([, key, lease, ttlMs]: Touch, context: WriteContext): ResultOf<Touch> | Refusal {
    const item = this.#keys.items.get(key);
    // A negated revision tells the client that the key is absent.
    if (item === undefined) return 0 - this.#revision;
    const result = this.#putWithTtl(key, item.value, { lease, ttlMs, isRenewed: false }, context);
    return typeof result === "number" ? this.#revision : result;
  }

  /** Collects garbage until the write fits into the store's limits, or no garbage is left. */
  *#makeRoom(op: KeyWrite, context: WriteContext): Steps {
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

  /** Like `#writeKey`, but it may pause. It also takes a deleteRange, whose effect is the number of deleted keys. */
  *#writeInSteps(op: SimpleOp, context: WriteContext): Steps<Effect | Refusal> {
    if (op[0] === OpKind.deleteRange) {
      const [, ...span] = op;
      return yield* this.#deleteRange(span, context);
    }
    if (this.#keys.hasGarbage) yield* this.#makeRoom(op, context);
    return this.#writeKey(op, context);
  }

  /**
   * Writes one key, and returns the write's *effect*, unless the store refuses it:
   * - put, append: the key's new version.
   * - putIf: the new version, or on a mismatch the negated stored version, which is 0 for an absent key.
   * - delete: the deleted version, or 0 if the key was absent.
   */
  #writeKey(op: Exclude<SimpleOp, DeleteRange>, context: WriteContext): Effect | Refusal {
    const item = this.#keys.items.get(op[OpAt.key]);
    switch (op[0]) {
      case OpKind.put:
        return this.#putWithLease(op, item, context);
      case OpKind.append:
        return item === undefined
          ? this.#put(op[AppendAt.key], item, op[AppendAt.text], context)
          : this.#append(item, op[AppendAt.text], context);
      case OpKind.putIf: {
        const storedVersion = item?.version ?? 0;
        return storedVersion === op[PutIfAt.version] ? this.#putWithLease(op, item, context) : 0 - storedVersion;
      }
      case OpKind.delete:
        if (item === undefined) return 0;
        this.#delete(item, this.#openRevision(), context);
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
      onValueCompared: this.#listener.onValueCompared,
      unknownRevision: unknownRevisionIn(context.rules),
      write: (step, stepContext) => this.#writeInSteps(step, stepContext),
      increment: (step, position, stepContext) => this.#incrementStep(step, position, stepContext),
      revision: () => this.#revision,
      rollBack: this.#prepareRollBack(context),
    });
  }

  /** Returns a function that undoes the current command. Call this before the command's first write. */
  #prepareRollBack(context: WriteContext): () => Steps {
    const { deletedVersion } = this.#keys;
    const revision = this.#revision;
    return () => this.#rollBack(deletedVersion, revision, context);
  }

  *#rollBack(deletedVersion: number, revision: number, context: WriteContext): Steps {
    yield* this.#keys.rollBack(this.#undoLog.splice(0), context.rules);
    this.#keys.deletedVersion = deletedVersion;
    this.#revision = revision;
  }

  /** Grants a lease that keys can share. Returns 1 if it was granted, and 0 if the id is in use. */
  *#grant(id: Int64, ttlMs: number, owner: string | undefined, context: WriteContext): Steps<number | Refusal> {
    const keys = this.#keys;

    // A lease without keys takes memory too.
    yield* keys.makeRoom(this.#growthByGrant(context.rules), context);
    const refusal = this.#refusalOfGrant(context);
    if (refusal !== null) return refusal;

    if (keys.leaseOf(id) !== undefined) return 0;
    const isGranted = keys.leases.grant(id, ttlMs, /* isOwn */ false, /* isRenewed */ true, owner);
    return isGranted ? 1 : 0;
  }

  /** Checks one more lease against the limits of the store's size and of its heap. */
  #refusalOfGrant(context: WriteContext): Refusal | null {
    const keys = this.#keys;
    const { rules, limits } = context;
    const sizeAfterGrant = (): number => keys.bytesIn(rules) + this.#growthByGrant(rules);
    const fits = keys.collectUntilWithin(sizeAfterGrant, limits.stateBytes);
    if (!fits) return [Refused.stateBytes, sizeAfterGrant(), limits.stateBytes];
    return heapRefusalOf(keys, Surcharge.lease, context);
  }

  /**
   * Returns what a grant must find room for, on top of the store's size. In cluster version 1 that size includes no
   * leases, so the existing ones are added here too.
   */
  #growthByGrant(clusterVersion: number): number {
    return supports(clusterVersion, "surcharges") ? Surcharge.lease : (this.leases.size + 1) * ITEM_BYTES;
  }

  /** Deletes the keys in a span, and returns their number. */
  *#deleteRange(span: Span, context: WriteContext): Steps<number> {
    const [from, to] = boundsOf(span);
    const size = this.#keys.items.countIn(from, to);
    // The undo log has a limit only from cluster version 4 ("packedPages") on.
    const isUndoLogFull = this.#undoLog.length > MAX_UNDO_ENTRIES && supports(context.rules, "packedPages");
    // A single key takes one entry of the undo log either way, so it is never deleted lazily.
    const isLazy = size > MAX_EAGER_DELETES || (isUndoLogFull && size > 1);

    if (isLazy) {
      this.#recordLazyDelete(yield* this.#keys.cut(from, to, context.rules));
    } else if (size > 0) {
      // Gather the items first, because the map must not change during an iteration.
      const items: Item[] = [];
      for (const item of this.#keys.items.from(from)) {
        items.push(item);
        if (items.length === size) break;
        if (mustPause()) yield;
      }
      for (const item of items) {
        this.#delete(item, this.#openRevision(), context);
        if (mustPause()) yield;
      }
    }
    return size;
  }

  /** Revokes a lease and deletes its keys. Returns 1 if the lease existed, and otherwise 0. */
  *#revoke(id: Int64, context: WriteContext): Steps<number> {
    const keyCount = this.#keys.leaseOf(id)?.keyCount;
    if (keyCount === undefined) return 0;

    if (keyCount > LARGE_LEASE_KEYS && supports(context.rules, "boundedWork")) {
      this.#recordLazyDelete(yield* this.#keys.revokeLazily(id));
      return 1;
    }

    const lease = this.leases.take(id) as Granted;
    for (const key of lease.keysFrom("")) {
      // Some of the lease's keys may already be deleted and awaiting garbage collection.
      const item = this.#keys.items.get(key);
      if (item?.lease === id) this.#delete(item, this.#openRevision(), context);
      if (mustPause()) yield;
    }
    return 1;
  }

  /** Records a lazy delete, whose items the keyspace has just turned into garbage. */
  #recordLazyDelete(removed: RemovedItems): void {
    this.#openRevision();
    this.#undoLog.push(removalOf(removed));
    this.#listener.onGarbage();
  }

  #delete(item: Item, revision: number, context: WriteContext): void {
    const keys = this.#keys;
    this.#undoLog.push(pastOf(revision, item.key, item));
    // New keys start above `deletedVersion`, so that no version is reused. A write of release 0.1 must not raise it,
    // because in that release the version of a recreated key restarted at 1.
    if (context.rules > 0) keys.deletedVersion = Math.max(keys.deletedVersion, item.version);
    keys.delete(item);
  }

  /** Puts a key with what the command asks for: no lease, the key's present lease, a TTL, or an existing lease. */
  #putWithLease(op: Put, item: Item | undefined, context: WriteContext): number | Refusal {
    const lease = leaseOfPut(op);
    const key = op[OpAt.key];
    const value = op[PutAt.value];
    if (lease === undefined) return this.#put(key, item, value, context, keepsLease(op) ? item?.lease : 0);

    const ttlMs = ttlOfPut(op);
    if (ttlMs !== undefined) return this.#putWithTtl(key, value, { lease, ttlMs, isRenewed: false }, context);
    if (this.#keys.leaseOf(lease) === undefined) return [Refused.lease, 0, 0];
    return this.#put(key, item, value, context, lease);
  }

  /** Grants a dedicated lease with this TTL, and puts the key with that lease. Returns the key's new version. */
  #putWithTtl(
    key: string,
    value: StoredValue,
    { lease, ttlMs, isRenewed }: NewLease,
    context: WriteContext,
  ): number | Refusal {
    const keys = this.#keys;
    const { leases } = keys;
    if (keys.leaseOf(lease) !== undefined) return [Refused.lease, 0, 0];
    const item = keys.items.get(key);

    // The lease can be a packed record only if it gets no keep-alives, and if the TTL clock has accepted this command's
    // timestamp, which sets `epoch`. Otherwise it is a JavaScript object, which needs room on the heap.
    const isObject = isRenewed || leases.ttlClock.epoch === undefined;
    const refusal = isObject ? leaseObjectRefusalOf(keys, item, context) : null;
    if (refusal !== null) return refusal;

    leases.grant(lease, ttlMs, /* isOwn */ true, isRenewed);
    const result = this.#put(key, item, value, context, lease);
    if (typeof result !== "number") {
      // The put was refused, so remove its lease again.
      leases.take(lease);
      return result;
    }

    // A put attaches the key only if its lease id changes. In one rare case it does not change: a rollback in cluster
    // version 1 has dropped an earlier lease with this id, and left the id on the key. Later versions repair that here.
    if (item?.lease === lease && supports(context.rules, "leaseClock")) keys.attach(keys.items.get(key) as Item);
    return result;
  }

  /** Creates or overwrites a key, and returns its new version. `item` is the key's present item. Lease 0 means none. */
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

    // The store needs its own copy of the value, which `toStored` makes. But from cluster version 2 on (`isUpgraded`),
    // the B+tree copies a short item anyway. And a touch puts the value that is stored already.
    const isCopiedByTree = isShort(key, bytes) && this.#keys.isUpgraded;
    const needsCopy = !isCopiedByTree && value !== item?.value;
    const stored = needsCopy ? toStored(value, bytes) : value;

    const revision = this.#openRevision();
    this.#undoLog.push(pastOf(revision, key, item ?? null));
    if (item !== undefined) return this.#overwrite(item, stored, bytes, context, lease);

    const version = this.#keys.deletedVersion + 1;
    // A write of release 0.1 gets no revision; see `#overwrite`.
    const modified = context.rules === 0 ? 0 : revision;
    // etcd counts a key's versions from 1, so its clients see `version - base`. Snapshots of cluster version 1 cannot
    // store a base.
    const base = supports(context.rules, "etcdApi") ? version - 1 : 0;
    this.#keys.add({ key, value: stored, bytes, version, base, created: modified, modified, lease });
    return version;
  }

  /** Appends to the text of an existing key, and returns the key's new version. */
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

    // The old text is a prefix of the new text, so the undo log usually records only its length. The whole text is
    // needed in cluster version 1, whose snapshots hold it, and in a transaction, which may be rolled back. The lease
    // table is the one part of the store that tracks whether a transaction is open.
    const recordsOnlyLength = supports(context.rules, "boundedWork") && !this.leases.isInTransaction;
    const revision = this.#openRevision();
    this.#undoLog.push(pastOf(revision, key, item, recordsOnlyLength ? value.length : WHOLE_VALUE));
    return this.#overwrite(item, joined, bytes, context, lease);
  }

  /** Replaces an existing item with its next version, and returns that version. */
  #overwrite(item: Item, value: StoredValue, bytes: number, context: WriteContext, lease: Int64): number {
    const { key, base, created } = item;
    const version = item.version + 1;
    // Writes of release 0.1 get no revision, to match a replica that restored them from a 0.1 snapshot, which stores
    // none.
    const modified = context.rules === 0 ? 0 : this.#revision;
    this.#keys.change(item, { key, value, bytes, version, base, created, modified, lease });
    return version;
  }

  /** Returns the revision for a change. The first change starts a new revision, which lasts until `#endRevision`. */
  #openRevision(): number {
    if (this.#undoLog.length === 0) this.#revision++;
    return this.#revision;
  }

  /** Hands the undo log to the listener, if anything has changed. Returns the listener's remaining work. */
  #endRevision(context: WriteContext): Steps | undefined {
    return this.#undoLog.length > 0 ? this.#listener.onRevision(this.#undoLog, context) : undefined;
  }
}
