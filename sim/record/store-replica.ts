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
  type Int64,
  type LeaderOp,
  type ReadResult,
  type WriteOp,
} from "../../kvraft/internal.js";
import { BatchAt, batchesIn, EntryKind, PlainEntryAt, Sessions, SnapshotChunks } from "../../service/internal.js";
import { TEST_CLUSTER_VERSION } from "../../service/internal.js";
import { GroupStore, isShardCall, PLACEMENTS, type Placement } from "../../shards/internal.js";
import type { ShardFigures, StoreChange } from "./format.js";
import type { Interner } from "./interner.js";
import { textOf, type KvEntry } from "./describe.js";

/** A recorded run may be an upgrade to the cluster version that only tests have. */
const SESSION_OPTIONS = { newestClusterVersion: TEST_CLUSTER_VERSION };

function isSameResult(a: ReadResult, b: ReadResult): boolean {
  if (a === null || b === null) return a === b;
  return a[ReadResultAt.version] === b[ReadResultAt.version] && a[ReadResultAt.value] === b[ReadResultAt.value];
}

/**
 * Mirrors one server's store for `RunRecorder`, by applying the same log entries to a second store. This is the only
 * way to see which writes of a retried request took effect.
 */
export class StoreReplica {
  #store = new GroupStore();
  #sessions = new Sessions(this.#store, SESSION_OPTIONS);
  readonly #interner: Interner;

  constructor(interner: Interner) {
    this.#interner = interner;
  }

  /** The server starts with nothing in memory. */
  clear(): void {
    this.#store = new GroupStore();
    this.#sessions = new Sessions(this.#store, SESSION_OPTIONS);
  }

  /** Applies a log entry, and returns its changes. It finds them by reading the affected keys before and after. */
  apply(entry: KvEntry, index: number, term: number): StoreChange[] {
    const commands =
      entry[0] === EntryKind.plain
        ? [entry[PlainEntryAt.command]]
        : batchesIn(entry).flatMap((batch) => batch[BatchAt.slots]);
    const ops = commands.filter((command) => command !== null);
    // A command for a shard may add or remove the whole shard. `keys` is then null, which stands for all keys.
    const keys = ops.some(isShardCall) ? null : ops.flatMap((op) => [...this.#keysOf(op)]);

    const before = this.#readKeysOrAll(keys);
    this.#sessions.apply(entry, { index, term });
    const after = this.#readKeysOrAll(keys);

    const changes: StoreChange[] = [];
    for (const key of new Set([...before.keys(), ...after.keys()])) {
      const old = before.get(key) ?? null;
      const now = after.get(key) ?? null;
      if (!isSameResult(old, now)) changes.push(this.#encodeChange(key, old, now));
    }
    return changes;
  }

  /** Restores a snapshot and returns the full content as flat triples: key text, value text, version. */
  restore(snapshot: Uint8Array): number[] {
    // The restore needs no await: the snapshot is in memory, and this store was given no runtime on which to pause.
    void this.#sessions.restore(new SnapshotChunks(new SnapshotBlob([snapshot])));
    const triples: number[] = [];
    for (const { key, value, version } of this.#entries()) {
      triples.push(this.#interner.text(key), this.#interner.text(textOf(value)), version);
    }
    return triples;
  }

  /** Returns this group's state of a shard, or the published owner if this store is the shard map. */
  shard(shard: number): ShardFigures | null {
    // A replica group's store keeps each shard that it knows in `slots`.
    const ownShard = this.#store.slots.get(shard);
    if (ownShard !== undefined) return { state: ownShard.state, epoch: ownShard.epoch };

    // The shard map keeps each shard's placement as JSON under a key.
    const stored = this.#store.query(PLACEMENTS + shard);
    if (stored === null) return null;
    const { owner, epoch } = JSON.parse(textOf(stored[ReadResultAt.value])) as Placement;
    return owner ? { state: `owner ${owner.name}`, epoch } : null;
  }

  /** Reads these keys, which belong to no shard. If `keys` is null, it reads all keys, including those of shards. */
  #readKeysOrAll(keys: readonly string[] | null): Map<string, ReadResult> {
    if (keys !== null) return new Map(keys.map((key) => [key, this.#store.query(key)]));
    return new Map([...this.#entries()].map(({ key, value, version }) => [key, [value, version]]));
  }

  *#entries(): ReturnType<GroupStore["entries"]> {
    yield* this.#store.entries();
    for (const { store } of this.#store.slots.values()) yield* store?.entries() ?? [];
  }

  /**
   * Yields the keys that `op` may change. For a range or a lease, it yields the keys that exist before the entry is
   * applied. That is enough, because a key that the same entry creates is yielded for the write that creates it.
   */
  *#keysOf(op: WriteOp | LeaderOp): Iterable<string> {
    switch (op[0]) {
      case OpKind.revoke:
      case OpKind.etcdRevoke:
        yield* this.#keysOfLease(op[RevokeAt.lease]);
        return;
      case OpKind.expire:
        for (const lease of op[ExpireAt.leases]) yield* this.#keysOfLease(lease);
        return;
      case OpKind.checkpoint:
      case OpKind.compact:
      case OpKind.etcdGrant:
        return;
      case OpKind.etcdTxn:
        yield* this.#keysOfSteps([...op[EtcdTxnAt.success], ...op[EtcdTxnAt.failure]]);
        return;
      case OpKind.deleteRange:
        yield* this.#keysWithPrefix(op[DeleteRangeAt.prefix]);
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

  #keysOfLease(id: Int64): Iterable<string> {
    return Array.from(this.#store.leases.get(id)?.keysFrom("") ?? [], fromByteString);
  }

  *#keysOfSteps(steps: readonly EtcdStep[]): Iterable<string> {
    for (const step of steps) {
      if (step[0] === StepKind.txn) {
        yield* this.#keysOfSteps([...step[TxnStepAt.success], ...step[TxnStepAt.failure]]);
      } else if (step[0] === StepKind.delete && step[DeleteStepAt.rangeEnd] !== "") {
        // Listing too many keys is harmless, so take them all. Applying the range's bounds would need the store's order
        // of keys, which differs between cluster versions.
        yield* this.#keysWithPrefix("");
      } else if (step[0] !== StepKind.range) {
        yield fromByteString(step[StepAt.key]);
      }
    }
  }

  /**
   * Yields the existing keys with this prefix. For a deleted range, they may be more than the range's bounds include.
   */
  *#keysWithPrefix(prefix: string): Iterable<string> {
    for (const { key } of this.#store.entries()) if (key.startsWith(prefix)) yield key;
  }

  /** Returns [kind, key, text, version]. The key and the text are interned: indexes into the record's texts. */
  #encodeChange(key: string, before: ReadResult, now: ReadResult): StoreChange {
    const intern = (words: string): number => this.#interner.text(words);
    if (now === null) return [/* delete */ 2, intern(key), intern(""), 0];

    const old = before === null ? "" : textOf(before[ReadResultAt.value]);
    const value = textOf(now[ReadResultAt.value]);
    const [, version] = now;
    // Record only the appended suffix, or a growing value would be stored again and again.
    const grew = old !== "" && value.startsWith(old);
    return grew
      ? [/* append */ 1, intern(key), intern(value.slice(old.length)), version]
      : [/* set */ 0, intern(key), intern(value), version];
  }
}
