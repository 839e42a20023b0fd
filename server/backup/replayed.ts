// The first pass over a backup: it replays one group at a time, keeps a summary of each, and relates the key/value
// groups to a sharded store. Restore and inspection share this, and so does saved-shards.ts, which finds single shards
// in a backup.
//
// A restore makes a second pass, in which it loads the groups again to write them. In between, they wait in a temporary
// file, the spool (spool.ts), so that only one is in memory at a time.
//
// A sharded store spans key/value groups in one or more clusters, and one of those groups holds its shard map.
// `ReplayedStore`, `LoadedStore` and `stores` are each about single key/value groups, whether sharded or not.

import type { KvStore } from "../../kvraft/internal.js";
import { InvariantError } from "../../runtime/index.js";
import {
  groupName,
  highestNumberIn,
  MAP_SHARD,
  outlineOf,
  SavedStore,
  ShardMemberAt,
  sizesOf,
} from "../../shards/internal.js";
import type { SavedGroup, ShardSizes } from "../../shards/internal.js";
import { USERS_GROUP } from "../config/settings.js";
import { BackupFileError } from "./errors.js";
import { visitBackup, type BackupBytes, type BackupGroup, type BackupHeader, type GroupKind } from "./format.js";
import { jobsOf, type Job } from "./jobs.js";
import { keepCustom, replayStore, replaySystem, unlessMalformed } from "./restore-groups.js";
import type { FirstState, LoadedStore } from "./restore-groups.js";
import { fromMemory, type Spool, type Spooled } from "./spool.js";
import { areUsersInDoubt } from "./users-in-doubt.js";

export interface GroupSummary {
  readonly name: string;
  readonly kind: GroupKind;
  readonly lastIndex: number;
  readonly snapshotBytes: number;
  readonly entries: number;
}

/** A key/value group of a backup, without its keys. */
export interface ReplayedStore extends Pick<LoadedStore, "damagedKey"> {
  readonly name: string;
  /**
   * The group's part in a sharded store: the store that it has joined (`enrollment`), the id of the store whose map it
   * holds (`mapOf`), and the states of its shards. Of the keys, it has only those of the map.
   */
  readonly outline: SavedGroup;
  readonly clusterVersion: number;
  /** The highest revision, version or epoch that the group has given out. */
  readonly highestNumber: number;
  /** The group's contents outside any shard. */
  readonly plain: StoreContents;
  readonly shards: ReadonlyMap<number, StoreContents>;
  /** Loads the group again. @throws InvariantError if the first pass has not kept it (see `SecondPass`). */
  readonly load: () => Promise<LoadedStore>;
}

export interface ReplayedCluster {
  readonly header: BackupHeader;
  readonly groups: readonly GroupSummary[];
  readonly stores: readonly ReplayedStore[];
  /** Loads each spooled group with a program's own state machine. */
  readonly customs: readonly (() => Promise<FirstState>)[];
  readonly system: { readonly state: FirstState; readonly users: readonly string[] } | null;
  /** The cluster's groups that have joined the sharded store, by their names in it. */
  readonly members: ReadonlyMap<string, ReplayedStore>;
}

/** A cluster as it is read, before the sharded store is known. */
type ClusterSummary = Omit<ReplayedCluster, "members">;

/** The contents of a plain store, of a shard, or of all that a restore keeps of a key/value group. */
export interface StoreContents extends ShardSizes {
  readonly keys: number;
  readonly leases: number;
  /** In a group with shards, the highest of their revisions. */
  readonly revision: number;
  readonly jobs: readonly Job[];
}

/** Says which groups the second pass will load, so that the first pass spools them. */
export interface SecondPass {
  readonly spool: Spool;
  /** Selects some key/value groups, and so excludes all other groups. Default: all key/value and custom groups. */
  readonly only?: (outline: SavedGroup) => boolean;
}

/** Collects the summaries of one cluster's groups. */
class ClusterReader implements ClusterSummary {
  readonly header: BackupHeader;
  readonly groups: GroupSummary[] = [];
  readonly stores: ReplayedStore[] = [];
  readonly customs: (() => Promise<FirstState>)[] = [];
  system: ReplayedCluster["system"] = null;
  readonly #closesDefault: boolean;

