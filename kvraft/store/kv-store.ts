import { utf8Length } from "../../runtime/index.js";
import { SnapshotChunks, type StateMachine } from "../../service/index.js";
import { MAX_READ_BYTES, minClusterVersion, OpKind, QueryKind, Refused } from "../commands.js";
import type { QueryResult, LeaderOp, Query, ReadResult, Refusal, KeyValue, SimpleOp, Span } from "../commands.js";
import type { TransactionOp, TransactionResult, Value, WriteOp, WriteResult } from "../commands.js";
import { Changeset, isRemoval, removalOf, type Step } from "./changeset.js";
import { dryRunOf, withoutStoreLimits } from "./dry-run.js";
import { Fanout } from "./fanout.js";
import { History, pastOf } from "./history.js";
import type { VisibleItems } from "./item-map.js";
import {
  copyOf,
  flattenSometimes,
  holds,
  ITEM_BYTES,
  rowOf,
  sizeOf,
  Surcharge,
  unknownKind,
  type Item,
} from "./items.js";
import { Keyspace, MAX_EAGER_DELETES } from "./keyspace.js";
import { LARGE_LEASE_KEYS, type Leases } from "./leases.js";
import type { LockQueues } from "./lock-queues.js";
import {
  boundsOf,
  changesFrom,
  DEFAULT_MAX_REPLY_BYTES,
  entryAt,
  isSlowToList,
  list,
  type StoreView,
} from "./reads.js";
import { MAX_VALUE_BYTES, refusalOf, type Rules } from "./refusals.js";
import { publish, record, resultOf } from "./revisions.js";
import { encodeChunks, FORMAT, RestoredState, type Head } from "./store-snapshot.js";
import { Watchers } from "./watchers.js";

/** One slice of deferred work handles this many keys: a few milliseconds. */
const SLICE_KEYS = 2048;

/**
 * Keys with values and versions. `revision` counts the successful writes of the whole store: a put, an append, a
 * conditional put that matched, a delete of a key that was there, a transaction that changed something.
 */
export class KvStore implements StateMachine<WriteOp, WriteResult, Query, QueryResult> {
  readonly hasStableSnapshots = true;
  readonly followsClusterVersion = true;
  /** @internal */
  readonly fanout: Fanout;
  /** @internal */
  readonly watchers: Watchers;
  /** @internal Called when there is deferred work for `work`. */
  onWork: (() => void) | undefined;
  /** @deprecated Use `isHistorical`. */
  readonly isTimeless = (query: Query): boolean => this.isHistorical(query);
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

  get revision(): number {
    return this.#revision;
  }

  /** How many keys there are. */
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

  /** All keys with what is known about them, in the order of keys. Nothing may be written before the last one was taken. */
  entries(): Iterable<Readonly<Item>> {
    return this.#keys.items.from();
  }

