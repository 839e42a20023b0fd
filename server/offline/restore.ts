// `restore` writes the data directories of a new cluster from a backup, while no node runs. It checks and replays the
// backup (../backup/replayed.ts), chooses the first revision (../backup/floor.ts), builds each group's first state
// (../backup/restore-groups.ts), and writes the directories (restore-directories.ts). It also takes an etcd snapshot
// (etcd-file.ts).
//
// The "floor" is the first revision of the new cluster. It follows the time of day, so that it is above every revision
// that the old cluster gave out, even after the backup. The "spool" holds the backup in a temporary file between the
// check and the writing. Groups are passed around as functions that load them, so that only one is in memory at a time.

import { rebasedSnapshot, type KvStore } from "../../kvraft/internal.js";
import {
  AbortError,
  boolean,
  checkOptions,
  integer,
  InvalidArgumentError,
  mustBe,
  nonEmpty,
  readText,
  realRuntime,
  errorBeforeStart,
  TimeoutError,
  timeOfDay,
} from "../../runtime/index.js";
import { withDeadline, type CallOptions, type Disk, type Runtime } from "../../runtime/index.js";
import { randomToken, MIN_SERVING_VERSION } from "../../service/internal.js";
import type { NewStore } from "../../shards/internal.js";
import { absolutePath, realDiskFor } from "../../storage/index.js";
import { addressText } from "../config/address-text.js";
import { ConfigError, withConfigErrors } from "../config/error.js";
import { DEFAULT_ENGINE, DEFAULT_GROUP, nodeSettings, type EngineName, type NodeAddress } from "../config/settings.js";
import { expandHome } from "../config/typed-files.js";
import { newClusterIdentity, newInstanceId, type RestoreKind } from "../protocol/instance.js";
import { replayWarning } from "../node/space/replay-check.js";
import { BackupFileError } from "../backup/errors.js";
import type { EtcdContents } from "../backup/etcd-contents.js";
import { etcdHeader, makeSeekable, withEtcdFile, type EtcdFile } from "./etcd-file.js";
import { floorAt, MAX_FLOOR, scaleWarning } from "../backup/floor.js";
import type { BackupBytes, BackupHeader } from "../backup/format.js";
import { jobsOf, progressKeysOf } from "../backup/jobs.js";
import { Replayed, type ReplayedCluster, type ReplayedStore } from "../backup/replayed.js";
import { checkEmpty, nodeDirectory, RETRY_ADVICE, writeClusters } from "./restore-directories.js";
import type { NewCluster, WriteContext } from "./restore-directories.js";
import { newStore, newSystem, type FirstState } from "../backup/restore-groups.js";
import { groupsAt, placeClusters, serversOf, type Destination, type PlacedCluster } from "./restore-shards.js";
import { openSource, type Source } from "./source.js";
import { Spool } from "../backup/spool.js";
import { areUsersInDoubt } from "../backup/users-in-doubt.js";

/** The options of `restore`. */
export interface RestoreOptions extends CallOptions {
  /** The directory in which `node-ID` is written for each node. */
  readonly dataDir: string;
  /** The nodes of the new cluster, as `startNode` takes them. Default: the one node that `openStore` runs. */
  readonly nodes?: readonly NodeAddress[] | string | undefined;
  /**
   * For a sharded store: the nodes of each group's new cluster, by the group's name. `nodes` is the cluster with the
   * map. A cluster with a group is written to `dataDir/NAME`. If a cluster runs several groups, name one of them.
   * @example { east: "1=a:7001,2=b:7001,3=c:7001", west: "1=d:7001,2=e:7001,3=f:7001" }
   */
  readonly shardGroups?: Readonly<Record<string, readonly NodeAddress[] | string>> | undefined;
  /** Default: the engine of the cluster that the backup was taken from. */
  readonly engine?: EngineName | undefined;
  /** Default: the `clusterId` of the cluster that the backup was taken from. */
  readonly clusterId?: string | undefined;
  /**
   * A revision, version or fencing token that the new cluster must begin above. The first revision follows this
   * machine's clock, so this is needed only if the old cluster's revisions may be ahead of that: the clock is behind,
   * an earlier restore was given `above`, or an earlier restore used a backup from below cluster version 3, which gets
   * larger revisions.
   */
  readonly above?: number | undefined;
  /**
   * Makes each job of `every` begin anew, so that it does not run again for the periods since the backup. Default:
   * false.
   */
  readonly skipMissedJobs?: boolean | undefined;
  /**
   * Makes a copy with an identity of its own, so that no client or node of the real cluster ever follows it. Use it to
   * test a backup. Default: false.
   */
  readonly trial?: boolean | undefined;
  /**
   * For a file of etcd: keeps its revisions and history, so that watches resume. Use it only if all writers stopped
   * before the snapshot, and only once for a file. Otherwise revisions and fencing tokens repeat. Default: false.
   */
  readonly keepRevisions?: boolean | undefined;
  /** For a file of etcd: the group that gets its keys. Default: "kv". */
  readonly etcdGroup?: string | undefined;
  /** With `keepRevisions`: the memory of a new node, which bounds the history. Default: that of this machine. */
  readonly maxMemoryBytes?: number | undefined;
  readonly runtime?: Runtime | undefined;
  /** The file system. Default: the real one. */
  readonly disk?: Disk | undefined;
}

