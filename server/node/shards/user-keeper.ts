// Keeps the users the same in all clusters of a sharded store. The node that leads the shard map (node-mover.ts)
// compares each shard group's users with its own cluster's once a second, and repairs a difference that lasts.

import { ignoreExpected, onAbort, poll, type Clock } from "../../../runtime/index.js";
import { groupsOf, type ShardGroup } from "../../../shards/internal.js";
import type { Logger } from "../../../transport/index.js";
import { DEFAULT_GROUP, USERS_GROUP } from "../../config/settings.js";
import type { KvClient } from "../../connect.js";
import { allGroups, holdsMapOf, type NodeStatus } from "../../protocol/status.js";
import type { UserTable } from "../../system-group/users.js";
import { copyUsers } from "./join-check.js";
import type { StoreRoutes } from "../../client/store-routes.js";

const POLL_MS = 1000;
const CALL_TIMEOUT_MS = 2000;
/** A cluster that is slow to commit a change of its users holds up the repair of a difference for at most this long. */
const MAX_CHANGE_MS = 30_000;

export interface UserKeeperOptions {
  readonly routes: StoreRoutes;
  /** Returns a new client of a group's cluster. */
  readonly connectTo: (group: ShardGroup) => KvClient;
  /** Returns the users of the map's cluster, with a linearizable read. */
  readonly users: () => Promise<UserTable>;
  /**
   * Returns the keys from the nodes' earlier secrets, encrypted. Older users can log in only with them, so they are
   * copied along with the users. `UsersOverview` in ../../protocol/admin.ts explains why.
   */
  readonly retiredKeys: () => readonly Uint8Array[];
  /** Returns the indexes of this node's log of the users, which show whether a change is in flight. */
  readonly usersLog: () => LogPositions | undefined;
  readonly clock: Clock;
  readonly logger: Logger;
}

interface LogPositions {
  readonly lastIndex: number;
  readonly appliedIndex: number;
}

const isWriting = (log: LogPositions | undefined): boolean => log !== undefined && log.lastIndex > log.appliedIndex;

/** A shard group whose users this task compares. */
interface Followed {
  readonly client: KvClient;
  /** The users of both clusters at the last comparison, as text, and since when that text has been the same. */
  lastSeen?: { readonly text: string; readonly sinceMs: number };
}

/**
 * A reconciler that gives each shard group the users of the map's cluster, so that a group that was down misses no
 * change.
 */
export class UserKeeper {
  readonly #options: UserKeeperOptions;
  /** The groups, by their JSON, which includes their addresses. */
  readonly #followed = new Map<string, Followed>();
  /** When a cluster of the store was last seen with a change of its users in flight. */
  #writingAtMs = -Infinity;

  constructor(options: UserKeeperOptions) {
    this.#options = options;
  }

  /** Runs until `signal` is aborted, and then closes its connections. */
  async run(signal: AbortSignal): Promise<void> {
    const closeAllClients = (): void => this.#keepClientsOnlyFor([]);
    onAbort(signal, closeAllClients);
    await poll(this.#options.clock, { intervalMs: POLL_MS, signal }, () => this.#update(signal).catch(ignoreExpected));
  }

  async #update(signal: AbortSignal): Promise<void> {
    const state = await this.#options.routes.controller().state({ signal, timeoutMs: CALL_TIMEOUT_MS });
    if (signal.aborted) return;
    const groups = [...groupsOf(state).values()];
    this.#keepClientsOnlyFor(groups);
    await Promise.all(groups.map((group) => this.#reconcile(group, state.store.id).catch(ignoreExpected)));
  }

  async #reconcile(group: ShardGroup, store: string): Promise<void> {
    const { clock, logger, retiredKeys, users } = this.#options;
    const followed = this.#followed.get(JSON.stringify(group)) as Followed;
    const theirs = await followed.client.users.read(CALL_TIMEOUT_MS);
    const { status } = theirs;
    // The cluster with the map is the source of the users, and needs no copy.
    if (holdsMapOf(status, store)) return;
    if (!servesOnly(store, group, status)) return;

    const own = await users();
    const bothTables = JSON.stringify([own, theirs.users, theirs.removed]);

    // An operator's change reaches the clusters one after another, so a difference counts only if it lasts.
    const now = clock.now();
    this.#noteWrites(status, now);
    if (followed.lastSeen?.text !== bothTables) followed.lastSeen = { text: bothTables, sinceMs: now };
    const unchangedForMs = now - followed.lastSeen.sinceMs;
    if (unchangedForMs > this.#graceMs(now)) {
      const wasCopied = await copyUsers(followed.client, { own, theirs }, clock);
      const fields = { audit: true, shardGroup: group.name };
      if (wasCopied) logger.info(fields, `group ${group.name} has got the users of the store`);
    }

    // Copy the retired keys that the group lacks. Only users need them, so skip that if the store has no users.
    const theirKeys = theirs.overview?.retiredKeys ?? [];
    const missing = retiredKeys().filter((record) => !theirKeys.some((each) => Buffer.compare(each, record) === 0));
    if (own.users.length > 0) await followed.client.users.addRetiredKeys(missing, CALL_TIMEOUT_MS);
  }

  /** Notes the time if a change of users is in flight in this cluster, or on the node with this status. */
  #noteWrites(status: NodeStatus, nowMs: number): void {
    if (isWriting(this.#options.usersLog()) || isWriting(allGroups(status)[USERS_GROUP])) this.#writingAtMs = nowMs;
  }

  /**
   * Returns the time that a difference must outlast before it is repaired. If no cluster has been writing users lately,
   * that is 0, so it is enough that the previous comparison saw the same difference.
   */
  #graceMs(nowMs: number): number {
    const isQuiet = nowMs - this.#writingAtMs > 2 * POLL_MS;
    return isQuiet ? 0 : MAX_CHANGE_MS;
  }

  /** Opens a client for each of these groups that has none, and closes all other clients. */
  #keepClientsOnlyFor(groups: readonly ShardGroup[]): void {
    const wanted = new Map(groups.map((group) => [JSON.stringify(group), group]));
    for (const [key, { client }] of this.#followed) {
      if (wanted.has(key)) continue;
      this.#followed.delete(key);
      void client.close();
    }
    for (const [key, group] of wanted) {
      if (!this.#followed.has(key)) this.#followed.set(key, { client: this.#options.connectTo(group) });
    }
  }
}

/**
 * Whether a node's cluster is this shard group, and serves no other store. An address may lead to another cluster by
 * now. And if a cluster serves two stores, neither store may overwrite its users.
 */
function servesOnly(store: string, { name, group = DEFAULT_GROUP }: ShardGroup, { groups }: NodeStatus): boolean {
  const stores = Object.values(groups).flatMap(({ sharding }) => sharding?.store ?? []);
  return groups[group]?.sharding?.name === name && stores.every((each) => each === store);
}
