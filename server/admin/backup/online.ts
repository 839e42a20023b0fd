// Takes a backup of a running cluster. It downloads one group after another (download.ts), as fast as the reader of the
// stream asks for more, and writes the file format (../../backup/format.ts). Remote clients and nodes differ only in
// their `BackupRoute`.
//
// A sharded store spans groups in several clusters, and one of the groups holds its shard map. A group that belongs to
// such a store has a `role` in the plan of its cluster. If the cluster holds a shard map, the backup pauses the moves
// of shards (sharded.ts), and the store's other clusters follow in the same file.

import {
  AbortError,
  checkOptions,
  emitWarning,
  interruptible,
  InvalidArgumentError,
  nonEmpty,
  number,
  onAbort,
  oneOf,
  errorBeforeStart,
  timeOfDay,
  watchDeadline,
} from "../../../runtime/index.js";
import type { CallOptions, Clock } from "../../../runtime/index.js";
import { ShardMemberAt, type ShardController, type ShardGroup } from "../../../shards/internal.js";
import { RELEASE } from "../../config/release.js";
import { DEFAULT_GROUP } from "../../config/settings.js";
import { Download, type ClusterRoute } from "./download.js";
import { BackupError } from "../../backup/errors.js";
import { noSuchStore } from "../../backup/etcd-format.js";
import { writeBackup, type BackupHeader, type BackupPart } from "../../backup/format.js";
import { FORMATS, ONLINE_OPTIONS, progressOf, type BackupOptions } from "../../backup/options.js";
import { IDLE_MS, type Plan, type PlannedGroup } from "../../backup/protocol.js";
import { inGroup, PausedStore, type Closable } from "./sharded.js";

/** The means by which a backup calls the nodes of one cluster, and reaches other clusters. */
export interface BackupRoute extends ClusterRoute {
  /** Absent if the route cannot leave its cluster. */
  readonly shards?: ShardRoutes;
}

/** Connects a backup from the cluster that holds a shard map to the other clusters of the sharded store. */
export interface ShardRoutes {
  /** The client's own group. Its map is the one to back up if the cluster holds several. */
  readonly group: string;
  /** Calls `listener` whenever `fatalError` may have a new result. Returns the function that unsubscribes it. */
  onChange(listener: () => void): () => void;
  /** Returns a controller of the map in one of the cluster's groups. `clock` measures its timeouts. */
  openMap(group: string, clock: Clock): Closable & { readonly controller: ShardController };
  openCluster(group: ShardGroup): Closable & { readonly route: BackupRoute };
}

/** The groups that lie in an embedded store's directory, but do not run; see ../../embedded/store-backup.ts. */
export interface DormantGroups extends Closable {
  readonly names: readonly string[];
  /** The sum of the bytes that `parts` reports. */
  readonly bytes: number;
  /** Describes what a salvage has lost. */
  readonly losses: readonly string[];
  parts(onBytes: (group: string, bytes: number) => void): AsyncIterable<BackupPart>;
}

/** Opens the dormant groups as they are at this time of day. Resolves to null if there are none. */
export type OpenDormant = (nowMs: number) => Promise<DormantGroups | null>;

const checkTimeout = number(1, Infinity);

/**
 * Returns a backup of all groups, or of one in etcd's format. Nothing is sent before the first read of the stream.
 * @throws InvalidArgumentError at once. All other errors come from the stream.
 */
export function onlineBackup(
  route: BackupRoute,
  options: BackupOptions = {},
  openDormant?: OpenDormant,
): AsyncIterable<Uint8Array> {
  checkOptions("backup", options, ONLINE_OPTIONS);
  const { format = "kvraft", group = route.shards?.group ?? DEFAULT_GROUP } = options;
  const isForEtcd = oneOf(FORMATS)(format, "format") === "etcd";
  if (!isForEtcd && options.group !== undefined) {
    throw new InvalidArgumentError('group needs the format "etcd"; any other backup covers all groups', "group");
  }
  const backup = new OnlineBackup(route, options);
  const bytes = isForEtcd ? backup.etcdFile(nonEmpty(group, "group")) : writeBackup(backup.parts(openDormant));
  return interruptible(bytes, () => backup.cancel(new AbortError("the reader has left the backup", false, undefined)));
}

class OnlineBackup {
  /** The route to the cluster at which the backup begins. */
  readonly #home: BackupRoute;
  readonly #options: CallOptions;
  readonly #download: Download;
  readonly #warn: (warning: string) => void;
  readonly #onBytes: (group: string, bytes: number) => void;
  #createdAtMs = 0;
  /** The estimated size of the backup, for reports of its progress. */
  #totalBytes = 0;