/** A cluster that `restore` has written. */
export interface RestoredCluster {
  readonly clusterId: string;
  readonly engine: EngineName;
  /** The identity of the backup's cluster. A trial, and a backup that has none, get a new one. */
  readonly clusterIdentity: string;
  /** Tells the new cluster from the old one, and from other restores. */
  readonly instanceId: string;
  /** The directory of each node. Copy it to that node's machine. */
  readonly nodes: readonly { readonly id: number; readonly directory: string }[];
  /** The key/value groups, as the backup has them. */
  readonly stores: readonly { readonly group: string; readonly keys: number; readonly leases: number }[];
  /** The groups of a program's own state machines, whose state is unchanged. */
  readonly customGroups: readonly string[];
  /**
   * Set if the cluster has groups of the restored sharded store: each one's name in the store and in the cluster, and
   * its shards.
   */
  readonly shardGroups?: readonly {
    readonly name: string;
    readonly group: string;
    readonly shards: readonly number[];
  }[];
  /**
   * Set if key/value groups were left empty, because they are part of a sharded store that the backup does not cover.
   */
  readonly emptiedGroups?: readonly string[];
}

/** The result of `restore`, with the things that an operator should check before the nodes start. */
export interface RestoreReport extends RestoredCluster {
  /**
   * When, how and from which cluster the backup was taken. For a file of etcd, `release` is "etcd" and `createdAtMs` is
   * 0.
   */
  readonly backup: BackupHeader;
  /** Set for a file of etcd: its contents, and what does not carry over. */
  readonly etcd?: EtcdContents;
  /** The first revision of the new cluster. Without `keepRevisions`, it is also the version of every key. */
  readonly revision: number;
  /** Says in which case this restore or a later one would lower revisions, and how to prevent that. */
  readonly revisionWarning: string;
  /** Present if the backup's log compares text that an old release has damaged, so that writes may be missing. */
  readonly replayWarning?: string;
  /** Set for a sharded store: its clusters other than the one with the map. */
  readonly shardClusters?: readonly RestoredCluster[];
  /** The jobs of `every`, with the start of the last period that the backup knows to be done. */
  readonly jobs: readonly { readonly group: string; readonly name: string; readonly lastRunMs: number }[];
  /** Whether the new cluster is a copy that no client follows. */
  readonly isTrial: boolean;
  /** Whether the jobs begin anew. Otherwise they run again for periods after `lastRunMs`. */
  readonly areMissedJobsSkipped: boolean;
  /**
   * The users, including those that were removed after the backup. A user's secret contains the public key of the
   * nodes' secret, so it works only if the new nodes are given the same secret as the old ones.
   */
  readonly users: readonly string[];
}

const OPTIONS = [
  ..."dataDir nodes shardGroups engine clusterId above skipMissedJobs trial".split(" "),
  ..."keepRevisions etcdGroup maxMemoryBytes runtime disk signal timeoutMs".split(" "),
];
const KEEP_REVISIONS_WARNING =
  "if etcd took writes after this file was saved, or the file has been restored before, revisions and fencing tokens repeat; " +
  "in that case discard this restore, and repeat it without keepRevisions (--keep-revisions)";
