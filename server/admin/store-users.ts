// Repeats the change of a user in every cluster of a sharded store, because each cluster has its own table of users.
// cluster-users.ts changes the cluster with the shard map itself, and calls `spreadUser` for the others.

import { InvalidArgumentError, KvraftError, type CallOptions } from "../../runtime/index.js";
import { NotShardedError, type ShardGroup } from "../../shards/internal.js";
import { USERS_GROUP } from "../config/settings.js";
import type { UserRecord } from "../protocol/admin.js";
import { placeOf } from "../protocol/shards.js";
import { holdsMapOf, type GroupStatus, type NodeStatus } from "../protocol/status.js";
import { UnavailableError } from "../protocol/unavailable.js";
import { isSameOverlap, isSameUser, removeUser, setUser, type UserCommand } from "../system-group/users.js";

/** The parts of a client of one cluster that this file needs. */
export interface UsersClient {
  readonly users: {
    read(timeoutMs: number): Promise<{ readonly users: readonly UserRecord[]; readonly status: NodeStatus }>;
    apply(command: UserCommand, timeoutMs: number): Promise<unknown>;
  };
  readonly shards: {
    groups(options: CallOptions): Promise<{ store: string; groups: ShardGroup[] }>;
    connectTo(group: ShardGroup): UsersClient;
  };
  close(): Promise<void>;
}

/** A user as all clusters should have it. A null record removes the user. */
export interface UserChange {
  readonly name: string;
  readonly record: UserRecord | null;
  readonly timeoutMs: number;
  /** Whether to change no cluster unless all reply. */
  readonly needsAll: boolean;
}

/** Whether these statuses tell for each key/value group if it holds a shard map. */
export function showsAllMaps(statuses: readonly NodeStatus[]): boolean {
  const kvReplicas = replicasIn(statuses).filter(({ replica }) => replica.store);
  // A replica that has not caught up may just not have applied its map yet, so only a map that it shows is conclusive.
  const conclusive = kvReplicas.filter(({ replica }) => replica.isCaughtUp || replica.sharding?.hasMap);
  const decidedGroups = new Set(conclusive.map(({ group }) => group));
  return kvReplicas.every(({ group }) => decidedGroups.has(group));
}

/**
 * Checks that these are not the statuses of a shard group's cluster that lacks the map. A change there would reach no
 * other cluster, and the map's leader would undo it. @throws InvalidArgumentError
 */
export function checkOwnsUsers(statuses: readonly NodeStatus[]): void {
  const replicas = replicasIn(statuses).filter(({ group }) => group !== USERS_GROUP);
  const roles = replicas.flatMap(({ replica }) => replica.sharding ?? []);
  const [first] = roles;
  if (first === undefined || roles.some(({ hasMap }) => hasMap)) return;

  // A group does not learn that it has left its store. A cluster that has no shards, and serves other groups, probably
  // has, and must be able to manage the users of those.
  const shardedGroups = new Set(replicas.filter(({ replica }) => replica.sharding).map(({ group }) => group));
  const hasOtherGroups = replicas.some(({ group }) => !shardedGroups.has(group));
  if (hasOtherGroups && roles.every(({ shards }) => shards.length === 0)) return;

  throw new InvalidArgumentError(
    `no user is changed, because this cluster is group ${first.name} of a sharded store, and gets its users from the ` +
      "cluster with the shard map; connect to that cluster",
  );
}

/** @throws UnavailableError unless these statuses show which other clusters a user must be removed from. */
export function checkSpreadable(name: string, statuses: readonly NodeStatus[]): void {
  if (showsAllMaps(statuses)) return;
  throw new UnavailableError(
    `user "${name}" is gone from this cluster, but if that is part of a sharded store, the removal has not reached the ` +
      'others, because a key/value group has not caught up; repeat it once "kvraft status" shows a leader for each group',
  );
}

