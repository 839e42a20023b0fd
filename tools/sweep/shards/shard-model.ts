// The reference model of one shard in a simulated run. The model never moves: whichever group commits a write, the
// write is applied here. So after a move the new owner must hold exactly this model's state. The model checks the
// invariants on writes, revisions and leases.

import { CheckpointAt, ExpireAt, fromStored, isRefusal, OpKind } from "../../../kvraft/internal.js";
import { Refused, TransactionAt } from "../../../kvraft/internal.js";
import type { Int64, KvStore, LeaderOp, WriteOp, WriteResult } from "../../../kvraft/internal.js";
import type { ApplyContext } from "../../../service/internal.js";
import type { Invariant } from "../invariant-list.js";
import { ModelStore } from "../invariants/model-store.js";
import { showData, SPEEDS, type StoreModel } from "../invariants/reference-model.js";
import type { Mark } from "../marks.js";
import type { Values, Written } from "../values.js";
import { describe } from "../workload/watching.js";

export interface ModelContext {
  readonly values: Values;
  now(): number;
  fail(rule: Invariant, message: string): void;
  mark(mark: Mark): void;
  /** Whether some server's clock may have run too fast since `atMs`, which excuses an early expiry. */
  wasFastSince(atMs: number): boolean;
}

/** The model has no limits, so it skips a write that the group refuses for one of these reasons. */
const LIMITS: readonly unknown[] = [Refused.valueBytes, Refused.stateBytes, Refused.keys];

export class ShardModel implements StoreModel {
  readonly store = new ModelStore();
  /** The newest epoch at which a group has served the shard. */
  epoch = 0;
  /** The group that has applied each planned write. */
  readonly appliedBy = new Map<Written, string>();
  readonly #name: string;
  readonly #context: ModelContext;
  /** The last planned write of each clerk to each key. */
  readonly #lastWrites = new Map<string, Written>();
  /** The earliest time from which each lease's TTL may count. */
  readonly #leases = new Map<Int64, { sinceMs: number; readonly ttlMs: number }>();
  /**
   * The leases that were granted or renewed in the newest term. Their owners may have renewed them just before the
   * shard was frozen for a move.
   */
  readonly #renewed = new Set<Int64>();
  #leaseTerm = 0;

  constructor(shard: number, context: ModelContext) {
    this.#name = `shard ${shard}`;
    this.#context = context;
  }

  wasFastSince(atMs: number): boolean {
    return this.#context.wasFastSince(atMs);
  }

  /** Follows a write that `group` has committed, and checks its result and the state that it has left in `real`. */
  onWrite(group: string, op: WriteOp | LeaderOp, context: ApplyContext, result: WriteResult, real: KvStore): void {
    const { store } = this;
    if (isRefusal(result) && LIMITS.includes(result[0])) return this.#context.mark("groupFull");
    const before = store.revision;
    const due = op[0] === OpKind.expire ? op[ExpireAt.leases].filter((lease) => store.leases.has(lease)) : [];
    const expected = store.apply(op as WriteOp, context);
    const revision = store.revision > before ? store.revisions.at(-1) : undefined;
    if (revision !== undefined) this.#checkOnce(group, op);
    this.#compare(group, real, revision?.after.keys() ?? []);
    // Only a client reads the result of a write.
    if (op[0] !== OpKind.expire && op[0] !== OpKind.checkpoint && showData(result) !== showData(expected)) {
      this.#fail("storeTruth", `${group} answers ${showData(op)} with ${showData(result)}, not ${showData(expected)}`);
    }
    for (const lease of due) if (!store.leases.has(lease)) this.#checkExpiry(group, lease);
    this.#followLeases(op);
  }