/** The clock of the machine that took the backup may be this far ahead of this one. */
const MAX_SKEW_MS = 60_000;

/**
 * Makes a new cluster from a backup, offline: writes `dataDir/node-ID` for every node. Its size, ids and engine may
 * differ from the old cluster's. Revisions, versions and fencing tokens continue above all that the old cluster has
 * given out. The whole backup is checked before a node is written, and a restore that fails removes what it wrote. One
 * group is in memory at a time, and the others wait in a temporary file in `dataDir`. The backup of a sharded store
 * makes all of its clusters at once, and needs `shardGroups`.
 *
 * It also takes a file of `etcdctl snapshot save`, or a stopped etcd member's database. That is copied to the temporary
 * file, and only its keys are held in memory.
 *
 * @example
 * import { createReadStream } from "node:fs";
 * await restore(createReadStream("kv.backup"), { dataDir: "data", nodes: "1=a:7001,2=b:7001,3=c:7001" });
 *
 * @throws BackupFileError; ConfigError naming the option; WrongDirectoryError if a node's directory is not empty;
 * DirectoryLockedError; DiskFullError; DiskFailedError; AbortError; TimeoutError
 */
export async function restore(backup: BackupBytes, options: RestoreOptions): Promise<RestoreReport> {
  // A file's stream reports a failure to open as an event, which would end the process while nothing reads the stream.
  (backup as Partial<NodeJS.EventEmitter> | undefined)?.on?.("error", () => {});

  const resolved = withConfigErrors(() => resolveOptions(options));
  const directory = nodeDirectory(resolved.dataDir, idsOf(resolved.nodes)[0] as number);
  const { runtime = realRuntime(), disk = realDiskFor(directory), signal, timeoutMs = Infinity } = options;
  const { clock } = runtime;
  const deadline = clock.now() + timeoutMs;
  const checkCancelled = (): void => {
    if (signal?.aborted) throw new AbortError("restore was aborted", false, signal.reason);
    if (clock.now() >= deadline) throw new TimeoutError(`restore did not finish within ${timeoutMs} ms`, false);
  };

  checkIsSignal(signal);
  checkCancelled();
  await checkEmpty([{ dataDir: resolved.dataDir, ids: idsOf(resolved.nodes) }], disk);

  const limits = { ...(signal && { signal }), ...(timeoutMs !== Infinity && { timeoutMs }) };
  const spool = new Spool({ directory, disk, runtime, retryAdvice: RETRY_ADVICE });
  try {
    // First read the input.
    const reading = openSource(backup).then((source) => readInput(source, resolved, spool));
    const input = await withDeadline(clock, "restore", limits, reading).catch((error: unknown) => {
      // Nothing has been written yet, so the error of a cancellation must not leave that in doubt.
      checkCancelled();
      throw error;
    });

    // Then write the directories.
    const context = { runtime, disk, checkCancelled };
    if (input instanceof Replayed) return await writeReplayed(input, resolved, context);
    const etcdOptions = { ...context, keepsHistory: resolved.keepRevisions, maxMemoryBytes: resolved.maxMemoryBytes };
    return await withEtcdFile(input.source, input.seekableFile, etcdOptions, (file) =>
      writeEtcd(file, resolved, context),
    );
  } finally {
    await spool.close();
  }
}

/** @throws InvalidArgumentError if `signal` is no AbortSignal. It may be aborted. */
function checkIsSignal(signal: AbortSignal | undefined): void {
  const error = signal && errorBeforeStart("restore", { signal });
  if (error instanceof InvalidArgumentError) throw error;
}

/** A file of etcd that is ready to be read by position. */
interface EtcdInput {
  readonly source: Source;
  readonly seekableFile: Awaited<ReturnType<typeof makeSeekable>>;
}

/** Checks and replays a backup of kvraft. A file of etcd is only made seekable, and is checked later. */
async function readInput(source: Source, resolved: ResolvedOptions, spool: Spool): Promise<Replayed | EtcdInput> {
  const optionError = unsuitableOptionError(resolved, source.isEtcd);
  if (optionError !== null) await closeAndThrow(source, optionError);
  if (source.isEtcd) return { source, seekableFile: await makeSeekable(source, spool) };
  return Replayed.of(source.chunks, { spool });
}

