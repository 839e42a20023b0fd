// One server of a key/value group that can hold shards. The replicated part is `GroupStore`. This file adds what only the leader
// needs: a `StoreHost` for each shard that is serving, the exports of moving shards, and the denial of calls that were not routed.

import { checkOptions, KvraftError, SLICE_WORK, workDone, type TimerHandle } from "../../runtime/index.js";
import type { Caller } from "../../labrpc/internal.js";
import { limitsUnder, NO_LIMITS, SINCE, supports, type Denial } from "../../service/internal.js";
import {
  KV_SERVER_OPTIONS,
  KVServerBase,
  ListQueryAt,
  maxReplyBytesOf,
  OpKind,
  QueryAt,
  QueryKind,
  SubscribeQueryAt,
} from "../../kvraft/internal.js";
import { savedHistoryOf, setsTtl, StoreHost, StreamHub, StreamKind, withOwners } from "../../kvraft/internal.js";
import type { KVServerOptions, KVServerStatus, KvStore, Query, QueryResult } from "../../kvraft/internal.js";
import type { StreamQuery, WriteOp } from "../../kvraft/internal.js";
import { SHARDED } from "../errors.js";
import { isWithinFolder, type ShardOf } from "../folders.js";
import {
  isShardCall,
  isShardCommand,
  isShardQuery,
  MAP_SHARD,
  Outcome,
  RoutedAt,
  ShardKind,
  ShardMemberAt,
} from "../protocol.js";
import type { ExportPart, GroupReport, Routed, ShardCommand, ShardQuery, ShardReport } from "../protocol.js";
import { Exports } from "./exports.js";
import { GroupStore } from "./group-store.js";
import { withShards } from "./guard.js";
import type { Slot } from "./slot.js";

/** The options of `startShardServer`. */
export type ShardServerOptions = KVServerOptions & {
  /** Chooses the shard of a folder. All servers and clients of a store must use the same function. Default: FNV-1a. */
  readonly shardOf?: ShardOf | undefined;
};

/** A part of this size takes a few milliseconds to encode and to install, so other shards of both groups hardly wait. */
const PART_BYTES = 256 << 10;

/** Moves that follow each other within this time share a snapshot. */
const SNAPSHOT_DELAY_MS = 250;
/** Installs and drops are worth a snapshot once they add up to this fraction of what it would write. */
const SNAPSHOT_FRACTION = 1 / 2;

/** A scan of all shards holds one page of each. Together they take about this many bytes, however many shards there are. */
const SCAN_BYTES = 16 << 20;

type AnyQuery = Query | StreamQuery | ShardQuery;

/** A shard that this server serves. */
interface Hosted {
  readonly host: StoreHost;
  readonly epoch: number;
  reads: number;
}

/** One server of a group of a sharded store. Register `raft.service` and `service` on the same labrpc Server. */
export class ShardServer extends KVServerBase {
  /** @internal This server's replica of the group. */
  readonly group: GroupStore;
  readonly #options: ShardServerOptions;
  readonly #hosted = new Map<number, Hosted>();
  /** The hub of each shard that has last stopped serving. It may still be detaching its streams. */
  readonly #retired = new Map<number, StreamHub>();
  readonly #exports: Exports;
  /** The size of the shards that were installed or dropped since the last snapshot that they have caused. */
  #movedBytes = 0;
  #snapshotTimer: TimerHandle | undefined;
  /** @internal Called after the shards or the map of this replica have come or gone, while an entry is still being applied. */
  onShards: (() => void) | undefined;
  /** @internal Returns whether the group refuses writes for lack of disk space. */
  isDiskFull: (() => boolean) | undefined;