  /** @internal Does one slice of deferred work, which changes no result. Returns whether more is left. */
  work(): boolean {
    return [this.fanout.work(), this.#keys.collect(SLICE_KEYS)].includes(true);
  }

  /** @internal Whether this is a list that might have to skip many deleted keys, which `work` has yet to purge. */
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

  // ---- questions ----------------------------------------------------------------------------------------------------------

  query(question: string): ReadResult;
  query(question: Query): QueryResult | Promise<QueryResult>;
  query(question: Query): QueryResult | Promise<QueryResult> {
    if (typeof question === "string") {
      const item = this.#keys.items.get(question);
      return item === undefined ? null : [item.value, item.version];
    }
    switch (question[0]) {
      case QueryKind.entry:
        return entryAt(this.view, question[1], question[2]);
      case QueryKind.list: {
        const [, prefix, from, to, limit, keysOnly, at] = question;
        return list(this.view, [prefix, from, to], limit, keysOnly, at);
      }
      case QueryKind.changes:
        return this.#changes(question[1], question[2]);
      case QueryKind.renewLease:
        return this.#keys.leaseOf(question[1]) === undefined ? 0 : this.leases.keep(question[1]);
    }
  }

  /** A read at a revision that is here has one answer for ever, and a watch names the revision up to which it reports. */
  isHistorical(question: Query): boolean {
    if (typeof question === "string" || question[0] === QueryKind.renewLease) return false;
    const revision = question[0] === QueryKind.list ? question[6] : question[2];
    return revision > 0 && (revision <= this.#revision || question[0] === QueryKind.changes);
  }

  /** @internal */
  get view(): StoreView {
    const [history, revision, maxReplyBytes] = [this.#history, this.#revision, this.#maxReplyBytes];
    return { items: this.#keys.items, history, revision, unknown: this.#unknown, maxReplyBytes };
  }

  #changes(prefix: string, from: number): QueryResult | Promise<QueryResult> {
    if (from === 0) return [this.#revision + 1, []];
    if (from > this.#revision) return this.watchers.wait(prefix, from);
    const page = changesFrom(this.view, prefix, from);
    return page[1]?.length === 0 ? this.watchers.wait(prefix, page[0]) : page;
  }

  // ---- commands -----------------------------------------------------------------------------------------------------------

  /** Carries out one write, or a `LeaderOp`. `WriteResult` says what its result means. */
  apply(op: WriteOp, by: Rules): WriteResult {
    this.#clusterVersion = by.rules;
    const result = this.#apply(op, by);
    this.#commit(by);
    return result;
  }

  #apply(op: WriteOp | LeaderOp, by: Rules): WriteResult {
    const keys = this.#keys;
    const { leases } = keys;
    switch (op[0]) {
      case OpKind.transaction:
        return this.#transact(op, by);
      case OpKind.grant: {
        // Those without keys take room too, and anybody may ask for them.
        const wanted = (): number => this.bytes + (by.rules < 2 ? (leases.size + 1) * ITEM_BYTES : Surcharge.lease);
        if (!keys.hasRoom(wanted, by.limits.stateBytes)) return [Refused.stateBytes, wanted(), by.limits.stateBytes];
        return keys.leaseOf(op[1]) === undefined && leases.grant(op[1], op[2], false, true, op[3]) ? 1 : 0;
      }
      case OpKind.revoke:
        return this.#revoke(op[1], by);
      case OpKind.expire:
        // Paxos can choose an earlier leader's entry after a later leader has renewed these leases.
        for (const lease of op[1] < leases.term ? [] : op[2]) {
          this.#revoke(lease, by);
          this.#commit(by);
        }
        return this.#revision;
      case OpKind.checkpoint:
        leases.checkpoint(op[1], op[2], op[3]);
        return this.#revision;
      case OpKind.putFor: {
        const [, key, value, lease, ttlMs, line] = op;
        // Only keys in a wait queue get keep-alives. Snapshots of cluster version 1 cannot tell them apart.
        const isRenewed = line !== undefined || by.rules < 2;
        if (keys.leaseOf(lease) !== undefined) return [Refused.lease, 0, 0];
        leases.grant(lease, ttlMs, true, isRenewed);
        const result = this.#put(key, keys.items.get(key), value, by, lease);
        if (typeof result !== "number") leases.take(lease);
        if (typeof result !== "number") return result;
        // The key may have carried this id already, from a lease that cluster version 1 lost.
        if (by.rules >= 2) keys.attach(keys.items.get(key) as Item);
        return line === undefined ? this.#revision : [this.#revision, keys.othersIn(line, key)];
      }
      default: {
        const result = this.#write(op, by);
        return typeof result === "number" ? resultOf(op[0], result, this.#revision) : result;
      }
    }
  }

  #write(op: SimpleOp, by: Rules): number | Refusal {
    if (op[0] === OpKind.deleteRange) return this.#deleteRange([op[1], op[2], op[3]], by);
    const item = this.#keys.items.get(op[1]);
    switch (op[0]) {
      case OpKind.put:
        if (op[3] !== undefined && this.#keys.leaseOf(op[3]) === undefined) return [Refused.lease, 0, 0];
        return this.#put(op[1], item, op[2], by, op[3]);
      case OpKind.append:
        return item === undefined ? this.#put(op[1], item, op[2], by) : this.#append(item, op[2], by);
      case OpKind.putIf: {
        const stored = item?.version ?? 0;
        return stored === op[3] ? this.#put(op[1], item, op[2], by) : 0 - stored;
      }
      case OpKind.delete:
        if (item === undefined) return 0;
        this.#delete(item, this.#next(), by);
        return item.version;
      default:
        throw unknownKind("write", (op as readonly unknown[])[0]);
    }
  }

  /** All or nothing, in one revision. */
  #transact(
    [, conditions, then, otherwise]: WriteOp & readonly [6, ...unknown[]],
    by: Rules,
  ): TransactionResult | Refusal {
    const isTrue = conditions.every((condition) => holds(condition, this.#keys.items.get(condition[0]), this.#unknown));
    const ops = isTrue ? then : otherwise;
    const dryOps = by.rules < 2 ? null : dryRunOf(ops, this.#keys);
    const foreseen = dryOps && this.#run(dryOps, withoutStoreLimits(by), isTrue, true);
    return foreseen && typeof foreseen[0] === "number" ? foreseen : this.#run(ops, by, isTrue, false);
  }

  #run(ops: readonly TransactionOp[], by: Rules, isTrue: boolean, isDry: boolean): TransactionResult | Refusal {
    const { items, leases, deletedVersion } = this.#keys;
    const revision = this.#revision;
    leases.beginTransaction();
    const results: (number | KeyValue | null)[] = [];
    let readBytes = 0;
    let refusal: Refusal | undefined;
    for (const op of ops) {
      if (op[0] === OpKind.get) readBytes += items.get(op[1])?.bytes ?? 0;
      const isTooMuch = readBytes > MAX_READ_BYTES;
      const result = isTooMuch ? ([Refused.readBytes, readBytes, MAX_READ_BYTES] as const) : this.#step(op, by);
      if (typeof result === "object" && result !== null && result.length === 3) {
        refusal = result;
        break;
      }
      results.push(result);
    }
    if (refusal !== undefined || isDry) {
      this.#keys.rollBack(this.#steps.splice(0), by.rules);
      this.#keys.deletedVersion = deletedVersion;
      this.#revision = revision;
    }
    leases.endTransaction();
    return refusal ?? [isTrue, this.#revision, results];
  }

  #step(op: TransactionOp, by: Rules): number | Refusal | KeyValue | null {
    if (op[0] !== OpKind.get) return this.#write(op, by);
    const item = this.#keys.items.get(op[1]);
    return item === undefined ? null : rowOf(item, this.#unknown);
  }

  #deleteRange(span: Span, by: Rules): number {
    const [from, to] = boundsOf(span);
    const size = this.#keys.items.countIn(from, to);
    if (size > MAX_EAGER_DELETES) this.#deleteLazily(this.#keys.cut(from, to, by.rules));
    else if (size > 0) {
      const items = this.#keys.items.from(from);
      this.#deleteAll(
        Array.from({ length: size }, () => items.next().value as Item),
        by,
      );
    }
    return size;
  }

  #revoke(lease: number, by: Rules): number {
    const keyCount = this.#keys.leaseOf(lease)?.keyCount;
    if (keyCount === undefined) return 0;
    if (keyCount > LARGE_LEASE_KEYS && by.rules >= 2) {
      this.#deleteLazily(this.#keys.hide(lease));
      return 1;
    }
    // Some of its keys may be garbage already.
    const found = (this.leases.end(lease) as string[]).map((key) => this.#keys.items.get(key));
    const items = found.filter((item): item is Item => item?.lease === lease);
    if (items.length > 0) this.#deleteAll(items, by);
    return 1;
  }

  #deleteLazily(removed: VisibleItems): void {
    this.#next();
    this.#steps.push(removalOf(removed));
    this.onWork?.();
  }

  #deleteAll(items: readonly Item[], by: Rules): void {
    const revision = this.#next();
    for (const item of items) this.#delete(item, revision, by);
  }

  #delete(item: Item, revision: number, by: Rules): void {
    const keys = this.#keys;
    this.#steps.push(pastOf(revision, item.key, item));
    // Version 0.1 began again at 1.
    if (by.rules > 0) keys.deletedVersion = Math.max(keys.deletedVersion, item.version);
    keys.delete(item);
  }

  #put(key: string, item: Item | undefined, value: Value, by: Rules, lease = 0): number | Refusal {
    const bytes = sizeOf(value);
    const refusal = refusalOf(this.#keys, key, item, { value, bytes, lease }, by);
    if (refusal !== null) return refusal;
    // The bytes came as a part of something larger, which they would keep in memory.
    const own = typeof value === "string" ? value : new Uint8Array(value);
    const revision = this.#next();
    this.#steps.push(pastOf(revision, key, item === undefined ? null : copyOf(item)));
    if (item !== undefined) return this.#change(item, own, bytes, by, lease);
    const version = this.#keys.deletedVersion + 1;
    const modified = by.rules === 0 ? 0 : revision;
    this.#keys.add({ key, value: own, bytes, version, created: modified, modified, lease });
    return version;
  }

  #append(item: Item, text: string, by: Rules): number | Refusal {
    const { key, lease, value } = item;
    if (typeof value !== "string") return [Refused.notText, 0, 0];
    const bytes = item.bytes + utf8Length(text);
    // The size comes first: V8 throws if the joined text is too long.
    if (bytes > MAX_VALUE_BYTES) return [Refused.valueBytes, bytes, Math.min(by.limits.valueBytes, MAX_VALUE_BYTES)];
    const joined = value + text;
    const refusal = refusalOf(this.#keys, key, item, { value: joined, bytes, lease }, by);
    if (refusal !== null) return refusal;
    // The history keeps only the old length. A transaction needs the old text for a rollback, and so do snapshots of version 1.
    const isBrief = by.rules >= 2 && !this.leases.isInTransaction;
    const revision = this.#next();
    this.#steps.push(
      isBrief ? pastOf(revision, key, { ...item, value: "" }, value.length) : pastOf(revision, key, copyOf(item)),
    );
    const version = this.#change(item, joined, bytes, by, lease);
    flattenSometimes(joined, version);
    return version;
  }

  #change(item: Item, value: Value, bytes: number, by: Rules, lease: number): number {
    const own = this.#keys.change(item, value, bytes, lease);
    // A server that got these writes in a snapshot of version 0.1 knows no revisions for them.
    own.modified = by.rules === 0 ? 0 : this.#revision;
    return own.version;
  }

