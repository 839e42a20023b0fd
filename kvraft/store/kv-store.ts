// The replicated state machine. `Keyspace` holds the current keys and leases. A command records the previous state of each key
// that it changes. That undo log rolls back a refused transaction, and on commit it feeds the `History` (old revisions) and the
// `Fanout` (watches). Replicas must agree, so behaviour that differs between cluster versions depends on `context.rules`.

import { utf8Length } from "../../runtime/index.js";
import { SnapshotChunks, type StateMachine } from "../../service/internal.js";
import { leaseOfPut, minClusterVersion, OpKind, QueryKind, Refused, ttlOfPut } from "../commands.js";
import type { QueryResult, LeaderOp, Query, ReadResult, Refusal, SimpleOp, Span } from "../commands.js";
import type { TransactionResult, Value, WriteOp, WriteResult } from "../commands.js";
import { Changeset, isRemoval, removalOf, type Step } from "./changeset.js";
import { Fanout } from "./fanout.js";
import { History, pastOf } from "./history.js";
import type { VisibleItems } from "./item-map.js";
import { copyOf, flattenSometimes, ITEM_BYTES, sizeOf, Surcharge, unknownKind } from "./items.js";
import type { Item } from "./items.js";
import { Keyspace, MAX_EAGER_DELETES } from "./keyspace.js";
import { LARGE_LEASE_KEYS, type Leases } from "./leases.js";
import type { LockQueues } from "./lock-queues.js";
import { boundsOf, changesFrom, DEFAULT_MAX_REPLY_BYTES, entryAt, isSlowToList, list } from "./reads.js";
import type { StoreView } from "./reads.js";
import { MAX_VALUE_BYTES, refusalOf, sumOf, type WriteContext } from "./refusals.js";
import { publish, record, resultOf } from "./revisions.js";
import { encodeChunks, FORMAT, RestoredState, type SnapshotHeader } from "./store-snapshot.js";
import { applyTransaction, type TransactionWrite } from "./transactions.js";
import { Watchers } from "./watchers.js";

/** One slice of deferred work handles this many keys, which takes a few milliseconds. */
const SLICE_KEYS = 2048;

type Put = Extract<SimpleOp, { readonly 0: typeof OpKind.put | typeof OpKind.putIf }>;
type NewLease = { readonly lease: number; readonly ttlMs: number; readonly isRenewed: boolean };

/** The key-value state machine, with versioned keys, leases and a history of recent changes. */
export class KvStore implements StateMachine<WriteOp, WriteResult, Query, QueryResult> {
  readonly hasStableSnapshots = true;
  readonly followsClusterVersion = true;
  /** @internal */
  readonly fanout: Fanout;
  /** @internal */
  readonly watchers: Watchers;
  /** @internal Called when there is deferred work for `work`. */
  onWork: (() => void) | undefined;
  /** @internal Called after a snapshot has replaced the state. */
  onRestore: (() => void) | undefined;
  #keys = new Keyspace();
  #history = new History();
  #revision = 0;
  /** The changes of the current revision so far. */
  readonly #steps: Step[] = [];
  readonly #savedHistoryBytes: number;
  readonly #maxReplyBytes: number;
  #clusterVersion = 0;

  /** A snapshot keeps at most `savedHistoryBytes` of the history. No write depends on the history, so servers may differ in it. */
  constructor(savedHistoryBytes = Infinity, maxReplyBytes = DEFAULT_MAX_REPLY_BYTES) {
    this.#savedHistoryBytes = savedHistoryBytes;
    this.#maxReplyBytes = maxReplyBytes;
    this.fanout = new Fanout(maxReplyBytes);
    this.watchers = new Watchers(this.fanout);
  }

  /** The number of writes that have changed the store. A transaction counts once; a failed putIf or a no-op delete does not. */
  get revision(): number {
    return this.#revision;
  }

  /** The number of keys. */
  get size(): number {
    return this.#keys.items.size;
  }

