import { SnapshotBlob } from "../../runtime/index.js";
import {
  DeleteRangeAt,
  DeleteStepAt,
  EtcdTxnAt,
  ExpireAt,
  fromByteString,
  OpKind,
  ReadResultAt,
  RevokeAt,
  StepAt,
  StepKind,
  touchedByWrite,
  TransactionAt,
  TxnStepAt,
  type EtcdStep,
  type LeaderOp,
  type ReadResult,
  type WriteOp,
} from "../../kvraft/internal.js";
import { BatchAt, batchesIn, EntryKind, PlainEntryAt, Sessions, SnapshotChunks } from "../../service/internal.js";
import { GroupStore, isShardCall, PLACEMENTS, type Placement } from "../../shards/internal.js";
import type { ShardFigures, StoreChange } from "./format.js";
import type { Interner } from "./interner.js";
import { textOf, type KvEntry } from "./describe.js";

/**
 * Mirrors one server's store for `RunRecorder`, by applying the same log entries to a second store. This is the only
 * way to see which writes of a retried request took effect.
 */
export class StoreReplica {
  #store = new GroupStore();
  #sessions = new Sessions(this.#store);
  readonly #interner: Interner;

  constructor(interner: Interner) {
    this.#interner = interner;
  }

  /** The server starts with nothing in memory. */
  clear(): void {
    this.#store = new GroupStore();
    this.#sessions = new Sessions(this.#store);
  }

  apply(entry: KvEntry, index: number, term: number): StoreChange[] {
    const slots =
      entry[0] === EntryKind.plain
        ? [entry[PlainEntryAt.command]]
        : batchesIn(entry).flatMap((batch) => batch[BatchAt.slots]);
    const ops = slots.filter((slot) => slot !== null);
    // A whole shard may come or go with one entry, so all keys are compared.
    const keys = ops.some(isShardCall) ? null : ops.flatMap((op) => [...this.#keysOf(op)]);
    const before = this.#read(keys);
    this.#sessions.apply(entry, { index, term });
    const after = this.#read(keys);
    const changes: StoreChange[] = [];
    for (const key of new Set([...before.keys(), ...after.keys()])) {
      const old = before.get(key) ?? null;
      const now = after.get(key) ?? null;
      if (
        now === null
          ? old === null
          : old?.[ReadResultAt.version] === now[ReadResultAt.version] &&
            old[ReadResultAt.value] === now[ReadResultAt.value]
      ) {
        continue;
      }
      changes.push(this.#change(key, old, now));
    }
    return changes;
  }

  /** Restores a snapshot and returns the full content as flat triples: key text, value text, version. */
  restore(snapshot: Uint8Array): number[] {
    // Without a runtime, the restore completes synchronously.
    void this.#sessions.restore(new SnapshotChunks(new SnapshotBlob([snapshot])));
    const cells: number[] = [];
    for (const { key, value, version } of this.#entries()) {
      cells.push(this.#interner.text(key), this.#interner.text(textOf(value)), version);
    }
    return cells;
  }

  /** Returns this group's state of a shard, or the published owner if this store is the shard map. */
  shard(shard: number): ShardFigures | null {
    const slot = this.#store.slots.get(shard);
    if (slot !== undefined) return { state: slot.state, epoch: slot.epoch };
    const [stored = "{}"] = this.#store.query(PLACEMENTS + shard) ?? [];
    const { owner, epoch } = JSON.parse(textOf(stored)) as Placement;
    return owner ? { state: `owner ${owner.name}`, epoch } : null;
  }

  /** Reads these keys of the plain store. If `keys` is null, it reads all keys, including those of shards. */
  #read(keys: readonly string[] | null): Map<string, ReadResult> {
    if (keys !== null) return new Map(keys.map((key) => [key, this.#store.query(key)]));
    return new Map([...this.#entries()].map(({ key, value, version }) => [key, [value, version]]));
  }

  *#entries(): ReturnType<GroupStore["entries"]> {
    yield* this.#store.entries();
    for (const { store } of this.#store.slots.values()) yield* store?.entries() ?? [];
  }

  /**
   * For a range or a lease, yields only existing keys. Any others would have to be written by this same entry first.
   */
  *#keysOf(op: WriteOp | LeaderOp): Iterable<string> {
    switch (op[0]) {
      case OpKind.revoke:
      case OpKind.etcdRevoke:
        yield* this.#store.leases.get(op[RevokeAt.lease])?.keys ?? [];
        return;
      case OpKind.expire:
        for (const lease of op[ExpireAt.leases]) yield* this.#keysOf([OpKind.etcdRevoke, lease]);
        return;
      case OpKind.checkpoint:
      case OpKind.compact:
      case OpKind.etcdGrant:
        return;
      case OpKind.etcdTxn:
        yield* this.#keysOfSteps([...op[EtcdTxnAt.success], ...op[EtcdTxnAt.failure]]);
        return;
      case OpKind.deleteRange:
        yield* this.#keysWith(op[DeleteRangeAt.prefix]);
        return;
      case OpKind.transaction:
        for (const step of [...op[TransactionAt.thenOps], ...op[TransactionAt.otherwiseOps]]) {
          if (step[0] !== OpKind.get) yield* this.#keysOf(step);
        }
        return;
      default:
        yield* touchedByWrite(op).write;
    }
  }

  *#keysOfSteps(steps: readonly EtcdStep[]): Iterable<string> {
    for (const step of steps) {
      if (step[0] === StepKind.txn) {
        yield* this.#keysOfSteps([...step[TxnStepAt.success], ...step[TxnStepAt.failure]]);
      } else if (step[0] === StepKind.delete && step[DeleteStepAt.rangeEnd] !== "") {
        yield* this.#keysWith("");
      } else if (step[0] !== StepKind.range) {
        yield fromByteString(step[StepAt.key]);
      }
    }
  }

  /** The bounds of a range are ignored, because the order of keys depends on the cluster version. */
  *#keysWith(prefix: string): Iterable<string> {
    for (const { key } of this.#store.entries()) if (key.startsWith(prefix)) yield key;
  }

  /** The first field of the result is 0 for a set, 1 for an append, and 2 for a delete. */
  #change(key: string, before: ReadResult, now: ReadResult): StoreChange {
    const id = (words: string): number => this.#interner.text(words);
    if (now === null) return [2, id(key), id(""), 0];
    const old = before === null ? "" : textOf(before[ReadResultAt.value]);
    const value = textOf(now[ReadResultAt.value]);
    const [, version] = now;
    // Record only the appended suffix, or a growing value would be stored again and again.
    const grew = old !== "" && value.startsWith(old);
    return grew ? [1, id(key), id(value.slice(old.length)), version] : [0, id(key), id(value), version];
  }
}