  /** `firstHeader` is that of the backup's first cluster, which lists the losses of all clusters. */
  constructor(header: BackupHeader, firstHeader: BackupHeader = header) {
    this.header = header;
    this.#closesDefault = areUsersInDoubt(firstHeader);
  }

  async add(group: BackupGroup, secondPass: SecondPass | undefined, isFirstCluster: boolean): Promise<void> {
    const { name, kind, index, snapshot, entries } = group;
    const sizes = { lastIndex: index + entries.length, snapshotBytes: snapshot?.length ?? 0, entries: entries.length };
    this.groups.push({ name, kind, ...sizes });

    const { isSharded, groups: names } = this.header;
    // If this is the backup's only group with data, it stays in memory for the second pass, and is not spooled to disk.
    const staysInMemory = isFirstCluster && !isSharded && names.every((each) => each === name || each === USERS_GROUP);

    if (kind === "system") {
      this.system ??= await replaySystem(group, { closesDefault: this.#closesDefault });
    } else if (kind === "kv") {
      const loaded = await replayStore(group);
      const summary = unlessMalformed(name, () => summarize(loaded));
      let load: ReplayedStore["load"] = notSpooled;
      if (secondPass !== undefined && (secondPass.only?.(summary.outline) ?? true)) {
        load = staysInMemory
          ? fromMemory(loaded)
          : fromSpool(await secondPass.spool.add(this.header, group), replayStore);
      }
      this.stores.push({ name, ...summary, load });
    } else if (secondPass !== undefined && secondPass.only === undefined) {
      const state = await keepCustom(group);
      this.customs.push(
        staysInMemory ? fromMemory(state) : fromSpool(await secondPass.spool.add(this.header, group), keepCustom),
      );
    }
  }
}

const notSpooled = (): Promise<never> => Promise.reject(new InvariantError("this group of the backup was not kept"));

// This closure is made outside `add`, whose variables it would otherwise keep in memory.
function fromSpool<T>(spooled: Spooled, replay: (group: BackupGroup) => Promise<T>): () => Promise<T> {
  return () => spooled().then(replay);
}

function summarize({ store, clusterVersion, damagedKey }: LoadedStore): Omit<ReplayedStore, "name" | "load"> {
  const shards = new Map<number, StoreContents>();
  for (const [shard, slot] of store.slots) {
    if (slot.store && shard !== MAP_SHARD) shards.set(shard, measure(slot.store));
  }
  const highestNumber = highestNumberIn(store);
  if (!Number.isSafeInteger(highestNumber)) throw new Error(`${highestNumber} is no revision`);
  return { outline: outlineOf(store), clusterVersion, damagedKey, highestNumber, plain: measure(store), shards };
}

function measure(store: KvStore): StoreContents {
  const { size: keys, leases, revision } = store;
  return { keys, ...sizesOf(store), leases: leases.size, revision, jobs: jobsOf(store) };
}

const outlinesOf = ({ stores }: ClusterSummary): SavedGroup[] => stores.map(({ outline }) => outline);

/** Returns the sharded store that the groups form. It counts only if its map is in the first cluster. */
function findShardedStore(clusters: readonly ClusterSummary[]): SavedStore | null {
  const found = SavedStore.find(clusters.flatMap(outlinesOf));
  const [first] = clusters;
  if (found === null || first === undefined) return null;
  return outlinesOf(first).includes(found.mapGroup) ? found : null;
}

function membersOf({ stores }: ClusterSummary, sharded: SavedStore | null): ReplayedCluster["members"] {
  const members = new Map<string, ReplayedStore>();
  for (const each of stores) {
    const name = sharded?.nameOf(each.outline);
    if (name === undefined) continue;
    // A restore makes a directory of this name, so it must be valid. `groupName` throws otherwise.
    const validName = groupName(name, "the name of a group");
    members.set(validName, each);
  }
  return members;
}

/**
 * The result of the first pass: a summary of each cluster and group of a backup, the sharded store that they form, if
 * any, and whether they can be restored.
 */
export class Replayed {
  /** The cluster that the backup was taken from comes first. */
  readonly clusters: readonly [ReplayedCluster, ...ReplayedCluster[]];
  /** Null unless the first cluster holds a shard map. */
  readonly sharded: SavedStore | null;

  /** Reads a backup to its end. @throws BackupFileError, and the errors of the spool. */
  static async of(backup: BackupBytes, secondPass?: SecondPass): Promise<Replayed> {
    const clusters: ClusterReader[] = [];
    await visitBackup(backup, {
      onCluster: (header) => void clusters.push(new ClusterReader(header, clusters[0]?.header)),
      onGroup: (group) => clusters.at(-1)?.add(group, secondPass, clusters.length === 1),
    });
    try {
      return new Replayed(clusters);
    } catch (cause) {
      // The checksums have passed, so the file was edited, or its writer had wrong data.
      const what = `the shard map of the backup cannot be used: ${(cause as Error).message}`;
      throw new BackupFileError("BACKUP_DAMAGED", `${what}; use another backup`, { cause });
    }
  }

  private constructor(clusters: readonly ClusterSummary[]) {
    this.sharded = findShardedStore(clusters);
    this.clusters = clusters.map((each) => ({ ...each, members: membersOf(each, this.sharded) })) as [ReplayedCluster];
  }

  /** The highest cluster version of a key/value group. The clusters of a sharded store may differ. */
  get clusterVersion(): number {
    return Math.max(0, ...this.clusters.flatMap(({ stores }) => stores.map(({ clusterVersion }) => clusterVersion)));
  }

  get users(): string[] {
    return [...new Set(this.clusters.flatMap(({ system }) => system?.users ?? []))];
  }

  /**
   * Returns whether a group is part of a sharded store that the backup does not cover. A restore leaves such a group
   * empty.
   */
  isForeign({ outline }: ReplayedStore): boolean {
    const isPlain = outline.enrollment === null && !outline.mapOf;
    if (isPlain) return false;
    if (this.sharded === null) return true;
    const isCovered = outline === this.sharded.mapGroup || this.sharded.nameOf(outline) !== undefined;
    return !isCovered;
  }

  /** Adds up what a restore keeps of a group: its keys outside any shard, and the shards that it is given. */
  contentsOf({ outline, plain, shards }: ReplayedStore): StoreContents {
    const all = [plain];
    for (const shard of this.sharded?.shardsOf(outline) ?? []) {
      const contents = shards.get(shard);
      if (contents !== undefined) all.push(contents);
    }

    const sum = (field: "keys" | "bytes" | "leases"): number => all.reduce((total, each) => total + each[field], 0);
    return {
      keys: sum("keys"),
      bytes: sum("bytes"),
      leases: sum("leases"),
      revision: Math.max(...all.map(({ revision }) => revision)),
      jobs: all.flatMap(({ jobs }) => jobs),
    };
  }

  /** Returns why the backup cannot be restored, or null if it can. */
  get problem(): string | null {
    const [first, ...others] = this.clusters;
    const advice = "use a backup of the whole store, taken from the cluster with the shard map";

    // Without a map, a restore leaves the groups of a sharded store empty. That is accepted only if the backup is of a
    // single cluster that also has other data to restore.
    const foreign = first.stores.filter((each) => this.isForeign(each));
    const hasOtherData = first.groups.filter(({ kind }) => kind !== "system").length > foreign.length;
    const lacksMap = this.sharded === null && foreign.length > 0;
    const isAccepted = others.length === 0 && hasOtherData;
    if (lacksMap && !isAccepted) {
      const name = JSON.stringify(foreign[0]?.outline.enrollment?.member[ShardMemberAt.name]);
      const why = "its shards may have moved since, and would then have two owners";
      return `the backup has group ${name} of a sharded store without its map, and a group cannot be restored alone: ${why}; ${advice}`;
    }

    // Every shard of the map must be in the backup.
    const { missing = [], state } = this.sharded ?? {};
    if (missing.length > 0) {
      const owners = new Set(missing.flatMap((shard) => state?.placements[shard]?.owner?.name ?? []));
      const what = `the backup lacks ${missing.length} of ${state?.placements.length} shards`;
      return `${what}, which its map gives to ${[...owners].join(", ") || "no group yet"}; ${advice}, or add those groups with --shard-dirs`;
    }

    // Every further cluster must have a group of the store.
    const stray = others.findIndex(({ members }) => members.size === 0);
    if (stray < 0) return null;
    // The message counts clusters from 1, and `others` begins with the second.
    return `cluster ${stray + 2} of the backup has no group of the store, or repeats another cluster; ${advice}, or correct --shard-dirs`;
  }
}
