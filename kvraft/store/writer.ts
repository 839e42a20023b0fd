// Applies the committed commands of the log to a store, for kv-store.ts. This file takes each command through the same
// three steps, and hands the middle one to the part that it is for:
//
//     1. The TTL clock advances to the command's timestamp.
//     2. The command changes keys and leases.
//     3. If a key has changed, the revision ends, and the history and the watches learn of it.
//
//     writes/key-commands.ts    what a put, an append or another write of one key means
//     writes/lease-writes.ts    creates and ends leases
//     writes/item-writes.ts     checks the limits, and changes a key
//     writes/revision.ts        numbers the changes, and can undo them
//
// An Append goes `applyQuickly` -> `KeyCommands.apply` -> `ItemWrites.append` (or `put`, for a new key). Its result
// goes back to the client's session, which caches it for retries. On the leader, service/server/waiters.ts also hands
// it to the waiting RPC, whose reply resolves the Clerk's promise.
//
// Every replica must get the same result. So a result depends only on the keyspace and the `WriteContext`, and never on
// the history, in which replicas may differ. A write that the store cannot take has a `Refusal` as its result.

import { mustPause, runToEnd, type Steps } from "../../runtime/index.js";
import { followsOldRule } from "../../service/internal.js";
import { isQuick } from "../command-table.js";
import { CheckpointAt, ExpireAt, GrantAt, OpKind, RevokeAt } from "../commands.js";
import type { Effect, LeaderOp, Refusal, ResultOf, SimpleOp, WriteOp, WriteResult } from "../commands.js";
import type { EtcdPut } from "../etcd-commands.js";
import { stampOf } from "../stamps.js";
import { applyEtcd, applyEtcdPut, type EtcdTarget } from "./etcd/writes.js";
import { maxGrowthOf } from "./items/footprint.js";
import { unknownRevisionIn, type ValueObserver } from "./items/items.js";
import type { Keyspace } from "./keyspace.js";
import { isRefusal, type WriteContext } from "./refusals.js";
import { storedCommand } from "./stored-commands.js";
import { applyTransaction, type TransactionWrite } from "./transactions.js";
import { ItemWrites } from "./writes/item-writes.js";
import { KeyCommands, type KeyCommand } from "./writes/key-commands.js";
import { LeaseWrites } from "./writes/lease-writes.js";
import { Revision, type RevisionListener } from "./writes/revision.js";

export type QuickWrite = KeyCommand | EtcdPut;
type PutFor = Extract<WriteOp, { readonly 0: typeof OpKind.putFor }>;
type Expire = Extract<LeaderOp, { readonly 0: typeof OpKind.expire }>;
type Checkpoint = Extract<LeaderOp, { readonly 0: typeof OpKind.checkpoint }>;

export interface WriterListener extends RevisionListener {
  /** Called when a command compares a stored value with an operand. */
  readonly onValueCompared: ValueObserver;
}

export class Writer {
  readonly #keys: Keyspace;
  readonly #listener: WriterListener;
  readonly #revision: Revision;
  readonly #itemWrites: ItemWrites;
  readonly #leaseWrites: LeaseWrites;
  readonly #keyCommands: KeyCommands;
  /** The operations through which etcd/writes.ts applies etcd's commands. */
  readonly #etcdTarget: EtcdTarget;