  constructor(home: BackupRoute, options: BackupOptions) {
    const { requestTimeoutMs, onLoss } = options;
    if (requestTimeoutMs !== undefined) checkTimeout(requestTimeoutMs, "requestTimeoutMs");
    const progress = progressOf(options);
    this.#home = home;
    this.#options = options;
    this.#warn = typeof onLoss === "function" ? onLoss : emitWarning;
    this.#onBytes = (group, bytes) => progress(group, bytes, this.#totalBytes);
    this.#download = new Download(home, { requestTimeoutMs, warnOfLoss: this.#warn, onPiece: this.#onBytes });
  }

  /** Yields the parts of a backup in kvraft's format. */
  parts(openDormant: OpenDormant | undefined): AsyncGenerator<BackupPart> {
    return this.#run((plan) => {
      this.#totalBytes = plan.groups.reduce((sum, { bytes }) => sum + bytes, 0);
      const mapGroups = plan.groups.filter(({ role }) => role?.hasMap);
      const mapGroup = mapGroups.find(({ name }) => name === this.#home.shards?.group) ?? mapGroups[0];
      if (mapGroup !== undefined) return this.#cancelIfStalled(this.#streamShardedStore(plan, mapGroup));

      checkRestorableAlone(plan);
      if (openDormant !== undefined) return this.#streamStore(plan, openDormant);
      return this.#streamCluster(plan, /* paused */ null);
    });
  }

  /** Yields one group in etcd's format, which its leader writes. */
  etcdFile(group: string): AsyncGenerator<Uint8Array> {
    return this.#run((plan) => this.#streamEtcdFile(plan, group));
  }

  cancel(error: Error): void {
    this.#download.cancel(error);
  }

  /** Asks a node for the plan, which lists the cluster's groups, and follows it within the caller's deadline. */
  async *#run<T>(follow: (plan: Plan) => AsyncIterable<T>): AsyncGenerator<T> {
    const { runtime } = this.#home;
    const refused = errorBeforeStart("backup", this.#options);
    if (refused !== undefined) throw refused;
    const stopWatching = watchDeadline(runtime.clock, "backup", this.#options, (makeError) =>
      this.cancel(makeError(/* maybeApplied */ false)),
    );
    try {
      this.#createdAtMs = timeOfDay(runtime);
      yield* follow(await this.#download.fetchPlan());
    } finally {
      stopWatching?.();
      await this.#download.close();
    }
  }

  async *#streamEtcdFile(plan: Plan, name: string): AsyncGenerator<Uint8Array> {
    const stores = plan.groups.filter(({ kind }) => kind === "kv");
    const group = stores.find((each) => each.name === name);
    if (group === undefined) {
      const names = stores.map((each) => each.name);
      throw noSuchStore(name, names);
    }
    this.#totalBytes = group.bytes;

    const [id] = await this.#download.open(name, "etcd");
    // The caller gets copies, because each piece is verified after it has been yielded.
    for await (const bytes of this.#download.pieces(id)) if (bytes.length > 0) yield bytes.slice();
  }

  /** Yields a cluster's header and its groups. `paused` is null unless the backup is of a sharded store. */
  async *#streamCluster(plan: Plan, paused: PausedStore | null, isSharded = false): AsyncGenerator<BackupPart> {
    yield { type: "header", header: { ...this.#headerOf(plan), ...(isSharded && { isSharded }) } };
    for (const group of plan.groups) yield* this.#streamGroup(group, paused);
  }

  /** Yields an embedded store's running group, and then the dormant groups of its directory. */
  async *#streamStore(plan: Plan, openDormant: OpenDormant): AsyncGenerator<BackupPart> {
    const dormant = await openDormant(this.#createdAtMs);
    if (dormant === null) return yield* this.#streamCluster(plan, /* paused */ null);
    const { names, bytes, losses } = this.#download.closeLater(dormant);
    this.#totalBytes += bytes;
    for (const loss of losses) this.#warn(loss);

    const header = this.#headerOf(plan);
    const groups = [...header.groups, ...names];
    yield { type: "header", header: { ...header, groups, ...(losses.length > 0 && { losses }) } };
    for (const group of plan.groups) yield* this.#streamGroup(group, /* paused */ null);
    for await (const part of dormant.parts(this.#onBytes)) {
      this.#download.throwIfStopped();
      yield part;
    }
  }

  #headerOf({ clusterId, clusterIdentity, engine, groups }: Plan): BackupHeader {
    const about = { createdAtMs: this.#createdAtMs, source: "online", release: RELEASE, clusterId, engine } as const;
    return { ...about, ...(clusterIdentity && { clusterIdentity }), groups: groups.map(({ name }) => name) };
  }

  async *#streamGroup(planned: PlannedGroup, paused: PausedStore | null): AsyncGenerator<BackupPart> {
    const { name, kind } = planned;
    const [id, { index, term, role }] = await this.#download.open(name, "present");
    if (role !== undefined) {
      if (paused !== null) {
        paused.onCaptured(name, role);
      } else if (planned.role === undefined) {
        throw new BackupError("BACKUP_INTERRUPTED", `group "${name}" has become sharded; take the backup again`);
      }
    }

    yield { type: "group", group: { name, kind, index, term } };
    for await (const bytes of this.#download.pieces(id)) yield { type: "snapshot", bytes };
  }

  /** Yields the map's cluster, and then each cluster with a group that the backup still lacks. */
  async *#streamShardedStore(plan: Plan, mapGroup: PlannedGroup): AsyncGenerator<BackupPart> {
    const download = this.#download;
    const { shards } = this.#home;
    if (shards === undefined) {
      const advice = "use `kvraft backup FILE`, or backup() of a client from connect()";
      throw new BackupError(
        "BACKUP_UNSUPPORTED",
        `this store is sharded, and a node backs up only its own cluster; ${advice}`,
      );
    }

    // Closing the client must also close the connections to the other clusters.
    const unsubscribe = shards.onChange(() => {
      const error = this.#home.fatalError();
      if (error !== null) this.cancel(error);
    });
    download.closeLater({ close: async () => unsubscribe() });

    // Pause the moves of shards. If the backup is stopped meanwhile, report why, and not the error that this causes.
    const { controller } = download.closeLater(shards.openMap(mapGroup.name, download.clock));
    const paused = download.closeLater(new PausedStore(controller, download.signal, download.requestTimeoutMs));
    await paused.begin(mapGroup.mapInMemory).finally(() => download.throwIfStopped());

    // Add the groups of other clusters to the estimated size.
    const local = new Set(plan.groups.map(({ role }) => role?.member?.[ShardMemberAt.name]));
    for (const { group, bytes } of paused.groups) if (!local.has(group.name)) this.#totalBytes += bytes;

    // The map's group goes first, because a restore takes the first map in the file for that of the store.
    const groups = [mapGroup, ...plan.groups.filter((each) => each !== mapGroup)];
    yield* this.#streamCluster({ ...plan, groups }, paused, /* isSharded */ true);

    for (const { group } of paused.groups) {
      // Skip a group that was copied with an earlier cluster.
      if (paused.has(group)) continue;
      download.throwIfStopped();
      const { route } = download.closeLater(shards.openCluster(group));
      download.switchCluster(route);
      try {
        yield* this.#streamCluster(await download.fetchPlan(), paused);
      } catch (error) {
        throw download.signal.aborted ? error : inGroup(group, error);
      }
      await paused.check(group);
    }

    // End the pause. This throws if a shard has moved in spite of it. Again, a cancellation takes precedence.
    await paused.finish().finally(() => download.signal.throwIfAborted());
  }

  /**
   * Cancels the backup if the reader stalls, which would otherwise keep shard moves paused for as long as this process
   * lives.
   */
  async *#cancelIfStalled(parts: AsyncIterable<BackupPart>): AsyncGenerator<BackupPart> {
    const { clock } = this.#home.runtime;
    const what = `the reader has taken nothing for ${IDLE_MS} ms, so shards may move again; take the backup again`;
    for await (const part of parts) {
      const timer = clock.setTimeout(() => this.cancel(new BackupError("BACKUP_INTERRUPTED", what)), IDLE_MS);
      const release = onAbort(this.#download.signal, () => clock.clearTimeout(timer));
      try {
        yield part;
      } finally {
        release();
        clock.clearTimeout(timer);
      }
    }
  }
}

/**
 * Checks the plan of a cluster without a shard map.
 * @throws BackupError if all its data groups belong to a sharded store, which cannot be restored without its map
 */
function checkRestorableAlone(plan: Plan): void {
  const dataGroups = plan.groups.filter(({ kind }) => kind !== "system");
  const hasPlainGroup = dataGroups.some(({ role }) => role === undefined);
  if (hasPlainGroup) return;

  // The first group stands for all in the message.
  const { member, mapAddress } = dataGroups[0]?.role ?? {};
  if (!member) return;
  const what = `this cluster is group ${JSON.stringify(member[ShardMemberAt.name])} of a sharded store, and cannot be restored alone`;
  const advice = `back up the whole store from the cluster with the shard map${mapAddress ? ` (${mapAddress})` : ""}`;
  throw new BackupError("BACKUP_UNSUPPORTED", `${what}; ${advice}`);
}