  /** The estimated memory of keys, values and leases, which `limits.stateBytes` bounds. */
  get bytes(): number {
    return this.#keys.bytesIn(this.#clusterVersion);
  }

  get historyBytes(): number {
    return this.#history.bytes;
  }

  /** @internal */
  get history(): History {
    return this.#history;
  }

  /** @internal */
  get queues(): LockQueues {
    return this.#keys.queues;
  }

  get leases(): Leases {
    return this.#keys.leases;
  }

  /** Iterates over all items in key order. The store must not be modified during the iteration. */
  entries(): Iterable<Readonly<Item>> {
    return this.#keys.items.from();
  }

  /** @internal Does one slice of deferred work, which changes no result. Returns whether more is left. */
  work(): boolean {
    return [this.fanout.work(), this.#keys.collect(SLICE_KEYS)].includes(true);
  }

  /** @internal Whether the query is a list that might have to skip many tombstones, which are not purged yet. */
  isSlowToList(query: Query): boolean {
    return this.#keys.items.hasHidden && isSlowToList(this.#keys.items, query);
  }

  minRules(op: WriteOp): number {
    return minClusterVersion(op);
  }

  onRules(clusterVersion: number): void {
    this.#clusterVersion = clusterVersion;
  }

  get #unknown(): 0 | 1 {
    return this.#clusterVersion >= 2 ? 1 : 0;
  }

  // ---- queries ------------------------------------------------------------------------------------------------------------

  query(query: string): ReadResult;
  query(query: Query): QueryResult | Promise<QueryResult>;
  query(query: Query): QueryResult | Promise<QueryResult> {
    if (typeof query === "string") {
      const item = this.#keys.items.get(query);
      return item === undefined ? null : [item.value, item.version];
    }
    switch (query[0]) {
      case QueryKind.entry:
        return entryAt(this.view, query[1], query[2]);
      case QueryKind.list: {
        const [, prefix, from, to, limit, keysOnly, at] = query;
        return list(this.view, [prefix, from, to], limit, keysOnly, at);
      }
      case QueryKind.changes:
        return this.#changes(query[1], query[2]);
      case QueryKind.renewLease:
        return this.#keys.leaseOf(query[1]) === undefined ? 0 : this.leases.keep(query[1]);
    }
  }

  /** Whether a query can skip the read barrier: a read at an applied revision, or a watch, whose reply says how far it got. */
  isHistorical(query: Query): boolean {
    return this.isTimeless(query);
  }

