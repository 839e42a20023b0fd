// Finds shards in a backup, to refill a running sharded store that has lost one of its shard groups for good. A shard
// may have been in any group when the backup was taken. If several groups have it, the copy with the highest epoch
// counts, because a shard's epoch rises with each move.

import type { SavedGroup, SavedShards, ShardMapState } from "../../shards/internal.js";
import { ShardMemberAt, type Slot } from "../../shards/internal.js";
import { BackupFileError } from "./errors.js";
import { lowestFloorAt } from "./floor.js";
import type { BackupBytes, BackupHeader } from "./format.js";
import { Replayed, type ReplayedStore, type StoreContents } from "./replayed.js";
import type { Spool } from "./spool.js";

export interface SavedCopies {
  readonly header: BackupHeader;
  /** The highest revision, version or epoch in the backup. */
  readonly highestNumber: number;
  readonly contents: ReadonlyMap<number, StoreContents>;
  readonly read: SavedShards;
}

/** The running store, as its map's cluster describes it. */
export interface RunningStore {
  readonly state: ShardMapState;
  /** The key/value group that holds the map. Its cluster may hold the map of another store too. */
  readonly group: string;
  readonly clusterId: string;
  readonly clusterIdentity: string | null | undefined;
}

/**
 * Checks a backup, and spools the groups that have one of `shards`. It need not have the map, so the backup from the
 * directory of the lost group's last node will do. @throws BackupFileError
 */
export async function findShards(
  backup: BackupBytes,
  shards: readonly number[],
  running: RunningStore,
  spool: Spool,
): Promise<SavedCopies> {
  const hasLostShard = ({ slots }: SavedGroup): boolean =>
    shards.some((shard) => slots.get(shard)?.store !== undefined);
  const replayed = await Replayed.of(backup, { spool, only: hasLostShard });
  const id = isOfStore(replayed, running) ? replayed.sharded?.state.store.id : running.state.store.id;
  const groups = replayed.clusters
    .flatMap(({ stores }) => stores)
    .filter(({ outline }) => outline.enrollment !== null && outline.enrollment.member[ShardMemberAt.store] === id);
  if (groups.length === 0) {
    const advice = "use a backup of the whole store, or one from the directory of a node of the lost group";
    throw new BackupFileError("BACKUP_INCOMPLETE", `the backup has no group of this sharded store; ${advice}`);
  }
  const holders = new Map<number, ReplayedStore>();
  for (const shard of shards) {
    const epochIn = ({ outline }: ReplayedStore): number => {
      const slot = outline.slots.get(shard);
      return slot?.store === undefined ? 0 : slot.epoch;
    };
    const newest = groups.reduce((best, each) => (epochIn(each) > epochIn(best) ? each : best));
    if (epochIn(newest) > 0) holders.set(shard, newest);
  }
  if (holders.size === 0 && shards.length > 0) {
    const advice = "use another backup, or leave out from (--from) to get them empty";
    throw new BackupFileError("BACKUP_INCOMPLETE", `the backup has none of the lost shards; ${advice}`);
  }
  const readGroup = async (group: ReplayedStore, ...[wanted, use]: Parameters<SavedShards>): Promise<void> => {
    const own = wanted.filter((shard) => holders.get(shard) === group);
    if (own.length === 0) return;
    const { store } = await group.load();
    for (const shard of own) await use(shard, (store.slots.get(shard) as Required<Slot>).store);
  };
  return {
    header: replayed.clusters[0].header,
    highestNumber: Math.max(...groups.map(({ highestNumber }) => highestNumber)),
    contents: new Map(Array.from(holders, ([shard, group]) => [shard, group.shards.get(shard) as StoreContents])),
    read: async (wanted, use) => {
      for (const group of groups) await readGroup(group, wanted, use);
    },
  };
}

/** Returns whether the backup is of the running store, even if a restore has given that another id since. */
function isOfStore({ sharded, clusters, clusterVersion }: Replayed, running: RunningStore): boolean {
  const [{ header, stores }] = clusters;
  const { store, placements } = running.state;
  if (sharded?.state.placements.length !== placements.length) return false;
  if (stores.find((each) => each.outline === sharded.mapGroup)?.name !== running.group) return false;
  if (header.clusterIdentity !== undefined) return header.clusterIdentity === running.clusterIdentity;
  // A backup from below cluster version 3 has no identity. So the cluster's name must match, and the store's first
  // revision (`floor`) must show a restore after the backup was taken.
  const isRestoredSince = store.floor >= lowestFloorAt(header.createdAtMs, store.floor, clusterVersion);
  return header.clusterId === running.clusterId && isRestoredSince;
}
