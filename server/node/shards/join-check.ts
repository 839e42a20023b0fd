// Prepares a cluster for `kvraft shards join`: checks its nodes, shards and users, enrolls it in the sharded store, and
// copies the store's users to it.
//
// This runs on a node of the cluster that holds the shard map, with that node's credentials. Shards are later moved
// with the same credentials, so success proves that they work, and an operator needs no account at the new cluster.
// Each step can be repeated, and a refused group is left unchanged.

import { InvalidArgumentError, KvraftError, poll, type Clock } from "../../../runtime/index.js";
import { MIN_SERVING_VERSION } from "../../../service/internal.js";
import {
  GroupInUseError,
  groupsOf,
  lostGroupAdvice,
  type GroupReport,
  type ShardGroup,
  type ShardMapState,
} from "../../../shards/internal.js";
import { DEFAULT_USER, RefusedError } from "../../../transport/index.js";
import { DEFAULT_GROUP } from "../../config/settings.js";
import type { KvClient } from "../../connect.js";
import { holdsMapOf, type GroupStatus, type NodeStatus } from "../../protocol/status.js";
import { UnavailableError } from "../../protocol/unavailable.js";
import { alignRemoved, isSameUser, removeUser, setUser, type UserTable } from "../../system-group/users.js";
import { refusalBy } from "../../client/group-connection.js";
import { identifyAdmitted, missingShard } from "./identities.js";
import { placeOf, type Admission } from "../../protocol/shards.js";
import type { StoreRoutes } from "../../client/store-routes.js";

export interface AdmissionContext {
  readonly routes: StoreRoutes;
  readonly clock: Clock;
  /** Returns a new client of the group's cluster. */
  readonly connectTo: (group: ShardGroup) => KvClient;
  /** Returns the users of the map's cluster. It is null if the store has no authentication. */
  readonly users: (() => Promise<UserTable>) | null;
  /**
   * The keys from the nodes' earlier secrets, encrypted. Older users can log in only with them, so they are copied
   * along with the users. `UsersOverview` in ../../protocol/admin.ts explains why.
   */
  readonly retiredKeys: readonly Uint8Array[];
  readonly signal: AbortSignal;
}

/** The users of the map's cluster, and of the one that joins. */
export interface Users {
  readonly own: UserTable;
  readonly theirs: UserTable;
}

const NO_USERS: Users = { own: { users: [], removed: [] }, theirs: { users: [], removed: [] } };

/**
 * The limit for each check of the group. A cluster that has just started needs a moment to elect its leaders and to
 * raise its version.
 */
const STEP_MS = 4000;
/**
 * The limit for a step that writes. It is generous, because the group has answered by then: a delay means that it is
 * slow, and not that it is down.
 */
const WRITE_MS = 20_000;
/** The limit for reading the shard map. It has just answered the caller, so a delay is an election or a slow disk. */
const MAP_MS = 30_000;
const POLL_MS = 100;
/** One request copies users for about this long, which keeps it within the RPC timeout. */
const COPY_MS = 2000;

/**
 * Checks the group that the operator has `given`. Unless `dryRun` is set, it then enrolls the group and gives its
 * cluster the store's users. The caller repeats the request until the result `isComplete`.
 */
export async function admitGroup(context: AdmissionContext, given: ShardGroup, dryRun: boolean): Promise<Admission> {
  const { routes, signal } = context;
  const limits = { signal, timeoutMs: STEP_MS };
  const controller = routes.controller();
  const state = await controller.state({ signal, timeoutMs: MAP_MS });
  const connection = routes.open(given);
  const client = context.connectTo(given);
  try {
    // 1. Check the group, without changing anything.
    await checkNodes(client, given, context.clock);
    // Wait until the connection has chosen its cluster, because the addresses may lead to several.
    await connection.discovery.untilHome();
    // All further steps must reach that same cluster, so pin the group to its identity. A cluster without persistence
    // has none.
    const clusterIdentity = await connection.fetchIdentity(STEP_MS);
    const withIdentity = clusterIdentity === undefined ? given : { ...given, clusterIdentity };
    const report = await controller.admit(withIdentity, { ...limits, dryRun: true });
    checkShards(state, given, report);
    const users = await readUsers(context, client, state.store.id);
    // `member` is null if the group is not enrolled in a store yet.
    if (report.member === null) checkUsers(given, users);

    // The caller gets the group with the addresses that the map should store, which may be more than the given ones.
    const servers = connection.currentServers();
    const group = { ...given, servers };
    if (dryRun) return { group, isComplete: true, ...(clusterIdentity !== undefined && { clusterIdentity }) };

    // 2. Enroll the group, and give it the keys that the users need.
    const writing = { signal, timeoutMs: WRITE_MS };
    await controller.admit(withIdentity, writing);
    if (users.own.users.length > 0) await client.users.addRetiredKeys(context.retiredKeys, WRITE_MS);

    // 3. Record the cluster's identity in the map. That fails if the map has changed.
    const isIdentified = await identifyAdmitted(controller, state, { ...withIdentity, ...group }, writing);

    // 4. Tell the group which of its addresses the map has, so that its changes of members wait for the map even before
    // it has a shard. This needs an identity. Once the map has the group, the map's leader sends these receipts.
    const needsReceipt = clusterIdentity !== undefined && !groupsOf(state).has(given.name);
    let lacksReceipt = false;
    if (needsReceipt) lacksReceipt = !(await connection.sendReceipt(state, servers, WRITE_MS));

    // 5. Copy the users. If they differed, the next request must compare them again.
    const usersDiffered = await copyUsers(client, users, context.clock);
    return { group, isComplete: isIdentified && !lacksReceipt && !usersDiffered };
  } catch (error) {
    throw withRemedy(error, given);
  } finally {
    await Promise.all([client.close(), connection.close()]);
  }
}

