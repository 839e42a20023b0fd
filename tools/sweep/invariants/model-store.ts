// The reference model of the key/value store. Simulated runs apply each committed command to it too
// (reference-model.ts), and compare the real store's results, lists and watches with it.
//
// A command is a tuple that begins with its `OpKind`.

import type { ApplyContext, StateMachine } from "../../../service/internal.js";
import {
  AppendAt,
  CheckpointAt,
  CompactAt,
  DeleteAt,
  EtcdGrantAt,
  EtcdRevokeAt,
  EtcdTxnAt,
  ExpireAt,
  Failure,
  GetAt,
  GrantAt,
  INCREMENT_STEP,
  isFailed,
  isRefusal,
  KEEP_LEASE,
  OpAt,
  OpKind,
  OUT_OF_BOUNDS,
  PutAt,
  PutForAt,
  PutIfAt,
  Refused,
  RevokeAt,
  TouchAt,
  TransactionAt,
} from "../../../kvraft/internal.js";
import type { Condition, Entry, Refusal, KeyValue, SimpleOp, TransactionStep } from "../../../kvraft/internal.js";
import type { IncrementStep, LeaderOp, RangeCondition, Value, WriteOp, WriteResult } from "../../../kvraft/internal.js";
import type { Branches, EtcdOp, EtcdRow, EtcdTxnResult, Failed, Int64 } from "../../../kvraft/internal.js";
import { runTxn } from "./model-etcd.js";
import { bytesOf, decodeKey } from "./model-keys.js";

type Stored = Omit<Entry, "lease">;

/** The state of a key at one revision: its value, versions and lease. It is immutable. */
export interface KeyState extends Stored {
  readonly lease: Int64;
  /** The version that etcd's API shows. It begins at 1. */
  readonly etcdVersion: number;
}

/** A lease of the model. It never expires by itself: only a command in the log ends it. */
interface Lease {
  readonly ttlMs: number;
  /** Whether a write with a TTL created the lease. Such a lease ends as soon as no key is attached to it. */
  readonly isImplicit: boolean;
}

/** The changes of one revision: each key once, with its state before and after. Null means absent. */
export interface Revision {
  readonly revision: number;
  readonly before: ReadonlyMap<string, KeyState | null>;
  readonly after: ReadonlyMap<string, KeyState | null>;
}

/** The state that is saved for rolling back a transaction. */
interface Copy {
  readonly items: readonly (readonly [string, KeyState])[];
  readonly leases: readonly (readonly [Int64, Lease])[];
  readonly deletedVersion: number;
}

type Context = Pick<ApplyContext, "limits">;

/** The changes of the command that is being applied. They become a `Revision` unless they are empty. */
type Draft = { before: Map<string, KeyState | null>; after: Map<string, KeyState | null> };

/**
 * The simplest implementation of the store's documented behaviour: the model that clients' results must match. It keeps
 * every revision, has no size limits, and shares no code with the real store.
 */
export class ModelStore implements StateMachine<WriteOp, WriteResult> {
  readonly followsClusterVersion = true;
  readonly items = new Map<string, KeyState>();
  readonly leases = new Map<Int64, Lease>();
  /** revisions[i] is revision i + 1. */
  readonly revisions: Revision[] = [];
  /** The revision since which the real store has been set to keep a history. It may have forgotten earlier ones. */
  rememberedFrom = 1;
  /** The revision of the last compaction. */
  compacted = 0;
  /** Called with each of etcd's commands that is applied. */
  onEtcd: (op: EtcdOp, result: number | EtcdTxnResult | Failed) => void = () => {};
  /** The highest version of any deleted key. A new key's version begins above it. */
  #deletedVersion = 0;
  /** The term of the latest lease checkpoint. Expiries from earlier terms are ignored. */
  #leaseTerm = 0;
  #draft: Draft = { before: new Map(), after: new Map() };

  get revision(): number {
    return this.revisions.length;
  }

  /** The first revision after `revision` that has changed a key with this prefix. */
  next(prefix: string, revision: number): Revision | undefined {
    for (let i = revision; i < this.revision; i++) {
      const one = this.revisions[i] as Revision;
      if (changesOf(one, prefix).length > 0) return one;
    }
    return undefined;
  }