  /** Checks the copy with which `group` begins to serve the shard. */
  onServing(group: string, epoch: number, real: KvStore): void {
    const { store } = this;
    this.epoch = epoch;
    this.#compare(group, real, [...store.items.keys(), ...Array.from(real.entries(), ({ key }) => key)]);
    for (const [id, { ttlMs }] of store.leases) {
      if (real.leaseOf(id)?.ttlMs !== ttlMs) this.#fail("shardLease", `${group} has installed it without lease ${id}`);
      const lease = this.#leases.get(id);
      this.#context.mark(this.#renewed.has(id) ? "leaseMoved" : "ttlMoved");
      if (lease !== undefined && this.#renewed.has(id)) lease.sinceMs = this.#context.now();
    }
    store.onMoved();
    this.#leaseTerm = 0;
  }

  /** Compares a replica's revision and these keys with the model. */
  #compare(group: string, real: KvStore, keys: Iterable<string>): void {
    const { items, revision } = this.store;
    if (real.revision < revision) {
      this.#fail("shardRevisions", `${group} has it at revision ${real.revision}, after ${revision}`);
    }
    for (const key of keys) {
      const item = items.get(key);
      const stored = real.view.items.get(key);
      const found = stored && { ...stored, value: fromStored(stored.value) };
      const own = describe(key, item ?? null);
      const theirs = describe(key, found ?? null);
      if (own === theirs) continue;
      const isOlder = found !== undefined && found.value === item?.value;
      this.#fail(
        isOlder ? "shardRevisions" : "shardWrites",
        `${group} has ${theirs}, but the committed writes give ${own}`,
      );
    }
    if (real.revision > revision) {
      this.#fail("shardWrites", `${group} has it at revision ${real.revision}, but ${revision} were committed`);
    }
  }

  /** Checks a write that has taken effect. Each planned write has a value of its own. */
  #checkOnce(group: string, op: WriteOp | LeaderOp): void {
    const steps = op[0] === OpKind.transaction ? op[TransactionAt.thenOps] : [op];
    for (const [, key, value] of steps as readonly (readonly unknown[])[]) {
      const written = typeof value === "string" ? this.#context.values.writerOf(value) : undefined;
      if (written === undefined) continue;
      const what = `"${written.operation.value}" to ${String(key)}`;
      const first = this.appliedBy.get(written);
      if (first !== undefined) {
        this.#fail("shardWrites", `${group} applies ${what}, which ${first} has applied already`);
      }
      this.appliedBy.set(written, group);
      // A transaction commits only after its reads, so it has no place in the order of its clerk's writes.
      if (op[0] === OpKind.transaction) continue;
      const stream = `${written.clerk} ${String(key)}`;
      const last = this.#lastWrites.get(stream);
      if (last !== undefined && last.place > written.place) {
        this.#fail(
          "shardWrites",
          `${group} applies ${what} after "${last.operation.value}", which its client wrote later`,
        );
      }
      this.#lastWrites.set(stream, written);
    }
  }

  #followLeases(op: WriteOp | LeaderOp): void {
    const { leases } = this.store;
    for (const id of this.#leases.keys()) if (!leases.has(id)) this.#leases.delete(id);
    for (const [id, { ttlMs }] of leases) {
      if (this.#leases.has(id)) continue;
      this.#leases.set(id, { sinceMs: this.#context.now(), ttlMs });
      if (op[0] === OpKind.grant) this.#renewed.add(id);
    }
    if (op[0] !== OpKind.checkpoint || op[CheckpointAt.term] < this.#leaseTerm) return;
    if (op[CheckpointAt.term] > this.#leaseTerm) this.#renewed.clear();
    this.#leaseTerm = op[CheckpointAt.term];
    for (const id of op[CheckpointAt.renewed]) this.#renewed.add(id);
  }

  #checkExpiry(group: string, id: Int64): void {
    const { sinceMs = -Infinity, ttlMs = 0 } = this.#leases.get(id) ?? {};
    const livedMs = this.#context.now() - sinceMs;
    // `SPEEDS` is the fraction by which a healthy clock may run fast.
    if (livedMs >= ttlMs * (1 - SPEEDS) || this.wasFastSince(sinceMs)) return;
    this.#fail(
      "shardLease",
      `lease ${id} had ${ttlMs} ms to live, but ${group} ends it after ${Math.floor(livedMs)} ms`,
    );
  }

  #fail(rule: Invariant, message: string): void {
    this.#context.fail(rule, `${this.#name}: ${message}`);
  }
}
