// `inspectBackup` checks a backup file and reports what it holds, without restoring it. It replays the groups as a
// restore does (../backup/replayed.ts).

import { createHash } from "node:crypto";
import { tmpdir } from "node:os";

import {
  checkOptions,
  CALL_OPTIONS,
  realRuntime,
  within,
  withDeadline,
  type CallOptions,
} from "../../runtime/index.js";
import { MAP_SHARD, ShardMemberAt, type SavedGroup } from "../../shards/internal.js";
import { nodeDisk } from "../../storage/index.js";
import { DEFAULT_GROUP } from "../config/settings.js";
import type { EtcdContents } from "../backup/etcd-contents.js";
import { etcdHeader, makeSeekable, withEtcdFile, type EtcdFile } from "./etcd-file.js";
import type { BackupBytes, BackupHeader, GroupKind } from "../backup/format.js";
import { Replayed, type GroupSummary, type ReplayedCluster, type ReplayedStore } from "../backup/replayed.js";
import { openSource, type Source } from "./source.js";
import { Spool } from "../backup/spool.js";

/** The contents of one group of a backup, as a restore would find them. */
export interface InspectedGroup {
  readonly name: string;
  readonly kind: GroupKind;
  /** The last log index that the backup covers. */
  readonly lastIndex: number;
  readonly snapshotBytes: number;
  /** The number of log entries after the snapshot. */
  readonly entries: number;
  /**
   * Null unless it is a key/value group. `jobs` lists the periodic jobs of `Clerk.every`, and `lastRunMs` is the start
   * of the last period that a job has completed.
   */
  readonly store: {
    readonly keys: number;
    readonly leases: number;
    readonly revision: number;
    readonly jobs: readonly { readonly name: string; readonly lastRunMs: number }[];
  } | null;
  /**
   * Set if the group is part of a sharded store. `name` is its name there, or null if it only holds the map.
   * `isCovered` is false if the backup does not cover that sharded store. The counts above then leave out the shards.
   */
  readonly sharding?: {
    readonly name: string | null;
    readonly hasMap: boolean;
    readonly isCovered: boolean;
    readonly shards: readonly number[];
  };
}

/** The result of `inspectBackup`. */
export interface BackupInspection extends Omit<BackupHeader, "groups"> {
  /** The size of the file, and its SHA-256 in hex, as `sha256sum` prints it. */
  readonly bytes: number;
  readonly sha256: string;
  readonly groups: readonly InspectedGroup[];
  readonly users: readonly string[];
  /**
   * Set for a sharded store: its number of shards, its newest configuration, and its clusters other than the one with
   * the map.
   */
  readonly shards?: {
    readonly count: number;
    readonly config: number;
    readonly clusters: readonly Pick<BackupInspection, "clusterId" | "engine" | "groups">[];
  };
  /** Set if `restore` would refuse the backup, because it has only a part of a sharded store. It gives the reason. */
  readonly problem?: string;
  /**
   * Set for a file of etcd, whose `release` is "etcd" and whose `createdAtMs` is 0: its contents, and what would not
   * carry over.
   */
  readonly etcd?: EtcdContents;
}

/**
 * Checks a backup and describes it. It loads one group at a time, as a restore does, and writes nothing. It also takes
 * a snapshot or database file of etcd, which it copies to a temporary file if it is large.
 * @throws BackupFileError, TimeoutError, AbortError
 * @example
 * const { createdAtMs, groups } = await inspectBackup(createReadStream("kvraft.backup"));
 */
export async function inspectBackup(backup: BackupBytes, options: CallOptions = {}): Promise<BackupInspection> {
  checkOptions("inspectBackup", options, CALL_OPTIONS);
  const { clock } = realRuntime();
  const nothingApplied = (makeError: (maybeApplied: boolean) => Error): Error => makeError(false);

  // `within` turns the timeout and the caller's signal into one signal, which stops `inspect` at its next chunk.
  return within(clock, "inspectBackup", options, (limits) => {
    const inspection = inspect(backup, limits.signal);
    // The stream may hang, so that no next chunk comes. `withDeadline` rejects even then.
    return withDeadline(clock, "inspectBackup", limits, inspection, nothingApplied);
  });
}