/** Adds the group and a remedy to the error of a cluster that refuses this node, or does not reply. */
function withRemedy(error: unknown, given: ShardGroup): unknown {
  if (error instanceof RefusedError) {
    // A refusal that comes from a `GroupConnection` has been through `refusalBy` already.
    const hasRemedy = error.message.startsWith("group ");
    return hasRemedy ? error : refusalBy(given, error);
  }
  if (!(error instanceof KvraftError) || !["UNAVAILABLE", "TIMEOUT"].includes(error.code)) return error;
  const advice = "start a majority of its nodes, and give addresses that the nodes of this cluster can reach";
  return new UnavailableError(`${placeOf(given)} does not reply (${error.message}); ${advice}`);
}

/** Checks that the cluster has the key/value group, and that the group serves. */
async function checkNodes(client: KvClient, given: ShardGroup, clock: Clock): Promise<void> {
  const { group: name = DEFAULT_GROUP } = given;
  await client.ready({ timeoutMs: STEP_MS });

  const isReady = await poll(clock, { intervalMs: POLL_MS, timeoutMs: STEP_MS }, async () => {
    const statuses = (await client.statusOfAll(STEP_MS / 4)).flatMap(({ status }) => status ?? []);
    const replicas = statuses.flatMap((status) => replicaOf(status, name) ?? []);
    const [anyStatus] = statuses;
    if (anyStatus !== undefined && !replicas.some(({ kind }) => kind === "kv")) {
      const kvGroupNames = Object.keys(anyStatus.groups).filter((each) => anyStatus.groups[each]?.kind === "kv");
      const what = `the cluster at ${given.servers.join(",")} has no key/value group ${JSON.stringify(name)}`;
      throw new InvalidArgumentError(`${what}; it has ${kvGroupNames.join(", ") || "none"}`);
    }

    return replicas.some(({ clusterVersion }) => clusterVersion >= MIN_SERVING_VERSION);
  });
  if (!isReady) throw new UnavailableError("it has no leader");
}

/** Returns a node's replica of a group. A name like "constructor" must not match an inherited property. */
function replicaOf({ groups }: NodeStatus, name: string): GroupStatus | undefined {
  return Object.hasOwn(groups, name) ? groups[name] : undefined;
}

/**
 * Refuses a cluster that lacks a shard which the map assigns to the given name. The name then belongs to another group.
 */
function checkShards(state: ShardMapState, given: ShardGroup, report: GroupReport): void {
  const missing = missingShard(state, given.name, report);
  if (missing === undefined) return;
  const what = `the name "${given.name}" belongs to the group with shard ${missing}`;
  throw new GroupInUseError(
    `${what}, which the cluster at ${given.servers.join(",")} lacks; choose another name; ${lostGroupAdvice(given.name)}`,
  );
}

/** Returns no users if there is nothing to copy: without authentication, and for a group in the map's own cluster. */
async function readUsers({ users }: AdmissionContext, client: KvClient, store: string): Promise<Users> {
  if (users === null) return NO_USERS;
  const theirs = await client.users.read(STEP_MS);
  return holdsMapOf(theirs.status, store) ? NO_USERS : { own: await users(), theirs };
}

/**
 * Refuses a joining cluster that has users of its own. They would gain access to the store's keys if they stayed, and
 * lose their access if they were replaced.
 */
function checkUsers(given: ShardGroup, { own, theirs }: Users): void {
  const byName = new Map(own.users.map((user) => [user.name, user]));
  const other = theirs.users.find((user) => user.name !== DEFAULT_USER && !isSameUser(user, byName.get(user.name)));
  if (other === undefined) return;
  const what = `${placeOf(given)} cannot join: its cluster has a user "${other.name}" of its own`;
  throw new GroupInUseError(`${what}, and all clusters of a store share their users; remove that user there`);
}

/**
 * Makes a cluster's users and removed names equal to the store's, as far as time allows. Returns whether they differed.
 */
export async function copyUsers(client: KvClient, { own, theirs }: Users, clock: Clock): Promise<boolean> {
  const theirsByName = new Map(theirs.users.map((user) => [user.name, user]));
  const changed = own.users.filter((user) => !isSameUser(user, theirsByName.get(user.name)));
  const ownNames = new Set(own.users.map(({ name }) => name));
  const surplusNames = [...theirsByName.keys()].filter((name) => !ownNames.has(name));
  const commands = [...surplusNames.map(removeUser), ...changed.map(setUser)];

  // A cluster also keeps tombstones: the names of its removed users. The commands above miss the tombstone of a user
  // who was added and removed while the cluster was away, or before it joined.
  const syncTombstones = alignRemoved(own.removed, theirs.removed);
  if (syncTombstones !== null) commands.push(syncTombstones);

  const deadline = clock.now() + COPY_MS;
  for (const command of commands) if (clock.now() < deadline) await client.users.apply(command, WRITE_MS);
  return commands.length > 0;
}
