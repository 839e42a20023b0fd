// Loads all clusters of a backup, and relates their key/value groups to a sharded store. Restore and inspection share this.

import type { KvStore } from "../../kvraft/internal.js";
import { groupName, SavedStore, ShardMemberAt } from "../../shards/internal.js";
import { BackupFileError } from "./errors.js";
import type { Backup, BackupCluster } from "./format.js";
import { jobsOf, replayStore, replaySystem, type FirstState, type Job, type ReplayedStore } from "./restore-groups.js";

export interface ReplayedCluster extends BackupCluster {
  readonly stores: readonly ReplayedStore[];
  readonly system: { readonly state: FirstState; readonly users: readonly string[] } | null;
  /** The cluster's groups that have joined the sharded store, by their names in it. */
  readonly members: ReadonlyMap<string, ReplayedStore>;
}

/** The contents of a key/value group, summed over the shards that a restore keeps. */
export interface StoreContents {
  readonly keys: number;
  readonly leases: number;
  /** In a group with shards, the highest of their revisions. */
  readonly revision: number;
  readonly jobs: readonly Job[];
}

export class Replayed {
  /** The cluster that the backup was taken from comes first. */
  readonly clusters: readonly [ReplayedCluster, ...ReplayedCluster[]];
  /** Null unless the first cluster holds a shard map. */
  readonly sharded: SavedStore | null;

  /** @throws BackupFileError */
  static async of(backup: Backup): Promise<Replayed> {
    const clusters: Omit<ReplayedCluster, "members">[] = [];
    for (const { header, groups } of [backup, ...backup.others]) {
      const stores: ReplayedStore[] = [];
      for (const group of groups) if (group.kind === "kv") stores.push(await replayStore(group));
      const system = groups.find(({ kind }) => kind === "system");
      clusters.push({ header, groups, stores, system: system === undefined ? null : await replaySystem(system) });
    }
    try {
      return new Replayed(clusters);
    } catch (cause) {
      // The checksums have passed, so the file was edited, or its writer had wrong data.
      const what = `the shard map of the backup cannot be used: ${(cause as Error).message}`;
      throw new BackupFileError("BACKUP_DAMAGED", `${what}; use another backup`, { cause });
    }
  }

  private constructor(clusters: readonly Omit<ReplayedCluster, "members">[]) {
    const found = SavedStore.find(clusters.flatMap(({ stores }) => stores.map(({ store }) => store)));
    const sharded = clusters[0]?.stores.some(({ store }) => store === found?.mapGroup) ? found : null;
    const withMembers = (cluster: Omit<ReplayedCluster, "members">): ReplayedCluster => {
      const members = new Map<string, ReplayedStore>();
      for (const each of cluster.stores) {
        const name = sharded?.nameOf(each.store);
        // A restore makes a directory of this name.
        if (name !== undefined) members.set(groupName(name, "the name of a group"), each);
      }
      return { ...cluster, members };
    };
    this.sharded = sharded;
    this.clusters = clusters.map(withMembers) as [ReplayedCluster];
  }

  get users(): string[] {
    return [...new Set(this.clusters.flatMap(({ system }) => system?.users ?? []))];
  }

  /** Returns whether a group is part of a sharded store that the backup does not cover. A restore leaves such a group empty. */
  isForeign({ store }: ReplayedStore): boolean {
    const isOwn = store === this.sharded?.mapGroup || this.sharded?.nameOf(store) !== undefined;
    return !isOwn && (store.enrollment !== null || Boolean(store.mapOf));
  }

  contentsOf({ store }: ReplayedStore): StoreContents {
    const stores: KvStore[] = [store, ...(this.sharded?.shardsOf(store).map(([, each]) => each) ?? [])];
    return {
      keys: stores.reduce((sum, { size }) => sum + size, 0),
      leases: stores.reduce((sum, { leases }) => sum + leases.size, 0),
      revision: Math.max(...stores.map(({ revision }) => revision)),
      jobs: stores.flatMap(jobsOf),
    };
  }

  /** Returns why the backup cannot be restored, or null if it can. */
  get problem(): string | null {
    const [first, ...others] = this.clusters;
    const advice = "use a backup of the whole store, taken from the cluster with the shard map";
    const foreign = first.stores.filter((each) => this.isForeign(each));
    const hasMore = first.groups.filter(({ kind }) => kind !== "system").length > foreign.length;
    if (this.sharded === null && foreign.length > 0 && (!hasMore || others.length > 0)) {
      const name = JSON.stringify(foreign[0]?.store.enrollment?.member[ShardMemberAt.name]);
      const why = "its shards may have moved since, and would then have two owners";
      return `the backup has group ${name} of a sharded store without its map, and a group cannot be restored alone: ${why}; ${advice}`;
    }
    const { missing = [], state } = this.sharded ?? {};
    if (missing.length > 0) {
      const owners = new Set(missing.flatMap((shard) => state?.placements[shard]?.owner?.name ?? []));
      const what = `the backup lacks ${missing.length} of ${state?.placements.length} shards`;
      return `${what}, which its map gives to ${[...owners].join(", ") || "no group yet"}; ${advice}, or add those groups with --shard-dirs`;
    }
    const stray = others.findIndex(({ members }) => members.size === 0);
    if (stray < 0) return null;
    return `cluster ${stray + 2} of the backup has no group of the store, or repeats another cluster; ${advice}, or correct --shard-dirs`;
  }
}
