import { utf8Length } from "../runtime/index.js";
import { SnapshotParts, type ApplyContext, type StateLimits, type StateMachine } from "../service/index.js";
import { isInLine, MAX_READ_BYTES, minClusterVersion, OpKind, QuestionKind, Refused } from "./commands.js";
import type {
  Answer,
  Effect,
  Question,
  ReadResult,
  Refusal,
  Row,
  SimpleOp,
  Span,
  TransactionOp,
  TransactionResult,
  Value,
  WriteOp,
  WriteResult,
} from "./commands.js";
import { History, pastOf, type Now, type Past } from "./history.js";
import {
  copyOf,
  costOf,
  holds,
  ITEM_BYTES,
  rowOf,
  sizeOf,
  unknownKind,
  type Item,
  type UnknownRevision,
} from "./items.js";
import { Leases } from "./leases.js";
import { OrderedMap } from "./ordered-map.js";
import { entryAt, inSpan, list, pageOf, type Shown } from "./reads.js";
import { encodeParts, FORMAT, readPart } from "./store-snapshot.js";
import { Watchers } from "./watchers.js";

/** No limit allows more for a value: V8 cannot make a text of more than 512 MiB, nor read one of so many bytes. */
const MAX_VALUE_BYTES = 256 << 20;
/** Rules and limits: a write has the same result wherever these are the same. */
type Rules = Pick<ApplyContext, "rules" | "limits">;

/**
 * Keys with values and versions. `revision` counts the successful writes of the whole store: a put, an append, a
 * conditional put that matched, a delete of a key that was there, a transaction that changed something.
 */
export class KvStore implements StateMachine<WriteOp, WriteResult, Question, Answer> {
  readonly hasStableSnapshots = true;
  readonly followsClusterVersion = true;
  readonly watchers = new Watchers();
  #items = new OrderedMap<Item>();
  #leases = new Leases();
  #history = new History();
  #revision = 0;
  #bytes = 0;
  /** The highest version that a deleted key had. New keys start above it: a version that somebody remembers never comes back. */
  #deletedVersion = 0;
  /** Changes of the transaction that is under way, to take them back. */
  #undo: Past[] | null = null;
  /** Leases that the transaction has ended, and their times. */
  readonly #endedLeases = new Map<number, number>();
  /** Changes of the present command, for those who watch. */
  #told: Past[] | null = null;
  readonly #savedHistoryBytes: number;
  #unknown: UnknownRevision = 0;

  /** A snapshot keeps at most `savedHistoryBytes` of the history. No write depends on the history, so servers may differ in it. */
  constructor(savedHistoryBytes = Infinity) {
    this.#savedHistoryBytes = savedHistoryBytes;
  }

  get revision(): number {
    return this.#revision;
  }

  /** How many keys there are. */
  get size(): number {
    return this.#items.size;
  }

  /** Keys and values as UTF-8, and `ITEM_BYTES` for each key: what `limits.stateBytes` bounds. */
  get bytes(): number {
    return this.#bytes;
  }

  get historyBytes(): number {
    return this.#history.bytes;
  }

  get leases(): Leases {
    return this.#leases;
  }

  /** All keys with what is known about them, in the order of keys. Nothing may be written before the last one was taken. */
  entries(): Iterable<Readonly<Item>> {
    return this.#items.from();
  }

  minRules(op: WriteOp): number {
    return minClusterVersion(op);
  }

  onRules(clusterVersion: number): void {
    this.#unknown = clusterVersion >= 2 ? 1 : 0;
  }

  // ---- questions ----------------------------------------------------------------------------------------------------------