  constructor(keys: Keyspace, revisionNumber: number, listener: WriterListener) {
    const revision = new Revision(keys, revisionNumber, listener);
    const items = new ItemWrites(keys, revision);
    const leases = new LeaseWrites(keys, revision, items);

    this.#keys = keys;
    this.#listener = listener;
    this.#revision = revision;
    this.#itemWrites = items;
    this.#leaseWrites = leases;
    this.#keyCommands = new KeyCommands(keys, revision, items, leases);
    this.#etcdTarget = {
      keys,
      onValueCompared: listener.onValueCompared,
      revision: () => revision.number,
      put: (key, item, value, lease, context) => items.put(key, item, value, lease, context),
      deleteRange: (from, to, context) => items.deleteRange([/* prefix */ "", from, to], context),
      grant: (lease, ttlMs, owner, context) => leases.grant(lease, ttlMs, owner, context),
      revoke: (lease, context) => leases.revoke(lease, context),
      undo: (context) => revision.prepareRollBack(context),
    };
  }

  get revision(): number {
    return this.#revision.number;
  }

  /**
   * Whether `applyQuickly` can run a command. While the store has *garbage*, which is deleted items that are not freed
   * yet, no command is quick, because a write may have to collect that garbage to find out whether it fits.
   */
  isQuick(op: WriteOp | LeaderOp): op is QuickWrite {
    return isQuick(op) && !this.#keys.hasGarbage;
  }

  /** Has the same effect as `apply`, without the cost of a generator. Most writes go this way. */
  applyQuickly(op: QuickWrite, context: WriteContext): WriteResult {
    this.#advanceTtlClock(op, context);
    // A put through etcd's API is logged as an `etcdTxn`. No other `etcdTxn` than a single put is quick.
    const result =
      op[0] === OpKind.etcdTxn
        ? applyEtcdPut(op, context, this.#beginEtcdCommand())
        : this.#keyCommands.apply(storedCommand(op, this.#keys.encodeKey) as KeyCommand, context);

    const remainingWork = this.#revision.end(context);
    if (remainingWork !== undefined) runToEnd(remainingWork);
    return result;
  }

  /** Applies any command as a generator (`Steps`), which yields where the server may pause it for the event loop. */
  *apply(op: WriteOp | LeaderOp, context: WriteContext): Steps<WriteResult> {
    this.#advanceTtlClock(op, context);
    const result = yield* this.#dispatch(storedCommand(op, this.#keys.encodeKey), context);

    const remainingWork = this.#revision.end(context);
    if (remainingWork !== undefined) yield* remainingWork;
    return result;
  }

  /**
   * TTLs count by a replicated clock (leases/ttl-clock.ts). The leader puts its time, the *stamp*, on some commands.
   */
  #advanceTtlClock(op: WriteOp | LeaderOp, context: WriteContext): void {
    const { leases } = this.#keys;
    const hasDeadlines = !followsOldRule(context.rules, "ttlsWithoutDeadlines");
    leases.ttlClock.advance(stampOf(op), leases.leaseClock.term, hasDeadlines);
  }

  *#dispatch(op: WriteOp | LeaderOp, context: WriteContext): Steps<WriteResult> {
    switch (op[0]) {
      case OpKind.transaction:
        return yield* this.#transact(op, context);
      case OpKind.deleteRange: {
        const [, ...span] = op;
        const count = yield* this.#itemWrites.deleteRange(span, context);
        return [this.revision, count];
      }
      case OpKind.putFor:
        return yield* this.#putFor(op, context);
      case OpKind.grant:
        return yield* this.#leaseWrites.grant(op[GrantAt.lease], op[GrantAt.ttlMs], op[GrantAt.owner], context);
      case OpKind.revoke:
        return yield* this.#leaseWrites.revoke(op[RevokeAt.lease], context);

      case OpKind.etcdTxn:
      case OpKind.compact:
      case OpKind.etcdGrant:
      case OpKind.etcdRevoke:
        return yield* applyEtcd(op, context, this.#beginEtcdCommand());

      case OpKind.expire:
        return yield* this.#expire(op, context);
      case OpKind.checkpoint:
        return yield* this.#checkpoint(op, context);

      default:
        yield* this.#keyCommands.makeRoom(op, context);
        return this.#keyCommands.apply(op, context);
    }
  }

  #beginEtcdCommand(): EtcdTarget {
    this.#revision.skipZero();
    return this.#etcdTarget;
  }

  // ---- commands of several steps ------------------------------------------------------------------------------------

  /** A transaction is atomic: its steps share one revision, which is rolled back if the store refuses one of them. */
  #transact(op: TransactionWrite, context: WriteContext): Steps<ResultOf<TransactionWrite> | Refusal> {
    // A step brings its own context, because a dry run (transactions.ts) lifts the store's limits.
    return applyTransaction(op, context, {
      keys: this.#keys,
      onValueCompared: this.#listener.onValueCompared,
      unknownRevision: unknownRevisionIn(context.rules),
      write: (step, stepContext) => this.#writeInTransaction(step, stepContext),
      increment: (step, position, stepContext) => this.#keyCommands.incrementInTransaction(step, position, stepContext),
      revision: () => this.revision,
      rollBack: this.#revision.prepareRollBack(context),
    });
  }

  *#writeInTransaction(step: SimpleOp, context: WriteContext): Steps<Effect | Refusal> {
    if (step[0] === OpKind.deleteRange) {
      const [, ...span] = step;
      return yield* this.#itemWrites.deleteRange(span, context);
    }
    if (this.#keys.hasGarbage) yield* this.#keyCommands.makeRoom(step, context);
    return this.#keyCommands.applyStep(step, context);
  }

  /**
   * Puts a key with a TTL. If the key is a contender for a lock, `queue` is the prefix of the lock's wait queue, and
   * the result also says how many other keys are in that queue.
   */
  *#putFor([, key, value, id, ttlMs, queue]: PutFor, context: WriteContext): Steps<WriteResult> {
    // Of the keys with a TTL, only those of locks get keep-alives.
    const isLock = queue !== undefined;
    const getsKeepAlives = isLock || followsOldRule(context.rules, "allLeasesAreRenewed");
    yield* this.#keys.makeRoom(maxGrowthOf(key, value), context);
    const result = this.#leaseWrites.putWithTtl(key, value, { id, ttlMs, getsKeepAlives }, context);
    if (isRefusal(result)) return result;

    if (!isLock) return this.revision;
    return [this.revision, yield* this.#keys.countOthersIn(queue, key)];
  }

  // ---- the leader's own commands ------------------------------------------------------------------------------------

  /** Revokes the leases that the leader has found expired. The keys of each lease get a revision of their own. */
  *#expire(op: Expire, context: WriteContext): Steps<number> {
    // Ignore an expiry from an earlier term. The store can also run on Paxos, which may commit such an entry after a
    // later leader has renewed these leases.
    if (op[ExpireAt.term] < this.#keys.leases.leaseClock.term) return this.revision;

    for (const id of op[ExpireAt.leases]) {
      if (mustPause()) yield;
      if (op[ExpireAt.ifEmpty] === true && this.#keys.hasKeys(id)) continue;

      yield* this.#leaseWrites.revoke(id, context);
      const remainingWork = this.#revision.end(context);
      if (remainingWork !== undefined) yield* remainingWork;
    }
    return this.revision;
  }

  /** With a checkpoint, the leader records how much time has passed for the leases. */
  *#checkpoint(op: Checkpoint, context: WriteContext): Steps<number> {
    const { leases } = this.#keys;
    yield* leases.checkpoint(op[CheckpointAt.term], op[CheckpointAt.clockMs], op[CheckpointAt.renewed]);

    // `apply` has already offered this command's timestamp to the TTL clock. But that clock ignores a timestamp from a
    // term that it does not know, and a new leader's term became known only in the line above. So offer it again.
    this.#advanceTtlClock(op, context);
    leases.ttlClock.checkpoint(stampOf(op));
    return this.revision;
  }
}