function closeAndThrow(source: Source, error: Error): Promise<never> {
  return source.close().then(() => Promise.reject(error));
}

/** Returns the error for an option that does not apply to this kind of file, or null. */
function unsuitableOptionError({ keepRevisions, shardGroups }: ResolvedOptions, isEtcd: boolean): ConfigError | null {
  if (isEtcd && shardGroups.size > 0) {
    return new ConfigError("shardGroups", "a file of etcd makes one cluster; leave out shardGroups (--shard-groups)");
  }
  if (isEtcd || !keepRevisions) return null;
  const what = "this is not a file of etcd, and only those can keep their revisions";
  return new ConfigError("keepRevisions", `${what}; leave out keepRevisions (--keep-revisions)`);
}

/**
 * Writes a cluster with the keys of a file of etcd. The cluster gets a new identity, so no running client of another
 * kvraft cluster takes it for its successor.
 */
async function writeEtcd(file: EtcdFile, resolved: ResolvedOptions, context: WriteContext): Promise<RestoreReport> {
  const { dataDir, nodes, above = 0, etcdGroup: group, keepRevisions, skipMissedJobs, trial } = resolved;
  const { database, contents, jobs } = file;
  const { runtime } = context;
  const header = etcdHeader(contents, group);
  const nowMs = timeOfDay(runtime);
  // The last argument is the backup's cluster version, which a file of etcd lacks. This one gives the smaller of the
  // two scales in ../backup/floor.ts, because some clients of etcd cannot handle larger revisions.
  const floor = floorAt(nowMs, Math.max(above, database.highestNumber), MIN_SERVING_VERSION);
  const rebase = keepRevisions ? null : { floor, dropped: progressKeysOf(skipMissedJobs ? jobs : []) };
  const revision = rebase?.floor ?? database.revision;

  const ids = idsOf(nodes);
  const cluster = {
    clusterId: resolved.clusterId ?? header.clusterId,
    engine: resolved.engine ?? DEFAULT_ENGINE,
    clusterIdentity: newClusterIdentity(runtime),
    instanceId: newInstanceId(revision, trial ? "trial" : "successor", runtime),
  };

  // The cluster has two groups: the system group, which holds the users, and the store.
  const storeChunks = (nodeIndex: number): AsyncIterable<Uint8Array> =>
    file.chunks(rebase, { index: nodeIndex, count: ids.length });
  // If etcd required a login, it gave nothing to a certificate that named no user.
  const groups = [() => newSystem({ closesDefault: contents.isAuthEnabled }), () => newStore(group, storeChunks)];
  context.checkCancelled();
  await writeClusters([{ ...cluster, dataDir, ids, addresses: addressesOf(nodes), groups }], context);

  return {
    backup: header,
    etcd: contents,
    ...cluster,
    nodes: ids.map((id) => ({ id, directory: nodeDirectory(dataDir, id) })),
    stores: [{ group, ...database.counts }],
    customGroups: [],
    revision,
    revisionWarning: keepRevisions ? KEEP_REVISIONS_WARNING : scaleWarning(floor, nowMs),
    jobs: jobs.map((job) => ({ group, ...job })),
    isTrial: trial,
    areMissedJobsSkipped: skipMissedJobs,
    users: [],
  };
}