/** Does the work of `inspectBackup`, without a clock. */
export async function inspect(backup: BackupBytes, signal?: AbortSignal): Promise<BackupInspection> {
  const source = await openSource(backup);
  if (source.isEtcd) return inspectEtcd(source, () => signal?.throwIfAborted());

  const hash = createHash("sha256");
  let bytes = 0;
  async function* hashed(): AsyncGenerator<Uint8Array> {
    for await (const chunk of source.chunks) {
      signal?.throwIfAborted();
      hash.update(chunk);
      bytes += chunk.length;
      yield chunk;
    }
  }
  const replayed = await Replayed.of(hashed());

  const { users, sharded, problem } = replayed;
  const [first, ...others] = replayed.clusters;
  const groupsOf = (cluster: ReplayedCluster): InspectedGroup[] =>
    cluster.groups.map((group) => inspectGroup(replayed, cluster, group));
  const clusters = others.map((each) => ({
    clusterId: each.header.clusterId,
    engine: each.header.engine,
    groups: groupsOf(each),
  }));
  const config = sharded?.state.config;
  return {
    ...first.header,
    bytes,
    sha256: hash.digest("hex"),
    groups: groupsOf(first),
    users,
    ...(config && { shards: { count: config.shards.length, config: config.number, clusters } }),
    ...(problem !== null && { problem }),
  };
}

async function inspectEtcd(source: Source, checkCancelled: () => void): Promise<BackupInspection> {
  const runtime = realRuntime();
  const retryAdvice = "or set TMPDIR to a larger disk, then inspect the file again";
  const spool = new Spool({ directory: tmpdir(), disk: nodeDisk, runtime, retryAdvice });
  async function* chunks(): AsyncGenerator<Uint8Array> {
    for await (const chunk of source.chunks) {
      checkCancelled();
      yield chunk;
    }
  }
  try {
    // etcd's file is read by position, so a stream without a path is copied into the spool.
    const seekableFile = await makeSeekable({ ...source, chunks: chunks() }, spool);
    return await withEtcdFile(source, seekableFile, { keepsHistory: true, runtime, checkCancelled }, inspectionOf);
  } finally {
    await spool.close();
  }
}

function inspectionOf({ database, contents, jobs }: EtcdFile): BackupInspection {
  const { counts, file, revision, sha256 } = database;
  const group = { name: DEFAULT_GROUP, kind: "kv", lastIndex: 0, snapshotBytes: file.size, entries: 0 } as const;
  const groups = [{ ...group, store: { ...counts, revision, jobs } }];
  return { ...etcdHeader(contents, DEFAULT_GROUP), bytes: file.size, sha256, groups, users: [], etcd: contents };
}

function inspectGroup(replayed: Replayed, { stores }: ReplayedCluster, group: GroupSummary): InspectedGroup {
  const found = stores.find((each) => each.name === group.name);
  if (found === undefined) return { ...group, store: null };

  const { keys, leases, revision, jobs } = replayed.contentsOf(found);
  const inspected = { ...group, store: { keys, leases, revision, jobs } };
  const sharding = shardingOf(replayed, found);
  return sharding === undefined ? inspected : { ...inspected, sharding };
}

/** Describes a group's part in a sharded store. Returns undefined for a plain group. */
function shardingOf(replayed: Replayed, group: ReplayedStore): InspectedGroup["sharding"] {
  const { outline } = group;
  const hasMap = Boolean(outline.mapOf);
  if (outline.enrollment === null && !hasMap) return undefined;

  // If the backup covers the group's store, list the shards that a restore would give to the group.
  const isCovered = !replayed.isForeign(group);
  const shards = isCovered ? (replayed.sharded?.shardsOf(outline) ?? []) : servedShardsOf(outline);
  shards.sort((a, b) => a - b);
  return { name: outline.enrollment?.member[ShardMemberAt.name] ?? null, hasMap, isCovered, shards };
}

/** Returns the shards that a group was serving, apart from the special shard that holds the map. */
function servedShardsOf({ slots }: SavedGroup): number[] {
  return [...slots].filter(([shard, { state }]) => shard !== MAP_SHARD && state === "serving").map(([shard]) => shard);
}
