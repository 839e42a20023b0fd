// The state machine of a key/value group that can hold shards. Until the group is enrolled or given a map, it is the
// plain `KvStore`, with the same results and snapshots. After that the plain store stays empty, and each shard is a
// whole `KvStore` in a slot. A slot also has the shard's epoch and its `ShardState` (protocol.ts). To enroll is to
// become a member of a sharded store. The map says which group has each shard.
//
// Whether a write has reached the right group is decided here, in `apply`, and never before the log. The result `moved`
// then stays in the client's session like any other, and a retry of a write that was applied before the shard stopped
// serving gets its first result.
//
// `rules` is the cluster version in force at an entry: the feature level that all replicas have agreed on.

import { Internal, type Steps } from "../../runtime/index.js";
import { highestNumberOf, isRefusal, isShardKind, KvStore, OpAt, OpKind, Refused } from "../../kvraft/internal.js";
import { prefixEnd, touchedByWrite } from "../../kvraft/internal.js";
import type { Refusal, RestoredState, WriteContext, WriteOp, WriteResult } from "../../kvraft/internal.js";
import { followsOldRule } from "../../service/internal.js";
import { folderOf, hashFolder, type ShardOf } from "../folders.js";
import { PROBLEMS, STORE_KEY } from "../map.js";
import { discardUnsupported } from "./old/arrivals.js";
import { MAP_EPOCH, MAP_SHARD, Outcome, resumedEpoch, ShardKind } from "../protocol.js";
import type { AdminCommand, Install, InstallResult, Member, Routed, ShardCommand } from "../protocol.js";
import { isRepairCommand, RepairKind, type RepairCommand, type Revisions } from "../protocol.js";
import { groupSnapshot, RestoredGroup, type SavedSlot } from "./group-snapshot.js";
import type { Enrollment, Slot } from "./slot.js";
import { Arrival, emptySnapshot } from "./transfer.js";
import { Usage } from "./usage.js";

/**
 * The map has only a short history of revisions, and no other limit: an operator must be able to move shards out of a
 * full group.
 */
export const MAP_LIMITS = { valueBytes: Infinity, stateBytes: Infinity, keys: Infinity, historyBytes: 256 << 10 };

/** The `source` of an arrival that has no parts. No export has this id. */
const NO_SOURCE = "";

export class GroupStore extends KvStore {
  /** The inherited method, with a type that also takes the commands of shards. */
  declare readonly apply: (op: WriteOp | ShardCommand, context: WriteContext) => WriteResult;
  enrollment: Enrollment | null = null;
  /**
   * Called after a change of the slots or the enrollment, while it is still being applied. A log entry changes at most
   * one slot.
   */
  onSlots: ((changed?: Slot, old?: Slot) => void) | undefined;
  /** Called after each write to a shard that was not refused, while it is still being applied. */
  onWrite: ((store: KvStore, op: WriteOp, context: WriteContext) => void) | undefined;
  /** Called while the command is being applied that makes each replica hash a moving shard (confirmations.ts). */
  onDigest: ((store: KvStore, token: string, isFrozen: boolean) => void) | undefined;
  /**
   * Called while the command is being applied that invalidates the reads which a diverged replica has served
   * (recaller.ts).
   */
  onRecall: ((index: number, revisions: Revisions) => void) | undefined;
  readonly usage = new Usage();
  readonly #slots = new Map<number, Slot>();
  /** The cluster version that the stores of the shards know. */
  #shardsVersion: number | undefined;
  readonly #newStore: () => KvStore;
  readonly #shardOf: ShardOf;

  constructor(savedHistoryBytes?: number | (() => number), maxReplyBytes?: number, shardOf: ShardOf = hashFolder) {
    super(savedHistoryBytes, maxReplyBytes);
    this.#newStore = () => new KvStore(savedHistoryBytes, maxReplyBytes);
    this.#shardOf = shardOf;
  }