/** Writes the clusters of a backup of kvraft. Only the backup of a sharded store has more than one. */
async function writeReplayed(
  replayed: Replayed,
  resolved: ResolvedOptions,
  context: WriteContext,
): Promise<RestoreReport> {
  const { above, skipMissedJobs, trial } = resolved;
  const { runtime, checkCancelled } = context;
  const { header } = replayed.clusters[0];
  const { problem, sharded } = replayed;
  if (problem !== null) throw new BackupFileError("BACKUP_INCOMPLETE", problem);
  const placed = placeClusters(replayed, resolved);

  const stores = replayed.clusters.flatMap((cluster) => cluster.stores);
  const nowMs = timeOfDay(runtime);
  const highestKnown = Math.max(above ?? 0, ...stores.map(({ highestNumber }) => highestNumber));
  const floor = floorAt(nowMs, highestKnown, replayed.clusterVersion);
  if (nowMs < header.createdAtMs - MAX_SKEW_MS && above === undefined) throw clockBehind(header, nowMs);

  const identities = placed.map(({ cluster }) => {
    if (trial) return newClusterIdentity(runtime);
    return cluster.header.clusterIdentity ?? newClusterIdentity(runtime);
  });
  // Every key/value group is rewritten with `floor`, and without the keys that `droppedFrom` returns for it. The other
  // fields matter only in a sharded store, to which they give a new id and new addresses.
  const restoredStore: NewStore = {
    id: sharded === null ? "" : randomToken(runtime),
    floor,
    address: serversOf(placed[0] as PlacedCluster).join(","),
    groups: groupsAt(placed, identities),
    droppedFrom: (store: KvStore) => (skipMissedJobs ? progressKeysOf(jobsOf(store)) : new Set()),
  };

  const clusters: NewCluster[] = [];
  for (const [i, { cluster, dataDir, nodes, clusterId }] of placed.entries()) {
    const engine = resolved.engine ?? withConfigErrors(() => nodeSettings.engine(cluster.header.engine, "engine"));
    const groups = groupLoaders(replayed, cluster, restoredStore);
    clusters.push({
      dataDir,
      ids: idsOf(nodes),
      addresses: addressesOf(nodes),
      clusterId,
      clusterIdentity: identities[i] as string,
      instanceId: newInstanceId(floor, trial ? "trial" : restoreKindOf(cluster.header), runtime),
      engine,
      groups,
    });
  }
  checkCancelled();
  await writeClusters(clusters, context);

  const [first, ...others] = replayed.clusters.map((each, i) =>
    describeCluster(replayed, each, clusters[i] as NewCluster),
  );
  const damagedKey = stores.find((each) => each.damagedKey !== undefined)?.damagedKey;
  // `replayWarning` explains how to recover lost writes, which takes the data directory of the old cluster.
  const advice = "Keep the original directory, because the restored one has no way back";
  return {
    backup: header,
    ...(damagedKey !== undefined && { replayWarning: replayWarning(damagedKey, advice) }),
    ...(first as RestoredCluster),
    revision: floor,
    revisionWarning: scaleWarning(floor, nowMs),
    ...(sharded !== null && { shardClusters: others }),
    jobs: stores.flatMap((each) => replayed.contentsOf(each).jobs.map((job) => ({ group: each.name, ...job }))),
    isTrial: trial,
    areMissedJobsSkipped: skipMissedJobs,
    users: replayed.users,
  };
}

/**
 * Says how the clients of the old cluster recognize the restored one: by the random identity that it inherits
 * ("successor"), or, if the backup has none, only by its `clusterId` ("named").
 */
function restoreKindOf({ clusterIdentity }: BackupHeader): RestoreKind {
  return clusterIdentity === undefined ? "named" : "successor";
}

const idsOf = (nodes: Destination["nodes"]): number[] => nodes?.map(({ id }) => id) ?? [1];
const addressesOf = (nodes: Destination["nodes"] = []): NewCluster["addresses"] =>
  Object.fromEntries(nodes.map((node) => [node.id, addressText(node)]));

/** Returns a function for each group of `cluster`, which loads the group and returns its state in the new cluster. */
function groupLoaders(
  { sharded, clusters }: Replayed,
  cluster: ReplayedCluster,
  restoredStore: NewStore,
): NewCluster["groups"] {
  const { system, customs, stores } = cluster;
  async function loadStore({ outline, load }: ReplayedStore): Promise<FirstState> {
    const { store: data, firstStateWith } = await load();
    return firstStateWith(() => {
      if (sharded !== null) return sharded.snapshotOf(data, restoredStore, outline);
      return rebasedSnapshot(data, restoredStore.floor, restoredStore.droppedFrom(data));
    });
  }

  // A salvage may have lost the whole system group. The nodes would then begin one in which "default" has every right.
  const needsSystem = system !== null || areUsersInDoubt(clusters[0].header);
  const systemLoaders = needsSystem ? [async () => system?.state ?? newSystem({ closesDefault: true })] : [];
  const storeLoaders = stores.map((each) => () => loadStore(each));
  return [...systemLoaders, ...customs, ...storeLoaders];
}

