// One server of a key/value group that can hold shards. The replicated part is `GroupStore`, and `ShardHost` routes the
// requests.

import { checkOptions, ignoreExpected, type TimerHandle } from "../../runtime/index.js";
import type { Service } from "../../labrpc/internal.js";
import {
  KV_SERVER_OPTIONS,
  maxReplyBytesOf,
  NodeKVServer,
  savedHistoryOf,
  startStoreHost,
} from "../../kvraft/internal.js";
import type { KVServer, KVServerOptions, KVServerStatus, StoreHost } from "../../kvraft/internal.js";
import type { ShardOf } from "../folders.js";
import { isShardCommand, isShardQuery, MAP_SHARD } from "../protocol.js";
import type { GroupReport, ShardReport } from "../protocol.js";
import type { DiskClaims } from "./disk-claims.js";
import { GroupStore } from "./group-store.js";
import { withShards } from "./guard.js";
import { ShardHost } from "./host.js";
import type { Peers } from "./peers.js";
import type { Slot } from "./slot.js";

/** The options of `startShardServer`. */
export interface ShardServerOptions extends KVServerOptions {
  /** Chooses the shard of a folder. All servers and clients of a store must use the same function. Default: FNV-1a. */
  readonly shardOf?: ShardOf | undefined;
}

/** Moves that follow each other within this time share a snapshot. */
const SNAPSHOT_DELAY_MS = 250;
/** Installs and drops are worth a snapshot once they add up to this fraction of what it would write. */
const SNAPSHOT_FRACTION = 1 / 2;

/** One server of a group of a sharded store. Register `raft.service` and `service` on the same labrpc Server. */
export interface ShardServer extends KVServer {
  /** Returns the shards that this server's replica has or had, by number. A follower's may be out of date. */
  shards(): ShardReport[];
}

/** A `ShardServer` that shows its parts to the node that runs it. */
export class NodeShardServer extends NodeKVServer implements ShardServer {
  /** @internal This server's replica of the group. */
  readonly group: GroupStore;
  readonly #options: ShardServerOptions;
  readonly #shardHost: ShardHost;
  /** The size of the shards that were installed or dropped since `#snapshotSoon` last took a snapshot. */
  #movedBytes = 0;
  #snapshotTimer: TimerHandle | undefined;
  /**
   * @internal Called after the shards or the map of this replica have come or gone, while an entry is still being
   * applied.
   */
  onShards: (() => void) | undefined;
  /** @internal Returns whether the group refuses writes for lack of disk space. */
  isDiskFull: (() => boolean) | undefined;
  /** @internal Returns how many more bytes of state the group's disks can take. */
  diskRoom: (() => number) | undefined;