  /** @deprecated Use `isHistorical`, which calls this method because a subclass may override it. */
  isTimeless(query: Query): boolean {
    if (typeof query === "string" || query[0] === QueryKind.renewLease) return false;
    const revision = query[0] === QueryKind.list ? query[6] : query[2];
    return revision > 0 && (revision <= this.#revision || query[0] === QueryKind.changes);
  }

  /** @internal */
  get view(): StoreView {
    const [history, revision, maxReplyBytes] = [this.#history, this.#revision, this.#maxReplyBytes];
    const { items, leases } = this.#keys;
    const clusterVersion = this.#clusterVersion;
    return { items, leases, history, revision, clusterVersion, unknown: this.#unknown, maxReplyBytes };
  }

  #changes(prefix: string, from: number): QueryResult | Promise<QueryResult> {
    if (from === 0) return [this.#revision + 1, []];
    if (from > this.#revision) return this.watchers.wait(prefix, from);
    const page = changesFrom(this.view, prefix, from);
    return page[1]?.length === 0 ? this.watchers.wait(prefix, page[0]) : page;
  }

  // ---- commands -----------------------------------------------------------------------------------------------------------

  /** Applies one write or `LeaderOp`. See `WriteResult` for the meaning of the result. */
  apply(op: WriteOp, context: WriteContext): WriteResult {
    this.#clusterVersion = context.rules;
    const result = this.#apply(op, context);
    this.#commit(context);
    return result;
  }

  #apply(op: WriteOp | LeaderOp, context: WriteContext): WriteResult {
    const keys = this.#keys;
    const { leases } = keys;
    switch (op[0]) {
      case OpKind.transaction:
        return this.#transact(op, context);
      case OpKind.grant: {
        // A lease without keys takes memory too, and any client may request one, so it counts against the limit.
        const wanted = (): number =>
          this.bytes + (context.rules < 2 ? (leases.size + 1) * ITEM_BYTES : Surcharge.lease);
        if (!keys.hasCapacity(wanted, context.limits.stateBytes))
          return [Refused.stateBytes, wanted(), context.limits.stateBytes];
        return keys.leaseOf(op[1]) === undefined && leases.grant(op[1], op[2], false, true, op[3]) ? 1 : 0;
      }
      case OpKind.revoke:
        return this.#revoke(op[1], context);
      case OpKind.expire:
        // Ignore an expiry from an earlier term: Paxos can choose it after a later leader has renewed these leases.
        for (const lease of op[1] < leases.term ? [] : op[2]) {
          this.#revoke(lease, context);
          this.#commit(context);
        }
        return this.#revision;
      case OpKind.checkpoint:
        leases.checkpoint(op[1], op[2], op[3]);
        return this.#revision;
      case OpKind.putFor: {
        const [, key, value, lease, ttlMs, queue] = op;
        // Only lock keys get keep-alives. Snapshots of cluster version 1 cannot mark them, so there any key with a TTL may.
        const isRenewed = queue !== undefined || context.rules < 2;
        const result = this.#putFor(key, value, { lease, ttlMs, isRenewed }, context);
        if (typeof result !== "number") return result;
        return queue === undefined ? this.#revision : [this.#revision, keys.othersIn(queue, key)];
      }
      case OpKind.increment: {
        const item = keys.items.get(op[1]);
        const sum = sumOf(item?.value, op[2]);
        if (typeof sum !== "number") return sum;
        const result = this.#put(op[1], item, String(sum), context, item?.lease);
        return typeof result === "number" ? [this.#revision, sum] : result;
      }
      default: {
        const result = this.#write(op, context);
        return typeof result === "number" ? resultOf(op[0], result, this.#revision) : result;
      }
    }
  }

  #write(op: SimpleOp, context: WriteContext): number | Refusal {
    if (op[0] === OpKind.deleteRange) return this.#deleteRange([op[1], op[2], op[3]], context);
    const item = this.#keys.items.get(op[1]);
    switch (op[0]) {
      case OpKind.put:
        return this.#putWithLease(op, item, context);
      case OpKind.append:
        return item === undefined ? this.#put(op[1], item, op[2], context) : this.#append(item, op[2], context);
      case OpKind.putIf: {
        const stored = item?.version ?? 0;
        return stored === op[3] ? this.#putWithLease(op, item, context) : 0 - stored;
      }
      case OpKind.delete:
        if (item === undefined) return 0;
        this.#delete(item, this.#next(), context);
        return item.version;
      default:
        throw unknownKind("write", (op as readonly unknown[])[0]);
    }
  }

  /** Applies a transaction atomically, in one revision. */
  #transact(op: TransactionWrite, context: WriteContext): TransactionResult | Refusal {
    const { deletedVersion } = this.#keys;
    const revision = this.#revision;
    return applyTransaction(op, context, {
      keys: this.#keys,
      unknown: this.#unknown,
      write: (step, stepContext) => this.#write(step, stepContext),
      revision: () => this.#revision,
      rollBack: () => {
        this.#keys.rollBack(this.#steps.splice(0), context.rules);
        this.#keys.deletedVersion = deletedVersion;
        this.#revision = revision;
      },
    });
  }

  #deleteRange(span: Span, context: WriteContext): number {
    const [from, to] = boundsOf(span);
    const size = this.#keys.items.countIn(from, to);
    if (size > MAX_EAGER_DELETES) this.#deleteLazily(this.#keys.cut(from, to, context.rules));
    else if (size > 0) {
      const items = this.#keys.items.from(from);
      this.#deleteAll(
        Array.from({ length: size }, () => items.next().value as Item),
        context,
      );
    }
    return size;
  }

  #revoke(lease: number, context: WriteContext): number {
    const keyCount = this.#keys.leaseOf(lease)?.keyCount;
    if (keyCount === undefined) return 0;
    if (keyCount > LARGE_LEASE_KEYS && context.rules >= 2) {
      this.#deleteLazily(this.#keys.hide(lease));
      return 1;
    }
    // Some of the lease's keys may already be deleted and awaiting garbage collection.
    const found = (this.leases.end(lease) as string[]).map((key) => this.#keys.items.get(key));
    const items = found.filter((item): item is Item => item?.lease === lease);
    if (items.length > 0) this.#deleteAll(items, context);
    return 1;
  }

  #deleteLazily(removed: VisibleItems): void {
    this.#next();
    this.#steps.push(removalOf(removed));
    this.onWork?.();
  }