  /** The slot of each shard that the group has or had. The map's is `MAP_SHARD`. */
  get slots(): ReadonlyMap<number, Slot> {
    return this.#slots;
  }

  /** Whether the group is part of a sharded store, and so takes no plain calls. */
  get isSharded(): boolean {
    return this.enrollment !== null || this.#slots.size > 0;
  }

  /**
   * The id of the sharded store whose map this group holds. It is null if the group holds no map, and "" if the map has
   * no configuration yet.
   */
  get mapOf(): string | null {
    const map = this.#slots.get(MAP_SHARD)?.store;
    if (map === undefined) return null;

    // The value is JSON. But an operator can write anything to the key, and `apply` must not throw, so a regular
    // expression extracts the id instead of `JSON.parse`.
    const [json] = map.query(STORE_KEY) ?? [];
    const match = /"id":"([^"]*)"/.exec(String(json));
    if (match === null) return "";
    const [, id] = match;
    return id as string;
  }

  /** The number of shards for whose move the map records a problem. */
  get blockedMoves(): number {
    return this.#slots.get(MAP_SHARD)?.store?.view.items.countIn(PROBLEMS, prefixEnd(PROBLEMS)) ?? 0;
  }

  /** Whether the plain store has keys, or leases that are not dedicated to a single key. */
  get hasPlainData(): boolean {
    return this.size > 0 || this.leases.table.sharedCount > 0;
  }

  /** Returns a shard's store if the group serves it at exactly this epoch. */
  serving(shard: number, epoch: number): KvStore | undefined {
    const slot = this.#slots.get(shard);
    return slot?.state === "serving" && slot.epoch === epoch ? slot.store : undefined;
  }

  /** Returns why the group does not serve a shard. */
  absenceOf(shard: number): Outcome {
    return shard === MAP_SHARD ? Outcome.noMap : Outcome.moved;
  }

  isInShard(key: string, shard: number): boolean {
    return shard === MAP_SHARD || this.#shardOf(folderOf(key), (this.enrollment as Enrollment).count) === shard;
  }

  override onRules(clusterVersion: number): void {
    super.onRules(clusterVersion);
    this.#passVersionToShards(clusterVersion);
  }

  /**
   * Tells the shards' stores the cluster version. The version decides how a store counts its bytes, so all replicas
   * must do this at the same entry.
   */
  #passVersionToShards(clusterVersion: number): void {
    if (clusterVersion === this.#shardsVersion) return;
    this.#shardsVersion = clusterVersion;
    for (const { store } of this.#slots.values()) store?.onRules(clusterVersion);
    this.usage.refresh();
  }

  /** Whether a command may take the base class's fast path, which bypasses `applyInSteps` and so the shards. */
  override isQuick(op: WriteOp): boolean {
    // This is `super.isQuick(op)`. It runs twice for every write, and V8 has no inline cache for
    // `super[key]`.
    return !this.isSharded && KvStore.prototype.isQuick.call(this, op);
  }

  override [Internal.applyInSteps](
    op: WriteOp | ShardCommand | RepairCommand,
    context: WriteContext,
  ): Steps<WriteResult> {
    if (!isShardKind(op[0]) && !this.isSharded) return super[Internal.applyInSteps](op as WriteOp, context);
    this.#passVersionToShards(context.rules);
    // The base class declares only the results of plain writes.
    if (op[0] === ShardKind.routed) return this.#applyRouted(op, context) as Steps<WriteResult>;
    if (isRepairCommand(op)) return this.#applyRepair(op) as Steps<never>;
    return this.#applyUnrouted(op, context) as Steps<WriteResult>;
  }

  *#applyRouted([, shard, epoch, op]: Routed<WriteOp>, context: WriteContext): Steps<WriteResult | Outcome> {
    const store = this.serving(shard, epoch);
    if (store === undefined) return this.absenceOf(shard);
    // The map is small, and a node reads it at any time, so its commands do not pause.
    if (shard === MAP_SHARD) return store.apply(op, { rules: context.rules, limits: MAP_LIMITS });
    if (!this.#belongs(op, shard)) return Outcome.misplaced;

    // A caller may set or clear this hook on the group at any time, so hand it to the shard's store before each write.
    store.hooks.onDamagedCopy = this.hooks.onDamagedCopy;
    const result = yield* this.usage.apply(store, op, context);
    if (!isRefusal(result)) this.onWrite?.(store, op, context);
    return result;
  }

  #belongs(op: WriteOp, shard: number): boolean {
    const key = op[OpAt.key];
    if (op[0] !== OpKind.transaction) return typeof key !== "string" || this.isInShard(key, shard);
    const { read, write } = touchedByWrite(op);
    return [...read, ...write].every((each) => this.isInShard(each, shard));
  }

  *#applyUnrouted(command: WriteOp | AdminCommand, context: WriteContext): Steps<InstallResult | Refusal> {
    // A sharded group refuses a plain write. The zeros are a refusal's `wanted` and `limit`, which do not apply.
    if (!isShardKind(command[0])) return [Refused.sharded, 0, 0];

    const op = command as AdminCommand;
    if (op[0] === ShardKind.createMap) return yield* this.#createMap();
    if (op[0] === ShardKind.enroll) {
      const [, member, count, mapAddress] = op;
      return yield* this.#enroll({ member, count, mapAddress });
    }

    const [, member, shard, epoch] = op;
    if (!this.#isMember(member)) return Outcome.inUse;
    if (shard >= (this.enrollment as Enrollment).count) return Outcome.conflict;
    switch (op[0]) {
      case ShardKind.freeze:
        return this.#freeze(shard, epoch);
      case ShardKind.install:
        return yield* this.#install(op, context);
      case ShardKind.activate:
        return this.#activate(shard, epoch);
      case ShardKind.resume:
        return this.#resume(shard, epoch);
      case ShardKind.drop:
        return this.#drop(shard, epoch, context);
    }
  }

  *#applyRepair(op: RepairCommand): Steps<Outcome> {
    if (op[0] === RepairKind.recall) {
      const [, index, revisions] = op;
      this.onRecall?.(index, revisions);
      return Outcome.done;
    }
    const [, shard, epoch, token] = op;
    const slot = this.#slots.get(shard);
    if (slot?.epoch !== epoch || slot.store === undefined) return Outcome.moved;
    // A snapshot has the leases of deleted keys until they are collected, which replicas do at different times.
    yield* slot.store.collectAllInSteps();
    this.onDigest?.(slot.store, token, slot.state === "frozen");
    return Outcome.done;
  }

  #isMember([store, name]: Member): boolean {
    const [ownStore, ownName] = this.enrollment?.member ?? [];
    return ownStore === store && ownName === name;
  }

  /**
   * Returns whether the plain store has keys or leases. The lease of a deleted key lasts until the garbage collection,
   * whose timing differs between replicas. So this collects first, and all replicas get the same answer.
   */
  *#collectAndCheckInUse(): Steps<boolean> {
    if (this.size === 0) yield* this.collectAllInSteps();
    return this.size > 0 || this.leases.size > 0;
  }

  *#createMap(): Steps<Outcome> {
    if (this.#slots.has(MAP_SHARD)) return Outcome.done;
    if (this.enrollment !== null) return Outcome.inUse;
    const isInUse = yield* this.#collectAndCheckInUse();
    if (isInUse) return Outcome.inUse;

    // The map, and through it every shard, begins above the plain store's revisions, because clients use revisions as
    // fencing tokens, which must never decrease.
    const store = this.#newStore();
    void store.restore(emptySnapshot(highestNumberOf(this)));
    this.#set(MAP_SHARD, { epoch: MAP_EPOCH, state: "serving", store });
    return Outcome.done;
  }

  *#enroll(enrollment: Enrollment): Steps<Outcome> {
    if (this.enrollment !== null) return this.#isMember(enrollment.member) ? Outcome.done : Outcome.inUse;

    const isInUse = yield* this.#collectAndCheckInUse();
    if (isInUse) return Outcome.inUse;

    const [storeId] = enrollment.member;
    const hasMapOfOtherStore = this.mapOf !== null && this.mapOf !== storeId;
    if (hasMapOfOtherStore) return Outcome.inUse;

    this.enrollment = enrollment;
    this.onSlots?.();
    return Outcome.done;
  }

  #freeze(shard: number, epoch: number): Outcome {
    const slot = this.#slots.get(shard);
    if (slot === undefined || slot.epoch < epoch) return Outcome.conflict;
    if (slot.epoch > epoch || slot.state === "gone") return Outcome.moved;
    if (slot.state === "arriving" || slot.state === "installed") return Outcome.conflict;
    if (slot.state === "serving") this.#set(shard, { ...slot, state: "frozen" });
    return Outcome.done;
  }

  *#install(op: Install, context: WriteContext): Steps<InstallResult> {
    const [, , shard, epoch, attempt, source, offset, bytes, isLast, checksum, isLive = false] = op;
    const slot = this.#slots.get(shard);

    // A live move has installed the shard, which serves only after `activate`. The sender of a part without `isLive`
    // would take `done` to mean that the shard serves, and point the clients here.
    if (slot?.epoch === epoch && slot.state === "installed" && !isLive) return Outcome.conflict;
    // A late copy must not lay old content over newer writes, or revive a shard that has left.
    if (slot !== undefined && (slot.epoch > epoch || (slot.epoch === epoch && slot.state !== "arriving"))) {
      return Outcome.done;
    }
    // Neither may an install replace the only copy: one that is serving, or the source of this very move.
    if (slot?.state === "serving" || (slot?.state === "frozen" && slot.epoch === epoch - 1)) return Outcome.conflict;

    let arrival = slot?.epoch === epoch ? slot.arrival : undefined;
    // `source` identifies the owner's byte stream. Another stream must begin at offset 0, with a higher `attempt`.
    if (arrival?.source !== source) {
      if (offset > 0 || attempt <= (arrival?.attempt ?? 0)) return Outcome.superseded;
      arrival = new Arrival(attempt, source);
      this.#set(shard, { epoch, state: "arriving", arrival });
    }

    // A numeric result tells the mover the offset of the part to send next.
    if (offset !== arrival.received) return arrival.received;

    let restored: RestoredState | null = null;
    try {
      yield* arrival.addInSteps(bytes, checksum);
      if (!isLast) return arrival.received;
      restored = yield* arrival.finish();
    } catch {
      // Decoding is deterministic, so every replica discards these parts. Throwing would stop them all.
    }
    if (restored === null) {
      // Discard the parts, but remember the attempt, so that only a later one can start over.
      this.#set(shard, { epoch, state: "arriving", arrival: new Arrival(arrival.attempt, NO_SOURCE) });
      return Outcome.damaged;
    }

    discardUnsupported(restored, context.rules);
    this.#set(shard, { epoch, state: isLive ? "installed" : "serving", store: this.#storeOf(restored) });
    this.usage.trimHistory(context.limits.historyBytes ?? 0);
    return Outcome.done;
  }

  #activate(shard: number, epoch: number): Outcome {
    const slot = this.#slots.get(shard);
    if (slot === undefined || slot.epoch < epoch) return Outcome.conflict;
    if (slot.epoch > epoch) return Outcome.done;
    if (slot.state === "installed") this.#set(shard, { ...slot, state: "serving" });
    return slot.state === "arriving" ? Outcome.conflict : Outcome.done;
  }

  /** Lets the owner serve again, under a new epoch, after a move was cancelled. */
  #resume(shard: number, epoch: number): Outcome {
    const slot = this.#slots.get(shard);
    if (slot !== undefined && slot.epoch > epoch) return Outcome.done;
    if (slot?.epoch !== epoch || (slot.state !== "serving" && slot.state !== "frozen")) return Outcome.conflict;

    // Clients could not renew their leases during the freeze, so they get their time again, as after an election. The
    // leases notice an election by a change of the term, and no leader has term 0.
    (slot.store as KvStore).leases.leaseClock.term = 0;
    this.#set(shard, { ...slot, epoch: resumedEpoch(epoch), state: "serving" });
    return Outcome.done;
  }

  #drop(shard: number, epoch: number, { rules }: WriteContext): Outcome {
    const slot = this.#slots.get(shard);
    if (slot !== undefined && slot.epoch > epoch) return Outcome.done;

    // Never drop what may be the only copy: one that is serving, or the frozen source of the move to `epoch`.
    if (slot?.state === "serving" || (slot?.state === "frozen" && slot.epoch === epoch - 1)) return Outcome.conflict;

    if (followsOldRule(rules, "onlyFrozenShardsDrop")) {
      if (slot === undefined || slot.state === "gone") return Outcome.done;
      if (slot.epoch < epoch || slot.state !== "frozen") return Outcome.conflict;
    }

    // The target of a cancelled move records the epoch even if no part has arrived, so that a late one starts no copy.
    if (slot?.epoch !== epoch || slot.state !== "gone") this.#set(shard, { epoch, state: "gone" });
    return Outcome.done;
  }

  #set(shard: number, slot: Slot): void {
    const old = this.#slots.get(shard);
    this.#setSilently(shard, slot);
    this.onSlots?.(slot, old);
  }

  #setSilently(shard: number, slot: Slot): void {
    const old = this.#slots.get(shard);
    if (old?.store !== undefined) this.usage.delete(old.store);
    if (slot.store !== undefined && shard !== MAP_SHARD) this.usage.add(slot.store);
    this.#slots.set(shard, slot);
  }

  #storeOf(restored: RestoredState): KvStore {
    const store = this.#newStore();
    store.adopt(restored);
    if (this.#shardsVersion !== undefined) store.onRules(this.#shardsVersion);
    return store;
  }

  // ---- snapshots ----------------------------------------------------------------------------------------------------

  override snapshot(): Iterable<Uint8Array> {
    return this.isSharded ? groupSnapshot(super.snapshot(), this.enrollment, this.#slots) : super.snapshot();
  }

  override snapshotOfPresent(nowMs?: number): Iterable<Uint8Array> {
    if (!this.isSharded) return super.snapshotOfPresent(nowMs);
    const slots = this.#slotsSavedBy((store) => store.snapshotOfPresent(nowMs));
    return groupSnapshot(super.snapshotOfPresent(nowMs), this.enrollment, slots);
  }

  override canonicalSnapshot(): Iterable<Uint8Array> {
    const slots = this.#slotsSavedBy((store) => store.canonicalSnapshot());
    return groupSnapshot(super.canonicalSnapshot(), this.enrollment, slots);
  }

  /** Returns slots whose stores `groupSnapshot` saves with `save`. That function needs only their `snapshot()`. */
  #slotsSavedBy(save: (store: KvStore) => Iterable<Uint8Array>): (readonly [shard: number, slot: SavedSlot])[] {
    return Array.from(this.#slots, ([shard, slot]) => {
      const { store } = slot;
      return [shard, store === undefined ? slot : { ...slot, store: { snapshot: () => save(store) } }];
    });
  }

  /** The heap may not hold all shards twice, so the old ones go first. */
  protected override beginRestore(): RestoredState {
    for (const { store } of this.#slots.values()) if (store !== undefined) this.usage.delete(store);
    this.#slots.clear();
    this.#shardsVersion = undefined;
    this.onSlots?.();
    return new RestoredGroup();
  }

  override adopt(restored: RestoredGroup): void {
    super.adopt(restored);
    this.enrollment = restored.enrollment;
    for (const [shard, slot] of restored.slots((each) => this.#storeOf(each))) this.#setSilently(shard, slot);
    this.onSlots?.();
  }
}