  /** The revision of the next change: one for all that a command changes. */
  #next(): number {
    if (this.#steps.length === 0) this.#revision++;
    return this.#revision;
  }

  /** Ends the present revision, if anything has changed, and hands it to the history and the watches. */
  #commit({ limits: { historyBytes = 0 } }: Rules): void {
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

  /** The state at this moment. Each part is made when it is asked for, and writes may come in between. */
  snapshot(): Iterable<Uint8Array> {
    const { deletedVersion, items, leases } = this.#keys;
    const { oldest, changes } = this.#history.newest(this.#savedHistoryBytes);
    const common = [FORMAT, this.#revision, deletedVersion, this.#revision + 1 - oldest] as const;
    const head: Head = this.#clusterVersion < 2 ? common : [...common, leases.clockMs, leases.term];
    return encodeChunks(head, leases.snapshot(), items.copy(this.#revision).scan(), changes);
  }

  restore(parts: Iterable<Uint8Array>): void | Promise<void> {
    const restored = new RestoredState();
    if (parts instanceof SnapshotChunks && parts.areMany) return this.#restoreSlowly(parts, restored);
    for (const part of parts) restored.add(part);
    while (restored.finish());
    this.#become(restored);
  }

  async #restoreSlowly(parts: SnapshotChunks, restored: RestoredState): Promise<void> {
    // The heap may not hold two full stores. Nothing is read or written until the restore has ended.
    const { listener } = this.leases;
    [this.#keys, this.#history] = [new Keyspace(), new History()];
    this.leases.listener = listener;
    for await (const part of parts) restored.add(part);
    while (restored.finish()) await parts.pauseIfLong();
    this.#become(restored);
  }

  #become(restored: RestoredState): void {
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