  #deleteAll(items: readonly Item[], context: WriteContext): void {
    const revision = this.#next();
    for (const item of items) this.#delete(item, revision, context);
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
    if (lease === undefined) return this.#put(op[1], item, op[2], context);
    const [key, value, ttlMs] = [op[1], op[2], ttlOfPut(op)];
    if (ttlMs !== undefined) return this.#putFor(key, value, { lease, ttlMs, isRenewed: false }, context);
    if (this.#keys.leaseOf(lease) === undefined) return [Refused.lease, 0, 0];
    return this.#put(key, item, value, context, lease);
  }

  /** Grants a lease that is dedicated to one key, and puts that key. */
  #putFor(key: string, value: Value, { lease, ttlMs, isRenewed }: NewLease, context: WriteContext): number | Refusal {
    const keys = this.#keys;
    const { leases } = keys;
    if (keys.leaseOf(lease) !== undefined) return [Refused.lease, 0, 0];
    leases.grant(lease, ttlMs, true, isRenewed);
    const result = this.#put(key, keys.items.get(key), value, context, lease);
    if (typeof result !== "number") leases.take(lease);
    if (typeof result !== "number") return result;
    // Attach explicitly: the put skips that if the key still has this lease id from a lease that a version 1 rollback lost.
    if (context.rules >= 2) keys.attach(keys.items.get(key) as Item);
    return result;
  }

  #put(key: string, item: Item | undefined, value: Value, context: WriteContext, lease = 0): number | Refusal {
    const bytes = sizeOf(value);
    const refusal = refusalOf(this.#keys, key, item, { value, bytes, lease }, context);
    if (refusal !== null) return refusal;
    // Copy the bytes: they are a view of a larger buffer, which they would otherwise keep alive.
    const own = typeof value === "string" ? value : new Uint8Array(value);
    const revision = this.#next();
    this.#steps.push(pastOf(revision, key, item === undefined ? null : copyOf(item)));
    if (item !== undefined) return this.#change(item, own, bytes, context, lease);
    const version = this.#keys.deletedVersion + 1;
    const modified = context.rules === 0 ? 0 : revision;
    this.#keys.add({ key, value: own, bytes, version, created: modified, modified, lease });
    return version;
  }

  #append(item: Item, text: string, context: WriteContext): number | Refusal {
    const { key, lease, value } = item;
    if (typeof value !== "string") return [Refused.notText, 0, 0];
    const bytes = item.bytes + utf8Length(text);
    // Check the size before concatenating, because V8 throws if the string gets too long.
    if (bytes > MAX_VALUE_BYTES)
      return [Refused.valueBytes, bytes, Math.min(context.limits.valueBytes, MAX_VALUE_BYTES)];
    const joined = value + text;
    const refusal = refusalOf(this.#keys, key, item, { value: joined, bytes, lease }, context);
    if (refusal !== null) return refusal;
    // The history keeps only the old length. A transaction needs the old text for a rollback, and so do snapshots of version 1.
    const isBrief = context.rules >= 2 && !this.leases.isInTransaction;
    const revision = this.#next();
    this.#steps.push(
      isBrief ? pastOf(revision, key, { ...item, value: "" }, value.length) : pastOf(revision, key, copyOf(item)),
    );
    const version = this.#change(item, joined, bytes, context, lease);
    flattenSometimes(joined, version);
    return version;
  }

  #change(item: Item, value: Value, bytes: number, context: WriteContext, lease: number): number {
    const own = this.#keys.change(item, value, bytes, lease);
    // Writes of release 0.1 get no revision, to match a replica that restored them from a 0.1 snapshot, which stores none.
    own.modified = context.rules === 0 ? 0 : this.#revision;
    return own.version;
  }

  /** Returns the revision for a change. All changes of one command share a revision. */
  #next(): number {
    if (this.#steps.length === 0) this.#revision++;
    return this.#revision;
  }

  /** Ends the present revision, if anything has changed, and hands it to the history and the watches. */
  #commit({ limits: { historyBytes = 0 } }: WriteContext): void {
    const steps = this.#steps;
    const [first] = steps;
    if (first === undefined) return;
    if (steps.length === 1 && !isRemoval(first) && this.fanout.size === 0) {
      // Most writes change one key that is not watched.
      this.#history.add(first, historyBytes);
      steps.pop();
    } else {
      const changes = new Changeset(this.#revision, steps.splice(0));
      record(changes, this.view, historyBytes);
      publish(changes, this.fanout, this.view);
    }
    // Without a server that calls `work`, the writes themselves collect the garbage.
    if (this.onWork === undefined) this.#keys.collect(1);
  }

  // ---- snapshots ----------------------------------------------------------------------------------------------------------

  /** Returns a copy-on-write snapshot of the current state. Chunks are encoded lazily, and writes may be applied in between. */
  snapshot(): Iterable<Uint8Array> {
    const { deletedVersion, floor, items, leases } = this.#keys;
    const { oldest, changes } = this.#history.newest(this.#savedHistoryBytes);
    const common = [FORMAT, this.#revision, deletedVersion, this.#revision + 1 - oldest] as const;
    const timed = [...common, leases.clockMs, leases.term] as const;
    const header: SnapshotHeader = this.#clusterVersion < 2 ? common : floor === 0 ? timed : [...timed, floor];
    return encodeChunks(header, leases.snapshot(), items.copy(this.#revision).scan(), changes);
  }

  restore(chunks: Iterable<Uint8Array>): void | Promise<void> {
    const restored = new RestoredState();
    if (chunks instanceof SnapshotChunks && chunks.areMany) return this.#restoreInSlices(chunks, restored);
    for (const chunk of chunks) restored.add(chunk);
    while (restored.finish());
    this.#install(restored);
  }

  async #restoreInSlices(chunks: SnapshotChunks, restored: RestoredState): Promise<void> {
    // The heap may not hold two full stores. Nothing is read or written until the restore has ended.
    const { listener } = this.leases;
    [this.#keys, this.#history] = [new Keyspace(), new History()];
    this.leases.listener = listener;
    for await (const chunk of chunks) restored.add(chunk);
    while (restored.finish()) await chunks.pauseIfLong();
    this.#install(restored);
  }

  #install(restored: RestoredState): void {
    const { listener } = this.leases;
    this.#keys = restored.keyspace;
    this.#history = restored.history;
    this.#revision = restored.revision;
    this.#clusterVersion = restored.clusterVersion;
    this.leases.listener = listener;
    listener?.onReplaced();
    this.onRestore?.();
    this.watchers.askAgain((prefix, from) => this.#changes(prefix, from));
  }
}