function replicasIn(statuses: readonly NodeStatus[]): { group: string; replica: GroupStatus }[] {
  return statuses.flatMap(({ groups }) => Object.entries(groups).map(([group, replica]) => ({ group, replica })));
}

/**
 * Applies a change to the other clusters of the sharded stores whose maps are in the cluster with these statuses. If
 * there is no map, it sends no request. `clientOf` returns a new client of one of that cluster's groups. Returns
 * whether a cluster was changed.
 * @throws KvraftError naming the groups that were missed.
 */
export async function spreadUser(
  change: UserChange,
  statuses: readonly NodeStatus[],
  clientOf: (group: string) => UsersClient,
): Promise<boolean> {
  const mapReplicas = replicasIn(statuses).filter(({ replica }) => replica.sharding?.hasMap);
  const mapGroups = new Set(mapReplicas.map(({ group }) => group));

  let isChanged = false;
  for (const name of mapGroups) {
    const mapClient = clientOf(name);
    try {
      const isStoreChanged = await spreadInStore(change, mapClient);
      isChanged ||= isStoreChanged;
    } finally {
      await mapClient.close();
    }
  }
  return isChanged;
}

async function spreadInStore(
  { name, record, timeoutMs, needsAll }: UserChange,
  mapClient: UsersClient,
): Promise<boolean> {
  const missed: { readonly place: string; readonly error: KvraftError }[] = [];
  // Returns a `catch` handler that adds `place` to `missed`. Two errors are no miss, because they leave nothing to
  // change: the store is not sharded, or the user to remove does not exist.
  const recordMiss = (place: string) => (error: unknown) => {
    if (!(error instanceof KvraftError)) throw error;
    // When a user is added, NO_SUCH_USER means that the cluster has reached its limit of users.
    const isAlreadyRemoved = record === null && error.code === "NO_SUCH_USER";
    if (!(error instanceof NotShardedError) && !isAlreadyRemoved) missed.push({ place, error });
  };

  const map = await mapClient.shards.groups({ timeoutMs }).catch(recordMiss("the groups in the shard map"));
  const { store, groups = [] } = map ?? {};
  const clusters = groups.map((group) => ({ place: placeOf(group), client: mapClient.shards.connectTo(group) }));
  try {
    const needsChange = async ({ client }: (typeof clusters)[number]): Promise<boolean> => {
      const { users, status } = await client.users.read(timeoutMs);
      // The caller changes the map's cluster itself, even if that cluster also holds shards.
      if (holdsMapOf(status, store)) return false;
      const known = users.find((user) => user.name === name);
      return record === null ? known !== undefined : !isSameUser(record, known) || !isSameOverlap(record, known);
    };
    const command = record === null ? removeUser(name) : setUser(record);
    const checks = clusters.map((cluster) => needsChange(cluster).catch(recordMiss(cluster.place)));

    // With `needsAll`, change nothing unless every cluster has replied. Otherwise change each cluster as soon as it
    // replies, so that one that is down delays no other.
    const isAnyMissed = (): boolean => missed.length > 0;
    const isCancelled = needsAll && (await Promise.all(checks).then(isAnyMissed));
    const changes = clusters.map(async ({ place, client }, i) => {
      if (isCancelled || (await checks[i]) !== true) return false;
      await client.users.apply(command, timeoutMs).catch(recordMiss(place));
      return true;
    });
    const isChanged = (await Promise.all(changes)).includes(true);

    const [first] = missed;
    if (first === undefined) return isChanged;
    const places = missed.map(({ place, error }) => `${place} (${error.message})`).join(", ");
    const what = `the change of user "${name}" has not reached ${places}`;
    const areAllFull = missed.every(({ error }) => error.code === "NO_SUCH_USER");
    const advice = areAllFull
      ? "remove a user there, and then repeat it"
      : 'repeat it once all clusters of the store reply, or "kvraft shards" shows how to abandon a lost one';
    throw new KvraftError(first.error.code, `${what}; ${advice}`);
  } finally {
    await Promise.all(clusters.map(({ client }) => client.close()));
  }
}