  /** Returns all keys with this prefix as of `revision`, sorted. */
  at(revision: number, prefix: string): KeyState[] {
    const items = new Map<string, KeyState | null>(this.items);
    for (const { before } of this.revisions.slice(revision).toReversed()) {
      for (const [key, item] of before) items.set(key, item);
    }
    const found = [...items.values()].filter((item): item is KeyState => item !== null && item.key.startsWith(prefix));
    return found.toSorted((a, b) => (this.#precedes(a.key, b.key) ? -1 : 1));
  }

  /** Moves the store to another group, whose terms have nothing to do with the earlier ones. */
  onMoved(): void {
    this.#leaseTerm = 0;
  }

  /** Keys sort by their bytes. */
  #precedes(key: string, other: string): boolean {
    return bytesOf(key) < bytesOf(other);
  }

  #isBetween(key: string, from: string, to: string): boolean {
    return !this.#precedes(key, from) && (to === "" || this.#precedes(key, to));
  }

  /** Returns all keys as of `revision`, as etcd's API shows them. */
  rowsAt(revision: number): EtcdRow[] {
    return this.at(revision, "").map(etcdRowOf);
  }

  apply(written: WriteOp, { limits }: Context): WriteResult {
    const op = written as WriteOp | LeaderOp;
    if (op[0] === OpKind.checkpoint) {
      this.#leaseTerm = Math.max(this.#leaseTerm, op[CheckpointAt.term]);
      return this.revision;
    }
    if (op[0] === OpKind.expire) {
      const ids = op[ExpireAt.term] >= this.#leaseTerm ? (op[ExpireAt.leases] as readonly number[]) : [];
      for (const lease of ids) this.apply([OpKind.revoke, lease], { limits });
      return this.revision;
    }

    this.#draft = { before: new Map(), after: new Map() };
    const outcome = this.#execute(op);
    if (this.#draft.before.size > 0) {
      this.revisions.push({ revision: this.revision + 1, ...this.#draft });
    }
    if ((limits.historyBytes ?? 0) === 0) this.rememberedFrom = this.revision + 1;
    // Most results contain the new revision, so they can be built only now.
    return typeof outcome === "number" ? this.#resultOf(op, outcome) : outcome;
  }

  /**
   * Builds a write's result from its `effect`, such as a key's version or a count. Most results are just the store's
   * revision. A delete or touch that found no key returns the negated revision.
   */
  #resultOf(op: WriteOp, effect: number): WriteResult {
    switch (op[0]) {
      case OpKind.grant:
      case OpKind.revoke:
        return effect;
      case OpKind.putIf:
      case OpKind.increment:
      case OpKind.deleteRange:
        return [this.revision, effect];
      case OpKind.delete:
      case OpKind.touch:
        return effect === 0 ? negated(this.revision) : this.revision;
      case OpKind.putFor: {
        const queue = op[PutForAt.queue];
        return queue === undefined ? this.revision : [this.revision, this.#othersIn(queue, op[PutForAt.key])];
      }
      case OpKind.put:
      case OpKind.append:
      case OpKind.transaction:
      case OpKind.etcdTxn:
      case OpKind.etcdGrant:
      case OpKind.etcdRevoke:
      case OpKind.compact:
        return this.revision;
    }
  }

  /**
   * Counts the other waiters in a lock's queue. A waiter's key is `queue` plus a name, which has no slash and does not
   * begin with a dot. Other keys may share that prefix.
   */
  #othersIn(queue: string, ownKey: string): number {
    const isWaiter = (key: string): boolean => {
      const name = key.slice(queue.length);
      return key.startsWith(queue) && !name.includes("/") && !name.startsWith(".");
    };
    return [...this.items.keys()].filter((key) => key !== ownKey && isWaiter(key)).length;
  }

  query(): never {
    throw new Error("the reference model does not support queries through its log");
  }

  snapshot(): never {
    throw new Error("the reference model does not support taking snapshots");
  }

  restore(): never {
    throw new Error("the reference model does not support restoring snapshots");
  }

  /**
   * Makes a write's changes. It returns a number, from which `#resultOf` builds the result. Refusals, failures and
   * transactions return their whole result instead.
   */
  #execute(op: WriteOp): WriteResult {
    switch (op[0]) {
      case OpKind.transaction:
        return this.#transact(op[TransactionAt.conditions], op[TransactionAt.thenOps], op[TransactionAt.otherwiseOps]);
      case OpKind.etcdTxn:
      case OpKind.compact:
      case OpKind.etcdGrant:
      case OpKind.etcdRevoke: {
        // The first of these commands raises an empty store to revision 1, which changes no key.
        if (this.revision === 0) this.revisions.push({ revision: 1, before: new Map(), after: new Map() });
        const result = this.#applyEtcd(op);
        this.onEtcd(op, result);
        return result;
      }
      case OpKind.grant:
        return this.#grant(op[GrantAt.lease], op[GrantAt.ttlMs], false) ? 1 : 0;
      case OpKind.revoke:
        return this.#revoke(op[RevokeAt.lease]) ? 1 : 0;
      case OpKind.putFor:
        return this.#grant(op[PutForAt.lease], op[PutForAt.ttlMs], true)
          ? this.#put(op[PutForAt.key], op[PutForAt.value], op[PutForAt.lease])
          : refusal(Refused.lease);
      case OpKind.increment: {
        const [, key, by, lease, ttlMs] = op;
        return this.#increment([INCREMENT_STEP, key, by, null, null, lease, ttlMs] as IncrementStep, 0);
      }
      case OpKind.touch: {
        const item = this.items.get(op[TouchAt.key]);
        return item === undefined ? 0 : this.#putLeased(item.key, item.value, op[TouchAt.lease], op[TouchAt.ttlMs]);
      }
      default:
        return this.#write(op);
    }
  }