function describeCluster(
  replayed: Replayed,
  { stores, groups, members }: ReplayedCluster,
  written: NewCluster,
): RestoredCluster {
  const { clusterId, clusterIdentity, engine, instanceId, dataDir, ids } = written;
  const shardGroups = Array.from(members, ([nameInStore, { name: nameInCluster, outline }]) => {
    return { name: nameInStore, group: nameInCluster, shards: replayed.sharded?.shardsOf(outline) ?? [] };
  });
  const emptiedGroups = stores.filter((each) => replayed.isForeign(each)).map(({ name }) => name);
  return {
    clusterId,
    engine,
    clusterIdentity,
    instanceId,
    nodes: ids.map((id) => ({ id, directory: nodeDirectory(dataDir, id) })),
    stores: stores.map((each) => {
      const { keys, leases } = replayed.contentsOf(each);
      return { group: each.name, keys, leases };
    }),
    customGroups: groups.filter(({ kind }) => kind === "custom").map(({ name }) => name),
    ...(shardGroups.length > 0 && { shardGroups }),
    ...(emptiedGroups.length > 0 && { emptiedGroups }),
  };
}

function clockBehind({ createdAtMs }: BackupHeader, nowMs: number): ConfigError {
  const [now, then] = [nowMs, createdAtMs].map((ms) => new Date(ms).toISOString());
  return new ConfigError(
    "above",
    `this machine's clock shows ${now}, but the backup was taken at ${then}, so revisions could go back; set the clock, or ` +
      `set above (--above) to a number above every revision of the old cluster`,
  );
}

interface ResolvedOptions extends Destination {
  readonly engine: EngineName | undefined;
  readonly above: number | undefined;
  readonly skipMissedJobs: boolean;
  readonly trial: boolean;
  readonly keepRevisions: boolean;
  readonly etcdGroup: string;
  readonly maxMemoryBytes: number | undefined;
}

function resolveOptions(options: RestoreOptions): ResolvedOptions {
  checkOptions("restore", options, OPTIONS);
  const { dataDir, nodes, shardGroups = {}, engine, clusterId, above, skipMissedJobs = false } = options ?? {};
  if (Object.prototype.toString.call(shardGroups) !== "[object Object]") {
    throw mustBe("shardGroups", "an object with the nodes of each group", shardGroups);
  }
  const { etcdGroup = DEFAULT_GROUP, maxMemoryBytes } = options ?? {};
  const keepRevisions = boolean(options?.keepRevisions ?? false, "keepRevisions");
  if (keepRevisions && (above !== undefined || skipMissedJobs)) {
    const other = above === undefined ? "skipMissedJobs (--skip-missed-jobs)" : "above (--above)";
    throw new ConfigError("keepRevisions", `keepRevisions (--keep-revisions) excludes ${other}; leave out one of them`);
  }
  return {
    dataDir: absolutePath(expandHome(nonEmpty(dataDir, "dataDir"))),
    nodes: nodes === undefined ? undefined : nodesOf(nodes, "nodes"),
    shardGroups: new Map(
      Object.entries(shardGroups).map(([name, each]) => [name, nodesOf(each, `shardGroups.${name}`)]),
    ),
    engine: engine === undefined ? undefined : nodeSettings.engine(engine, "engine"),
    clusterId: clusterId === undefined ? undefined : nodeSettings.clusterId(clusterId, "clusterId"),
    above: above === undefined ? undefined : integer(0, MAX_FLOOR)(above, "above"),
    skipMissedJobs: boolean(skipMissedJobs, "skipMissedJobs"),
    trial: boolean(options.trial ?? false, "trial"),
    keepRevisions,
    etcdGroup: checkEtcdGroup(etcdGroup),
    maxMemoryBytes:
      maxMemoryBytes === undefined ? undefined : nodeSettings.maxMemoryBytes(maxMemoryBytes, "maxMemoryBytes"),
  };
}

/** Returns a group name that is well-formed, and not reserved. */
function checkEtcdGroup(value: unknown): string {
  const name = nodeSettings.etcdGroup(value, "etcdGroup");
  // Only the validator of a node's list of groups rejects the reserved names.
  nodeSettings.groups([name], "etcdGroup");
  return name;
}

function nodesOf(nodes: unknown, field: string): readonly NodeAddress[] {
  return typeof nodes === "string" ? readText(nodeSettings.nodes, nodes, field) : nodeSettings.nodes(nodes, field);
}