  /** @internal Use `startShardServer`. */
  constructor({ shardOf, ...options }: ShardServerOptions) {
    const group = new GroupStore(savedHistoryOf(options), maxReplyBytesOf(options), shardOf);
    const plainHost = startStoreHost(options, group, {
      isCommand: isShardCommand,
      isQuery: isShardQuery,
      guard: (plain, keyGuard, isCaughtUp) => withShards(plain, keyGuard, group, isCaughtUp),
    });
    // The shard host gets every request, and passes the unrouted calls on to the host of the unsharded store.
    const shardHost = new ShardHost(plainHost, group, () => this.#report());
    // The cast is needed because the base class declares only unsharded commands, queries and results.
    super(plainHost, shardHost as never);

    this.group = group;
    this.#options = options;
    this.#shardHost = shardHost;
    this.#shardHost.diskRoom = () => this.diskRoom?.() ?? Infinity;

    group.onSlots = (changed, old) => this.#onSlots(changed, old);
    this.#onSlots();
    this.raft.onStateChange(() => this.#shardHost.onStateChange());
  }

  /** @internal */
  get diskClaims(): DiskClaims {
    return this.#shardHost.diskClaims;
  }

  shards(): ShardReport[] {
    const slots = [...this.group.slots].filter(([shard]) => shard !== MAP_SHARD).sort(([a], [b]) => a - b);
    return slots.map(([shard, { epoch, state, store, arrival }]) => ({
      shard,
      epoch,
      state,
      keys: store?.size ?? 0,
      bytes: store?.bytes ?? arrival?.received ?? 0,
      ...(store !== undefined && { heapBytes: store.heapBytes, historyBytes: store.historyBytes }),
      revision: store?.revision ?? 0,
      reads: this.#shardHost.hosted.get(shard)?.reads ?? 0,
      attempt: arrival?.attempt ?? 0,
    }));
  }

  /** In a group with shards, the figures are sums over them. */
  override status(): KVServerStatus {
    // These two fields are optional in the status, so they need a start value. `uncountedBytes` is the memory that long
    // text values take beyond what `bytes` counts for them.
    const status = { uncountedBytes: 0, expiryLagMs: 0, ...super.status() };
    for (const { expiry } of this.#hostsOfShards()) status.expiryLagMs = Math.max(status.expiryLagMs, expiry.lagMs);
    for (const [shard, { store }] of this.group.slots) {
      if (store === undefined || shard === MAP_SHARD) continue;
      status.keys += store.size;
      status.bytes += store.bytes;
      status.heapBytes += store.heapBytes;
      status.uncountedBytes += store.uncountedBytes;
      status.historyBytes += store.historyBytes;
      status.revision += store.revision;
      status.leases += store.leases.size;
      status.watchers += store.watchers.size;
    }
    return status;
  }

  /**
   * @internal Delays unrouted writes until the group is sharded, because only an empty group can become sharded.
   * Watches wait too.
   */
  awaitShards(): void {
    this.#shardHost.awaitsShards = true;
  }

  /** @internal See `ShardHost.servePeers`. */
  servePeers(peers: Peers): Service {
    return this.#shardHost.servePeers(peers);
  }

  /**
   * @internal Returns null if every host `hasExpiredAll`, and otherwise how many leases the late hosts have expired. It
   * asks every host, because asking is what makes a new leader begin.
   */
  expiryProgress(agoMs: number): number | null {
    const late = [...this.#hostsOfShards(), this.host].filter((host) => !host.hasExpiredAll(agoMs));
    return late.length === 0 ? null : late.reduce((sum, { expiry }) => sum + expiry.expiredCount, 0);
  }

  /** Completes all waiting watches with "no changes", so that their clients poll again and find the current leader. */
  releaseWatches(): void {
    this.host.releaseWatches();
    for (const host of this.#hostsOfShards()) host.releaseWatches();
  }

  override kill(): void {
    super.kill();
    this.group.onSlots = undefined;
    this.#shardHost.stop();
    if (this.#snapshotTimer !== undefined) this.#options.runtime.clock.clearTimeout(this.#snapshotTimer);
  }

  #hostsOfShards(): StoreHost[] {
    return Array.from(this.#shardHost.hosted.values(), ({ host }) => host);
  }

  #onSlots(changed?: Slot, old?: Slot): void {
    this.#shardHost.onSlots(changed, old);
    // A drop or an install may be worth a snapshot. An install at epoch 1 is not, because a new shard is empty.
    if (changed?.state === "gone") {
      this.#snapshotSoon(old?.store?.bytes ?? old?.arrival?.received ?? 0);
    } else if (changed?.store !== undefined && changed.store !== old?.store && changed.epoch > 1) {
      this.#snapshotSoon(changed.store.bytes);
    }
    this.onShards?.();
  }

  /**
   * Takes a snapshot after installs and drops. Otherwise an idle group would keep an installed shard in its log as
   * well, and a dropped one in its last snapshot. A snapshot writes the whole group, so it waits until the moves have
   * paused, and is left to the log's own schedule if they were small.
   */
  #snapshotSoon(movedBytes: number): void {
    const { maxRaftState, runtime } = this.#options;
    // A negative threshold turns snapshots off.
    if (maxRaftState < 0) return;

    this.#movedBytes += movedBytes;
    if (this.#snapshotTimer !== undefined) runtime.clock.clearTimeout(this.#snapshotTimer);
    this.#snapshotTimer = runtime.clock.setTimeout(() => {
      this.#snapshotTimer = undefined;
      if (this.replica.rsm.isRestoring || this.#movedBytes < SNAPSHOT_FRACTION * this.group.usage.bytes) return;
      this.#movedBytes = 0;
      // The log reports a full or failed disk itself, and takes a snapshot later.
      this.snapshot().catch(ignoreExpected);
    }, SNAPSHOT_DELAY_MS);
  }

  #report(): GroupReport {
    const { enrollment, mapOf, hasPlainData, usage } = this.group;
    usage.refresh();

    // Report the size limits that this leader is configured with, rather than those in the replicated state. A leader
    // logs its limits only with its next write, which a group that waits for a shard may never get.
    const { limits } = this.replica.proposer;
    const free = (limit: number, used: number): number | null => (limit === Infinity ? null : limit - used);
    const freeDiskBytes = this.#shardHost.diskRoom();
    return {
      member: enrollment?.member ?? null,
      mapOf,
      hasPlainData,
      partBytes: this.#shardHost.partBytes,
      clusterVersion: this.replica.versions.cluster,
      shards: this.shards(),
      freeBytes: free(limits.stateBytes, usage.bytes),
      freeKeys: free(limits.keys, usage.keys),
      ...(limits.heapBytes !== undefined && { freeHeapBytes: limits.heapBytes - usage.heapBytes }),
      ...(freeDiskBytes < Infinity && { freeDiskBytes }),
      ...(this.isDiskFull?.() === true && { isDiskFull: true }),
    };
  }
}

/**
 * Starts server `me` of a group that can hold shards, from the state in its persister. Until a `ShardController` gives
 * the group its first shard, it is an ordinary key/value store. Start all servers of a group with this function.
 * `limits` and `maxWatches` bound the whole group.
 * @throws InvalidArgumentError if a setting is invalid.
 * @throws StateMachineError if the stored snapshot cannot be restored.
 */
export function startShardServer(options: ShardServerOptions): ShardServer {
  checkOptions("startShardServer", options, [...KV_SERVER_OPTIONS, "shardOf"]);
  return new NodeShardServer(options);
}