  /** @internal Use `startShardServer`. */
  constructor({ shardOf, ...options }: ShardServerOptions) {
    const group = new GroupStore(savedHistoryOf(options), maxReplyBytesOf(options), shardOf);
    const isCurrent = (): boolean => this.hasCaughtUpAsLeader;
    super(options, group, {
      isCommand: isShardCommand,
      isQuery: isShardQuery,
      guard: (plain) => (options.guard === undefined ? plain : withShards(plain, options.guard, group, isCurrent)),
    });
    this.group = group;
    this.#options = options;
    this.#exports = new Exports(options.runtime, this.#partBytes);
    group.onSlots = (changed, old) => this.#onSlots(changed, old);
    group.onWrite = (store, op, context) => this.#exports.onWrite(store, op, context);
    this.#onSlots();
    this.raft.onStateChange(() => {
      for (const { host } of this.#hosted.values()) host.onStateChange();
      if (!this.raft.getState().isLeader) this.#exports.clear();
    });
  }

  /** Returns the shards that this server's replica has or had, by number. A follower's may be out of date. */
  shards(): ShardReport[] {
    const slots = [...this.group.slots].filter(([shard]) => shard !== MAP_SHARD).sort(([a], [b]) => a - b);
    return slots.map(([shard, { epoch, state, store, arrival }]) => ({
      shard,
      epoch,
      state,
      keys: store?.size ?? 0,
      bytes: store?.bytes ?? arrival?.received ?? 0,
      ...(store !== undefined && { heapBytes: store.heapBytes }),
      revision: store?.revision ?? 0,
      reads: this.#hosted.get(shard)?.reads ?? 0,
      attempt: arrival?.attempt ?? 0,
    }));
  }

  /** In a group with shards, the figures are sums over them. */
  override status(): KVServerStatus {
    const status = { ...super.status() };
    for (const [shard, { store }] of this.group.slots) {
      if (store === undefined || shard === MAP_SHARD) continue;
      status.keys += store.size;
      status.bytes += store.bytes;
      status.heapBytes += store.heapBytes;
      status.historyBytes += store.historyBytes;
      status.revision += store.revision;
      status.leases += store.leases.size;
      status.watchers += store.watchers.size;
    }
    return status;
  }

  override releaseWatches(): void {
    super.releaseWatches();
    for (const { host } of this.#hosted.values()) host.releaseWatches();
  }

  override kill(): void {
    super.kill();
    this.group.onSlots = undefined;
    for (const { host } of this.#hosted.values()) {
      host.close();
      host.streams.stop();
    }
    for (const streams of this.#retired.values()) streams.stop();
    if (this.#snapshotTimer !== undefined) this.#options.runtime.clock.clearTimeout(this.#snapshotTimer);
  }

  // ---- hosts --------------------------------------------------------------------------------------------------------------

  #onSlots(changed?: Slot, old?: Slot): void {
    const { slots, isSharded } = this.group;
    if (changed === undefined) this.#exports.clear();
    else if (old?.store !== undefined && changed.state !== "frozen") this.#exports.delete(old.store);
    for (const [shard, { host, epoch }] of this.#hosted) {
      if (this.group.serving(shard, epoch) === host.store) continue;
      // A frozen shard's leases must not expire here. Its watches ask again, and learn that it has moved.
      host.close();
      host.releaseWatches();
      this.#hosted.delete(shard);
      this.#retired.set(shard, host.streams);
    }
    for (const [shard, { epoch, state, store }] of slots) {
      if (state === "serving" && !this.#hosted.has(shard))
        this.#hosted.set(shard, { host: this.#newHost(shard, epoch, store as KvStore), epoch, reads: 0 });
    }
    if (isSharded) super.releaseWatches();
    // A new shard, at epoch 1, is empty.
    if (changed?.state === "gone") this.#snapshotSoon(old?.store?.bytes ?? old?.arrival?.received ?? 0);
    else if (changed?.store !== undefined && changed.store !== old?.store && changed.epoch > 1)
      this.#snapshotSoon(changed.store.bytes);
    this.onShards?.();
  }

  #newHost(shard: number, epoch: number, store: KvStore): StoreHost {
    const { runtime, maxWatches, guard } = this.#options;
    const totals = this.streamTotals;
    const streams = new StreamHub({
      store,
      runtime,
      maxWatches,
      totals,
      guard: shard === MAP_SHARD ? undefined : guard,
    });
    const propose = (op: unknown): Promise<unknown> => this.commit([ShardKind.routed, shard, epoch, op] as never);
    const host = new StoreHost(streams, { ...this.hostLog, propose });
    // The writes of a live move, or those before a cancelled one, may have left deferred work.
    if (epoch > 1) store.onWork?.();
    return host;
  }

  /**
   * Takes a snapshot after installs and drops. Otherwise an idle group would keep an installed shard in its log as well, and a
   * dropped one in its last snapshot. A snapshot writes the whole group, so it waits until the moves have paused, and is left to the
   * log's own schedule if they were small.
   */
  #snapshotSoon(movedBytes: number): void {
    const { maxRaftState, runtime } = this.#options;
    if (maxRaftState < 0) return;
    this.#movedBytes += movedBytes;
    if (this.#snapshotTimer !== undefined) runtime.clock.clearTimeout(this.#snapshotTimer);
    this.#snapshotTimer = runtime.clock.setTimeout(() => {
      this.#snapshotTimer = undefined;
      if (this.isRestoring || this.#movedBytes < SNAPSHOT_FRACTION * this.group.usage.bytes) return;
      this.#movedBytes = 0;
      this.snapshot().catch((error: unknown) => {
        // The log reports a full or failed disk itself, and takes a snapshot later.
        if (!(error instanceof KvraftError)) throw error;
      });
    }, SNAPSHOT_DELAY_MS);
  }

  #hostedAt([, shard, epoch]: Routed<unknown>): Hosted | undefined {
    return this.group.serving(shard, epoch) && this.#hosted.get(shard);
  }

  // ---- requests -----------------------------------------------------------------------------------------------------------

  protected override screen(list: readonly unknown[]): readonly Denial[] | null {
    if (!this.group.isSharded || !list.some(isPlain)) return null;
    const { enrollment, slots } = this.group;
    const hasMap = slots.has(MAP_SHARD);
    const why = hasMap
      ? "this store is sharded, and this client cannot route its calls; use connect() of a release with shards"
      : `this group holds shards as "${enrollment?.member[ShardMemberAt.name]}"; connect to the cluster with the shard map instead` +
        (enrollment?.mapAddress ? ` (${enrollment.mapAddress})` : "");
    return list.flatMap((what, index): Denial[] => (isPlain(what) ? [[index, why, false, SHARDED, hasMap]] : []));
  }

  protected override admit(ops: readonly (WriteOp | ShardCommand | null)[]): Promise<unknown> | null {
    let wait = super.admit(ops as readonly (WriteOp | null)[]);
    if (wait !== null || this.hostLog.wallClocks === undefined) return wait;
    // Every shard is asked, so that they catch up at the same time.
    for (const op of ops)
      if (op?.[0] === ShardKind.routed) wait = this.#hostedAt(op)?.host.admit([op[RoutedAt.inner]]) ?? wait;
    return wait;
  }

  readonly #stamped = (op: WriteOp | ShardCommand | null): WriteOp | ShardCommand | null => {
    if (!isRoutedTtl(op)) return op;
    const [kind, shard, epoch, inner] = op;
    return [kind, shard, epoch, this.#hostedAt(op)?.host.stamped(inner) ?? inner];
  };

  protected override annotate(
    ops: readonly (WriteOp | null)[],
    caller: Caller | undefined,
  ): readonly (WriteOp | null)[] {
    const plain = super.annotate(ops, caller) as readonly (WriteOp | ShardCommand | null)[];
    const annotated = plain.some(isRoutedTtl) ? plain.map(this.#stamped) : plain;
    if (!caller || !this.hasOwners || !annotated.some(isRoutedGrant)) return annotated as readonly (WriteOp | null)[];
    return annotated.map((op) =>
      isRoutedGrant(op) ? op.with(RoutedAt.inner, withOwners([op[RoutedAt.inner]], caller)[0] as WriteOp) : op,
    ) as never;
  }

  protected override throttle(ops: readonly (WriteOp | ShardCommand | null)[]): Promise<void> | null {
    if (this.#exports.size === 0) return null;
    const delayMs = this.#exports.delayOf(ops, (op) =>
      op?.[0] === ShardKind.routed ? this.group.serving(op[RoutedAt.shard], op[RoutedAt.epoch]) : undefined,
    );
    return delayMs > 0 ? this.#options.runtime.clock.sleep(delayMs) : null;
  }

  protected override prepare(queries: readonly AnyQuery[]): Promise<unknown> | null {
    if (!this.group.isSharded)
      return super.prepare((queries.some(isShardCall) ? queries.filter(isPlain) : queries) as readonly Query[]);
    // A new leader may learn only from the read barrier that the group is sharded. The retry screens the queries again.
    if (queries.some(isPlain)) return Promise.resolve();
    const waits: Promise<unknown>[] = [];
    const maxWork = workDone() + SLICE_WORK;
    for (const query of queries as readonly ShardQuery[]) {
      if (workDone() >= maxWork) return Promise.all([...waits, this.#options.runtime.clock.sleep(0)]);
      if (query[0] !== ShardKind.routed) continue;
      const wait = this.#hostedAt(query)?.host.prepare([query[RoutedAt.inner] as Query]) ?? null;
      if (wait !== null) waits.push(wait);
    }
    return waits.length === 0 ? null : Promise.all(waits);
  }

  protected override isHistoricalQuery(query: AnyQuery): boolean {
    if (!isShardCall(query)) return super.isHistoricalQuery(query);
    return query[0] === ShardKind.routed && this.#hostedAt(query)?.host.isHistorical(query[RoutedAt.inner]) === true;
  }

  protected override isUrgent(query: AnyQuery): boolean {
    return super.isUrgent((query[0] === ShardKind.routed ? query[RoutedAt.inner] : query) as Query);
  }

  protected override answerEarly(query: AnyQuery): QueryResult | undefined {
    if (!isShardCall(query)) return super.answerEarly(query as Query);
    return query[0] === ShardKind.routed
      ? this.#hostedAt(query)?.host.answerEarly(query[RoutedAt.inner] as Query)
      : undefined;
  }

  protected override answerQuery(query: AnyQuery, caller: Caller | undefined): QueryResult | Promise<QueryResult> {
    if (!isShardCall(query)) return super.answerQuery(query, caller);
    // The base class declares only the results of plain queries.
    if (query[0] === ShardKind.report) return this.#report() as never;
    if (query[0] === ShardKind.export) {
      const [, shard, epoch, offset, maxBytes] = query;
      return this.#export(shard, epoch, offset, maxBytes) as never;
    }
    const hosted = this.#hostedAt(query);
    if (hosted === undefined) return this.group.absenceOf(query[RoutedAt.shard]) as never;
    const key = keyOf(query[RoutedAt.inner]);
    if (key !== undefined && !this.group.isInShard(key, query[RoutedAt.shard])) return Outcome.misplaced as never;
    if (key !== undefined || query[RoutedAt.inner][0] === QueryKind.list) hosted.reads++;
    const [, , , inner] = query;
    if (typeof inner !== "string" && inner[0] === QueryKind.list && !isWithinFolder(inner[ListQueryAt.prefix]))
      return hosted.host.listPage(inner, SCAN_BYTES / (this.group.enrollment?.count ?? 1));
    return hosted.host.answer(query[RoutedAt.inner], caller);
  }

  #report(): GroupReport {
    const { enrollment, mapOf, hasPlainData, usage } = this.group;
    usage.refresh();
    // The log learns this leader's limits only with the next write, which a group that waits for a shard may never get.
    const limits = limitsUnder(this.versions.cluster, this.#options.limits ?? NO_LIMITS);
    const free = (limit: number, used: number): number | null => (limit === Infinity ? null : limit - used);
    return {
      member: enrollment?.member ?? null,
      mapOf,
      hasPlainData,
      partBytes: this.#partBytes,
      clusterVersion: this.versions.cluster,
      shards: this.shards(),
      freeBytes: free(limits.stateBytes, usage.bytes),
      freeKeys: free(limits.keys, usage.keys),
      ...(limits.heapBytes !== undefined && { freeHeapBytes: limits.heapBytes - usage.heapBytes }),
      ...(this.isDiskFull?.() === true && { isDiskFull: true }),
    };
  }

  get #partBytes(): number {
    return Math.min(PART_BYTES, maxReplyBytesOf(this.#options) >> 1);
  }

  #export(shard: number, epoch: number, offset: number, maxBytes: number): ExportPart | Outcome {
    const slot = this.group.slots.get(shard);
    const isLive = slot?.state === "serving" && supports(this.versions.cluster, "liveMoves");
    if (slot?.epoch !== epoch || !(isLive || slot.state === "frozen")) return Outcome.moved;
    return this.#exports.read({ ...slot, store: slot.store as KvStore }, offset, maxBytes);
  }
}

function isPlain(what: unknown): boolean {
  return what !== null && !isShardCall(what);
}

function isRoutedTtl(op: WriteOp | ShardCommand | null): op is Routed<WriteOp> {
  return op?.[0] === ShardKind.routed && setsTtl(op[RoutedAt.inner]);
}

function isRoutedGrant(op: WriteOp | ShardCommand | null): op is Routed<WriteOp> {
  return op?.[0] === ShardKind.routed && op[RoutedAt.inner][0] === OpKind.grant;
}

/** Returns the key or the prefix that binds a query to one shard. A list has none, because a scan sends it to all shards. */
function keyOf(query: Query | StreamQuery): string | undefined {
  if (typeof query === "string") return query;
  if (query[0] === QueryKind.entry || query[0] === QueryKind.changes) return query[QueryAt.key];
  return query[0] === StreamKind.watch || query[0] === StreamKind.awaitPermit ? query[SubscribeQueryAt.key] : undefined;
}

/**
 * Starts server `me` of a group that can hold shards, from the state in its persister. Until a `ShardController` gives the group
 * its first shard, it is an ordinary key/value store. Start all servers of a group with this function. `limits` and `maxWatches`
 * bound the whole group.
 * @throws InvalidArgumentError if a setting is invalid.
 * @throws StateMachineError if the stored snapshot cannot be restored.
 */
export function startShardServer(options: ShardServerOptions): ShardServer {
  checkOptions("startShardServer", options, [...KV_SERVER_OPTIONS, "shardOf"]);
  // Every release with this function supports shards, so the group need not wait until all its servers have confirmed that
  // version. A later version needs their confirmation, because one of them may run an older release.
  const reached = Math.min(options.maxClusterVersion ?? SINCE.shards, SINCE.shards);
  return new ShardServer({ clusterView: { isNew: () => true, reachedVersion: () => reached }, ...options });
}