  #applyEtcd(op: EtcdOp): number | EtcdTxnResult | Failed {
    switch (op[0]) {
      case OpKind.etcdTxn:
        return this.#transactEtcd([op[EtcdTxnAt.compares], op[EtcdTxnAt.success], op[EtcdTxnAt.failure]]);
      case OpKind.compact:
        if (op[CompactAt.revision] <= this.compacted) return { failure: Failure.compacted };
        if (op[CompactAt.revision] > this.revision) return { failure: Failure.futureRevision };
        this.compacted = op[CompactAt.revision];
        return this.revision;
      case OpKind.etcdGrant:
        return this.#grant(op[EtcdGrantAt.lease], op[EtcdGrantAt.ttlMs], false)
          ? this.revision
          : { failure: Failure.leaseExists };
      case OpKind.etcdRevoke:
        return this.#revoke(op[EtcdRevokeAt.lease]) ? this.#draftRevision : { failure: Failure.leaseNotFound };
    }
  }

  #transactEtcd(txn: Branches): EtcdTxnResult | Failed {
    const copy = this.#copy();
    const state = {
      revision: () => this.#draftRevision,
      compacted: this.compacted,
      // Revision 0 means the present. Earlier revisions are no part of the command's result, because the server reads
      // them separately once the command is applied.
      rows: (revision: number) => (revision > 0 ? null : this.rowsAt(this.revision)),
      hasLease: (lease: Int64) => this.leases.has(lease),
      put: (key: string, value: Value, lease: Int64) => void this.#put(decodeKey(key), value, lease),
      delete: (key: string) => this.#set(decodeKey(key), null),
    };
    const result = runTxn(state, txn);
    if (isFailed(result)) this.#rollBack(copy);
    return result;
  }

  /** The revision that the store will have if the current command makes no further change. */
  get #draftRevision(): number {
    return this.revision + (this.#draft.before.size > 0 ? 1 : 0);
  }

  #revoke(id: Int64): boolean {
    if (!this.leases.delete(id)) return false;
    for (const { key, lease } of this.items.values()) if (lease === id) this.#set(key, null);
    return true;
  }

  #grant(lease: Int64, ttlMs: number, isImplicit: boolean): boolean {
    if (this.leases.has(lease)) return false;
    this.leases.set(lease, { ttlMs, isImplicit });
    return true;
  }

  /** Returns the key's version, which is negated if a putIf has failed. A range delete returns its number of keys. */
  #write(op: SimpleOp): number | Refusal {
    const item = this.items.get(op[OpAt.key]);
    switch (op[0]) {
      case OpKind.put:
        return this.#putLeased(op[PutAt.key], op[PutAt.value], op[PutAt.lease], op[PutAt.ttlMs]);
      case OpKind.append:
        if (item === undefined) return this.#put(op[AppendAt.key], op[AppendAt.text]);
        if (typeof item.value !== "string") return refusal(Refused.notText);
        return this.#put(op[AppendAt.key], item.value + op[AppendAt.text], item.lease);
      case OpKind.putIf:
        return (item?.version ?? 0) === op[PutIfAt.version]
          ? this.#putLeased(op[PutIfAt.key], op[PutIfAt.value], op[PutIfAt.lease], op[PutIfAt.ttlMs])
          : negated(item?.version ?? 0);
      case OpKind.delete:
        if (item !== undefined) this.#set(op[DeleteAt.key], null);
        return item?.version ?? 0;
      case OpKind.deleteRange: {
        const [, prefix, from, to] = op;
        const isMeant = (key: string): boolean => key.startsWith(prefix) && this.#isBetween(key, from, to);
        const keys = [...this.items.keys()].filter(isMeant);
        for (const key of keys) this.#set(key, null);
        return keys.length;
      }
    }
  }

  /** Returns the sum. A refusal names `index`, the position of the step in its transaction. */
  #increment([, key, by, atLeast, atMost, lease, ttlMs]: IncrementStep, index: number): number | Refusal {
    const { value = "0" } = this.items.get(key) ?? {};
    if (typeof value !== "string" || !/^-?[0-9]{1,32}$/.test(value)) return [Refused.notInteger, index, 0];
    const current = BigInt(value);
    const sum = current + BigInt(by);
    if (!isSafe(current) || !isSafe(sum)) return [Refused.overflow, index, 0];
    if (sum < (atLeast ?? -Infinity) || sum > (atMost ?? Infinity)) {
      // The casts are needed because the public type `Refusal` does not list `OUT_OF_BOUNDS` among its reasons.
      return [OUT_OF_BOUNDS as number, index, Number(current)] as Refusal;
    }

    const result = this.items.has(key)
      ? this.#putLeased(key, String(sum), KEEP_LEASE)
      : this.#putLeased(key, String(sum), lease, ttlMs);
    return typeof result === "number" ? Number(sum) : result;
  }

  #putLeased(key: string, value: Value, lease?: number, ttlMs?: number): number | Refusal {
    if (lease === undefined) return this.#put(key, value);
    if (lease === KEEP_LEASE) return this.#put(key, value, this.items.get(key)?.lease);
    const isValid = ttlMs === undefined ? this.leases.has(lease) : this.#grant(lease, ttlMs, true);
    return isValid ? this.#put(key, value, lease) : refusal(Refused.lease);
  }

  #put(key: string, value: Value, lease: Int64 = 0): number {
    const item = this.items.get(key);
    const modified = this.revision + 1;
    const version = (item?.version ?? this.#deletedVersion) + 1;
    const etcdVersion = (item?.etcdVersion ?? 0) + 1;
    this.#set(key, { key, value, version, etcdVersion, created: item?.created ?? modified, modified, lease });
    return version;
  }

  /** Every change goes through here. An implicit lease ends when it loses its last key. */
  #set(key: string, item: KeyState | null): void {
    const old = this.items.get(key);
    if (!this.#draft.before.has(key)) this.#draft.before.set(key, old ?? null);
    this.#draft.after.set(key, item);
    if (item === null) {
      this.items.delete(key);
      this.#deletedVersion = Math.max(this.#deletedVersion, old?.version ?? 0);
    } else {
      this.items.set(key, item);
    }
    if (old !== undefined && old.lease !== item?.lease && this.leases.get(old.lease)?.isImplicit === true) {
      if (![...this.items.values()].some(({ lease }) => lease === old.lease)) this.leases.delete(old.lease);
    }
  }

  #transact(
    conditions: readonly (Condition | RangeCondition)[],
    then: readonly TransactionStep[],
    otherwise: readonly TransactionStep[],
  ): WriteResult {
    const copy = this.#copy();
    const isTrue = conditions.every((condition) =>
      isKeyCondition(condition) ? this.#holds(condition) : this.#isUnchanged(condition),
    );
    const results: (number | KeyValue | null)[] = [];
    for (const [index, step] of (isTrue ? then : otherwise).entries()) {
      const result = this.#runStep(step, index);
      if (isRefusal(result)) {
        this.#rollBack(copy);
        return result;
      }
      results.push(result);
    }
    return [isTrue, this.#draftRevision, results];
  }

  #runStep(step: TransactionStep, index: number): number | KeyValue | Refusal | null {
    if (step[0] === OpKind.get) return rowOf(this.items.get(step[GetAt.key]));
    return step[0] === INCREMENT_STEP ? this.#increment(step, index) : this.#write(step);
  }

  #copy(): Copy {
    return { items: [...this.items], leases: [...this.leases], deletedVersion: this.#deletedVersion };
  }

  #rollBack({ items, leases, deletedVersion }: Copy): void {
    this.items.clear();
    for (const [key, item] of items) this.items.set(key, item);
    this.leases.clear();
    for (const [id, lease] of leases) this.leases.set(id, lease);
    this.#deletedVersion = deletedVersion;
    this.#draft = { before: new Map(), after: new Map() };
  }

  /** Whether a range still has `count` keys, none of which was modified after `revision`. */
  #isUnchanged([prefix, , count, revision, from, to]: RangeCondition): boolean {
    const found = this.at(this.revision, prefix).filter(({ key }) => this.#isBetween(key, from, to));
    return found.length === count && found.every(({ modified }) => modified <= revision);
  }

  #holds([key, field, relation, operand]: Condition): boolean {
    const item = this.items.get(key);
    const name = CONDITION_FIELDS[field];
    if (name === "value") {
      // A value can only be equal or unequal.
      const isSame = isEqual(item?.value ?? null, operand);
      return isSame ? relation === "=" : relation === "!=";
    }

    const found = item?.[name] ?? 0;
    switch (relation) {
      case "=":
        return found === Number(operand);
      case "!=":
        return found !== Number(operand);
      case "<":
        return found < Number(operand);
      case ">":
        return found > Number(operand);
    }
  }
}