  query(question: string): ReadResult;
  query(question: Question): Answer | Promise<Answer>;
  query(question: Question): Answer | Promise<Answer> {
    if (typeof question === "string") {
      const item = this.#items.get(question);
      return item === undefined ? null : [item.value, item.version];
    }
    switch (question[0]) {
      case QuestionKind.entry:
        return entryAt(this.#shown, question[1], question[2]);
      case QuestionKind.list: {
        const [, prefix, from, to, limit, keysOnly, at] = question;
        return list(this.#shown, [prefix, from, to], limit, keysOnly, at);
      }
      case QuestionKind.changes:
        return this.#changes(question[1], question[2]);
      case QuestionKind.keepLease:
        return this.#leases.keep(question[1]);
    }
  }

  /** A read at a revision that is here has one answer for ever, and a watch names the revision up to which it reports. */
  isTimeless(question: Question): boolean {
    if (typeof question === "string" || question[0] === QuestionKind.keepLease) return false;
    const revision = question[0] === QuestionKind.list ? question[6] : question[2];
    return revision > 0 && (revision <= this.#revision || question[0] === QuestionKind.changes);
  }

  get #shown(): Shown {
    return { items: this.#items, history: this.#history, revision: this.#revision, unknown: this.#unknown };
  }

  readonly #now: Now = (key) => this.#items.get(key);

  #changes(prefix: string, from: number): Answer | Promise<Answer> {
    if (from === 0) return [this.#revision + 1, []];
    if (from > this.#revision) return this.watchers.wait(prefix, from);
    if (from < this.#history.oldest) return [this.#history.oldest];
    const changes = this.#history.changes(prefix, from, this.#now, this.#unknown);
    const next = this.#revision + 1;
    return changes.length > 0 ? pageOf(changes, next) : this.watchers.wait(prefix, next);
  }

  // ---- commands -----------------------------------------------------------------------------------------------------------

  /** Carries out one write. `WriteResult` says what its result means. */
  apply(op: WriteOp, by: Rules): WriteResult {
    if (this.watchers.size === 0) return this.#apply(op, by);
    this.#told = [];
    const result = this.#apply(op, by);
    const told = this.#told.toReversed();
    this.#told = null;
    if (told.length > 0) this.watchers.tell(told, this.#revision + 1, this.#now, this.#unknown);
    return result;
  }

  #apply(op: WriteOp, by: Rules): WriteResult {
    switch (op[0]) {
      case OpKind.transaction:
        return this.#transact(op, by);
      case OpKind.grant: {
        // Those without keys take room too, and anybody may ask for them.
        const [wanted, limit] = [this.#bytes + (this.#leases.size + 1) * ITEM_BYTES, by.limits.stateBytes];
        if (wanted > limit) return [Refused.stateBytes, wanted, limit];
        return this.#leases.grant(op[1], op[2]) ? 1 : 0;
      }
      case OpKind.revoke:
        return this.#revoke(op[1], by);
      case OpKind.putFor: {
        const [, key, value, lease, ttlMs, line] = op;
        if (!this.#leases.grant(lease, ttlMs, true)) return [Refused.lease, 0, 0];
        const result = this.#put(key, this.#items.get(key), value, by, lease);
        if (typeof result !== "number") this.#leases.end(lease);
        if (typeof result !== "number") return result;
        return line === undefined ? this.#revision : [this.#revision, this.#othersIn(line, key)];
      }
      default: {
        const result = this.#write(op, by);
        return typeof result === "number" ? this.#resultOf(op[0], result) : result;
      }
    }
  }

  #othersIn(line: string, key: string): number {
    let others = 0;
    for (const item of this.#items.from(line)) {
      if (!item.key.startsWith(line)) break;
      if (item.key !== key && isInLine(line, item.key)) others++;
    }
    return others;
  }

  #resultOf(kind: SimpleOp[0], effect: Effect): WriteResult {
    if (kind === OpKind.putIf || kind === OpKind.deleteRange) return [this.#revision, effect];
    return kind === OpKind.delete && effect === 0 ? 0 - this.#revision : this.#revision;
  }

  #write(op: SimpleOp, by: Rules): number | Refusal {
    if (op[0] === OpKind.deleteRange) return this.#deleteRange([op[1], op[2], op[3]], by);
    const item = this.#items.get(op[1]);
    switch (op[0]) {
      case OpKind.put:
        if (op[3] !== undefined && this.#leases.get(op[3]) === undefined) return [Refused.lease, 0, 0];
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
    const isTrue = conditions.every((condition) => holds(condition, this.#items.get(condition[0]), this.#unknown));
    const before = { revision: this.#revision, deletedVersion: this.#deletedVersion };
    this.#undo = [];
    if (this.#endedLeases.size > 0) this.#endedLeases.clear();
    const results: (number | Row | null)[] = [];
    let readBytes = 0;
    for (const op of isTrue ? then : otherwise) {
      if (op[0] === OpKind.get) readBytes += this.#items.get(op[1])?.bytes ?? 0;
      const isTooMuch = readBytes > MAX_READ_BYTES;
      const result = isTooMuch ? ([Refused.readBytes, readBytes, MAX_READ_BYTES] as const) : this.#step(op, by);
      if (typeof result === "object" && result !== null && result.length === 3) {
        this.#takeBack(this.#undo, before);
        return result;
      }
      results.push(result);
    }
    const { historyBytes = 0 } = by.limits;
    if (historyBytes > 0) for (const past of this.#undo) this.#history.add(past, historyBytes);
    this.#undo = null;
    return [isTrue, this.#revision, results];
  }

  #step(op: TransactionOp, by: Rules): number | Refusal | Row | null {
    if (op[0] !== OpKind.get) return this.#write(op, by);
    const item = this.#items.get(op[1]);
    return item === undefined ? null : rowOf(item, this.#unknown);
  }

  #deleteRange(span: Span, by: Rules): number {
    const items = [...inSpan(span, (from) => this.#items.from(from))];
    if (items.length > 0) this.#deleteAll(items, by);
    return items.length;
  }

  #revoke(lease: number, by: Rules): number {
    const keys = this.#leases.end(lease);
    if (keys === undefined) return 0;
    const items = keys.map((key) => this.#items.get(key) as Item);
    if (items.length > 0) this.#deleteAll(items, by);
    return 1;
  }

  #deleteAll(items: readonly Item[], by: Rules): void {
    const revision = this.#next();
    for (const item of items) this.#delete(item, revision, by);
  }

  #delete(item: Item, revision: number, by: Rules): void {
    this.#note(revision, item.key, item, by);
    // Version 0.1 began again at 1.
    if (by.rules > 0) this.#deletedVersion = Math.max(this.#deletedVersion, item.version);
    this.#detach(item);
    this.#bytes -= costOf(item);
    this.#items.delete(item);
  }

  /** A lease that ends with this may have to come back. */
  #detach({ key, lease }: Item): void {
    const ended = lease === 0 ? undefined : this.#leases.detach(lease, key);
    if (ended !== undefined && this.#undo !== null) this.#endedLeases.set(lease, ended.ttlMs);
  }

  #put(key: string, item: Item | undefined, value: Value, by: Rules, lease = 0): number | Refusal {
    const bytes = sizeOf(value);
    const refusal = this.#refusal(key, item, bytes, by.limits);
    if (refusal !== null) return refusal;
    // The bytes came as a part of something larger, which they would keep in memory.
    const own = typeof value === "string" ? value : new Uint8Array(value);
    if (item !== undefined) return this.#change(item, own, bytes, by, lease);
    const revision = this.#next();
    this.#note(revision, key, null, by);
    const version = this.#deletedVersion + 1;
    const modified = by.rules === 0 ? 0 : revision;
    this.#add({ key, value: own, bytes, version, created: modified, modified, lease });
    return version;
  }

  #append(item: Item, text: string, by: Rules): number | Refusal {
    const { key, value } = item;
    if (typeof value !== "string") return [Refused.notText, 0, 0];
    const bytes = item.bytes + utf8Length(text);
    const refusal = this.#refusal(key, item, bytes, by.limits);
    if (refusal !== null) return refusal;
    const joined = value + text;
    const version = this.#change(item, joined, bytes, by, item.lease);
    // V8 joins texts without copying them, and needs some 60 bytes for each joint until the whole text is read. So read it
    // now and then: the longer it is, the less often.
    const every = 2 ** Math.floor(Math.log2(Math.max(64, joined.length / 64)));
    if (version % every === 0) utf8Length(joined);
    return version;
  }

  /** null: the value may take so many bytes. Writes that make nothing larger are allowed even above the limits. */
  #refusal(key: string, item: Item | undefined, bytes: number, limits: StateLimits): Refusal | null {
    const growth = item === undefined ? bytes + utf8Length(key) + ITEM_BYTES : bytes - item.bytes;
    if (growth <= 0) return null;
    const maxBytes = Math.min(limits.valueBytes, MAX_VALUE_BYTES);
    if (bytes > maxBytes) return [Refused.valueBytes, bytes, maxBytes];
    if (item === undefined && this.size >= limits.keys) return [Refused.keys, this.size + 1, limits.keys];
    if (this.#bytes + growth > limits.stateBytes) return [Refused.stateBytes, this.#bytes + growth, limits.stateBytes];
    return null;
  }

  #change(item: Item, value: Value, bytes: number, by: Rules, lease: number): number {
    const revision = this.#next();
    this.#note(revision, item.key, item, by);
    const own = this.#items.own(item);
    // A server that got these writes in a snapshot of version 0.1 knows no revisions for them.
    own.modified = by.rules === 0 ? 0 : revision;
    own.value = value;
    this.#bytes += bytes - own.bytes;
    own.bytes = bytes;
    if (own.lease !== lease) {
      this.#detach(own);
      this.#leases.attach(lease, own.key);
      own.lease = lease;
    }
    return ++own.version;
  }

  #add(item: Item): void {
    this.#items.add(item);
    this.#leases.attach(item.lease, item.key);
    this.#bytes += costOf(item);
  }

  /** The revision of the next change: one for all that a transaction changes. */
  #next(): number {
    if (this.#undo === null || this.#undo.length === 0) this.#revision++;
    return this.#revision;
  }

  // ---- what was before ----------------------------------------------------------------------------------------------------

  /** Called before each change. `before` will change: what is kept is a copy. */
  #note(revision: number, key: string, before: Item | null, { limits: { historyBytes = 0 } }: Rules): void {
    if (historyBytes === 0) this.#history.forgetUpTo(revision);
    if (this.#undo === null && this.#told === null && historyBytes === 0) return;
    const past = pastOf(revision, key, before && copyOf(before));
    this.#told?.push(past);
    if (this.#undo !== null) this.#undo.push(past);
    else if (historyBytes > 0) this.#history.add(past, historyBytes);
  }

  /** A transaction that cannot be carried out as a whole changes nothing. */
  #takeBack(undo: readonly Past[], { revision, deletedVersion }: { revision: number; deletedVersion: number }): void {
    for (const { key, before } of undo.toReversed()) {
      const item = this.#items.get(key);
      if (item !== undefined) {
        this.#leases.detach(item.lease, key);
        this.#bytes -= costOf(item);
        this.#items.delete(item);
      }
      if (before === null) continue;
      const ttlMs = this.#endedLeases.get(before.lease);
      if (ttlMs !== undefined) this.#leases.grant(before.lease, ttlMs, true);
      this.#add(before);
    }
    this.#undo = null;
    this.#told?.splice(0);
    this.#revision = revision;
    this.#deletedVersion = deletedVersion;
  }

  // ---- snapshots ----------------------------------------------------------------------------------------------------------

  /** The state at this moment. Each part is made when it is asked for, and writes may come in between. */
  snapshot(): Iterable<Uint8Array> {
    const { oldest, changes } = this.#history.newest(this.#savedHistoryBytes);
    const head = [FORMAT, this.#revision, this.#deletedVersion, this.#revision + 1 - oldest] as const;
    return encodeParts(head, this.#leases.rows(), this.#items.copy(this.#revision).from(), changes);
  }

  restore(parts: Iterable<Uint8Array>): void | Promise<void> {
    const restored = new KvStore();
    if (parts instanceof SnapshotParts && parts.areMany) return this.#restoreSlowly(parts, restored);
    for (const part of parts) restored.#restorePart(part);
    this.#become(restored);
  }

  async #restoreSlowly(parts: SnapshotParts, restored: KvStore): Promise<void> {
    for await (const part of parts) restored.#restorePart(part);
    this.#become(restored);
  }

  #become(restored: KvStore): void {
    this.#items = restored.#items;
    const { listener } = this.#leases;
    this.#leases = restored.#leases;
    this.#leases.listener = listener;
    listener?.onReplaced();
    this.#history = restored.#history;
    this.#revision = restored.#revision;
    this.#deletedVersion = restored.#deletedVersion;
    this.#bytes = restored.#bytes;
    this.watchers.askAgain((prefix, from) => this.#changes(prefix, from));
  }

  /** Adds what is in the next part of a snapshot. */
  #restorePart(part: Uint8Array): void {
    readPart(part, {
      head: ([, revision, deletedVersion, remembered]) => {
        this.#revision = revision;
        this.#deletedVersion = deletedVersion;
        this.#history.oldest = revision + 1 - remembered;
      },
      lease: ([id, ttlMs, isOwn]) => void this.#leases.grant(id, ttlMs, isOwn),
      item: (item) => this.#add(item),
      past: (past) => this.#history.add(past, Infinity),
    });
  }
}