/** The fields of a key that a condition can test, by their numbers in a command. */
const CONDITION_FIELDS = ["version", "created", "modified", "value"] as const;

/** Unlike `-value`, this never returns -0. */
const negated = (value: number): number => 0 - value;

const isSafe = (value: bigint): boolean => Number.isSafeInteger(Number(value));

/** Builds a refusal that is not about a size limit, so that its wanted amount and its limit are both 0. */
const refusal = (reason: Refusal[0]): Refusal => [reason, 0, 0];

/** A condition on one key is a tuple of four, and one on a range is longer. */
function isKeyCondition(condition: Condition | RangeCondition): condition is Condition {
  return condition.length === 4;
}

/** Returns the changes of a revision that a watcher of this prefix receives. Null means that the key was deleted. */
export function changesOf(
  { before, after }: Revision,
  prefix: string,
): (readonly [key: string, item: Stored | null])[] {
  return [...after].filter(([key, item]) => key.startsWith(prefix) && !(item === null && before.get(key) === null));
}

export function etcdRowOf({ key, value, created, modified, etcdVersion, lease }: KeyState): EtcdRow {
  return [bytesOf(key), value, created, modified, etcdVersion, lease];
}

function rowOf(item: KeyState | undefined): KeyValue | null {
  return item === undefined ? null : [item.key, item.value, item.version, item.created, item.modified];
}

function isEqual(one: unknown, other: unknown): boolean {
  return String(one) === String(other) && typeof one === typeof other;
}
