// `KvClient.users`, which lists, adds, changes and removes users through admin RPCs. A user's secret is generated here,
// in the client, and the nodes get only its public key, the verifier. store-users.ts repeats a change in the other
// clusters of a sharded store.

import { checkOptions, integer, InvalidArgumentError, KvraftError, poll, type Runtime } from "../../runtime/index.js";
import { DEFAULT_USER, parseUserSecret, randomUserSecret, type Secret } from "../../transport/index.js";
import { USERS_GROUP } from "../config/settings.js";
import type { AdminReply, UserRecord, UsersOverview } from "../protocol/admin.js";
import type { NodeStatus } from "../protocol/status.js";
import { Deadline, DEFAULT_TIMEOUT_MS, givenTimeout } from "../client/deadline.js";
import { asChosen, checkBothRights, isDefaultUndecided, plainRights, undecidedError } from "./default-user.js";
import {
  checkOwnsUsers,
  checkSpreadable,
  showsAllMaps,
  spreadUser,
  type UserChange,
  type UsersClient,
} from "./store-users.js";
import { isUserCommand, removeUser, retireKeys, setUser } from "../system-group/users.js";
import type { UserCommand, UserTable } from "../system-group/users.js";

/** The settings with which a user is added or updated. An existing user keeps those that are omitted. */
export interface UserSettings {
  /** An operator may also transfer leadership, take snapshots and manage users. A new user is a "client" by default. */
  readonly role?: UserRecord["role"];
  /** The key prefixes that the user may read; "" matches all keys. A new user has none by default. */
  readonly read?: readonly string[];
  /** The key prefixes that the user may write. */
  readonly write?: readonly string[];
  /** Generates a new secret for an existing user, which invalidates the old one. */
  readonly newSecret?: boolean;
  /**
   * With `newSecret`, the old secret stays valid for this many milliseconds. Default 0.
   * Without `newSecret`, 0 ends a running overlap.
   */
  readonly overlapMs?: number;
}

/** A user, as `list` returns it. */
export interface ListedUser extends Omit<UserRecord, "previous" | "nodesKey"> {
  /** Present while the user's previous secret is valid: the time at which it ends, in milliseconds since 1970. */
  readonly overlapUntilMs?: number;
  /**
   * Present if the user's secret predates a change of the nodes' secret. A holder of the nodes' old secret can still
   * pose as a node to this user.
   */
  readonly needsReissue?: true;
}

interface UsersReply extends UserTable {
  /** What the client needs to issue secrets, such as the nodes' public key (`nodesKey`) and their clock. */
  readonly overview: UsersOverview | undefined;
  /** The status of the node that has listed the users. */
  readonly status: NodeStatus;
}

/** @inline */
interface Limit {
  readonly timeoutMs?: number;
}

interface Cluster {
  readonly runtime: Runtime;
  /** The client's own secret. It is read for each call, because it can be replaced. */
  readonly secret: Secret | undefined;
  readonly ask: (method: string, args: unknown, timeoutMs: number) => Promise<AdminReply & { ok: true }>;
  /**
   * @internal Waits for a connection, and returns a second `ClusterUsers` for the same cluster. Its timeouts do not
   * count the time during which this process is paused, for example by a blocked event loop.
   */
  readonly reach?: () => Promise<ClusterUsers>;
  /** Returns the statuses of the nodes that reply. */
  readonly statuses: () => Promise<readonly NodeStatus[]>;
  /** Returns a new client of one of this cluster's key/value groups. Without it, changes reach this cluster only. */
  readonly clientOf?: (group: string) => UsersClient;
}

const USER_SETTINGS = ["role", "read", "write", "newSecret", "overlapMs"];
const MAX_OVERLAP_MS = 366 * 86_400_000;
const POLL_INTERVAL_MS = 10;
const CATCH_UP_POLL_MS = 100;
/** A change waits at most this long for all nodes to apply it. A slower node applies it after the call has returned. */
const PROPAGATION_TIMEOUT_MS = 1000;

/**
 * Manages the users of a cluster. All calls throw RequestRefusedError with the node's code: NOT_PERMITTED if this
 * client is not an operator, NO_SUCH_USER, or NO_USERS if the cluster has neither a secret nor TLS.
 *
 * If the cluster holds a shard map, a change applies to all clusters of that store. If it misses one, the error names
 * the group, and the call can be repeated. In the store's other clusters, a change throws InvalidArgumentError.
 */
export class ClusterUsers {
  readonly #cluster: Cluster;

  /** @internal */
  constructor(cluster: Cluster) {
    this.#cluster = cluster;
  }

  /**
   * Returns the `ClusterUsers` that sends a call's requests, and the timeout of each request.
   *
   * A timeout that the caller gives counts all time, as this object's clock does. The default timeout counts neither
   * the wait for a connection nor pauses of this process, so it needs the object from `Internal.reach`.
   */
  async #begin(call: string, options: Limit): Promise<[sender: ClusterUsers, timeoutMs: number]> {
    checkOptions(call, options, ["timeoutMs"]);
    const timeoutMs = givenTimeout(options.timeoutMs);
    if (timeoutMs !== undefined) return [this, timeoutMs];
    return [(await this.#cluster.reach?.()) ?? this, DEFAULT_TIMEOUT_MS];
  }

  /** Lists the users, sorted by name. */
  async list(options: Limit = {}): Promise<readonly ListedUser[]> {
    const [sender, timeoutMs] = await this.#begin("users.list", options);
    const { users, overview } = await sender.read(timeoutMs);
    const toReissue = new Set(overview?.toReissue);
    const clusterTimeMs = overview?.timeMs ?? Infinity;
    return users.map(({ previous, nodesKey: _nodesKey, ...user }) => {
      const isOverlapping = previous && previous.untilMs > clusterTimeMs;
      return {
        ...user,
        ...(user.name === DEFAULT_USER && plainRights(user)),
        ...(isOverlapping && { overlapUntilMs: previous.untilMs }),
        ...(toReissue.has(user.name) && { needsReissue: true }),
      };
    });
  }

  /** @internal Returns the prefixes that this client may read. Any user may ask. */
  async readable(timeoutMs: number): Promise<readonly string[]> {
    return (await this.#cluster.ask("Rights", [], timeoutMs)).readable ?? [];
  }

  /** @internal Returns whether this client is known to be an operator. Any user may ask. */
  async isOperator(timeoutMs: number): Promise<boolean> {
    return (await this.#cluster.ask("Rights", [], timeoutMs)).isOperator === true;
  }

  /** @internal Returns the users of this cluster. */
  async read(timeoutMs: number): Promise<UsersReply> {
    const { users = [], removed = [], overview, status } = await this.#cluster.ask("Users", [], timeoutMs);
    return { users, removed, overview, status };
  }

  /**
   * Adds a user, or updates the given fields of an existing one. Resolves to the user's new secret, which cannot be
   * retrieved later. Resolves to null if the user keeps its secret, or if the cluster authenticates users by
   * certificate.
   * @throws InvalidArgumentError if a change of the user "default" has only one of `read` and `write`, while the other
   * covers all keys. Also for the first user of a cluster in which a certificate alone admits a caller, until "default"
   * has been set or removed.
   */
  async set(name: string, settings: UserSettings = {}, options: Limit = {}): Promise<string | null> {
    checkOptions("users.set", settings, USER_SETTINGS);
    const { newSecret = false, overlapMs = 0 } = settings;
    integer(0, MAX_OVERLAP_MS, "milliseconds")(overlapMs, "overlapMs");
    if (overlapMs > 0 && !newSecret) {
      throw new InvalidArgumentError("an overlap needs a new secret; add newSecret (--new-secret)");
    }

    const { runtime } = this.#cluster;
    const [sender, timeoutMs] = await this.#begin("users.set", options);
    const { users, overview, status } = await sender.read(timeoutMs);

    const ownSecret = this.#cluster.secret;
    const existing = users.find((user) => user.name === name);
    const { role = existing?.role ?? "client", read = existing?.read ?? [], write = existing?.write ?? [] } = settings;
    const before = await sender.#awaitMaps([status], timeoutMs);
    checkOwnsUsers(before);
    if (name === DEFAULT_USER) checkBothRights(settings, existing);
    const needsChoice = isDefaultUndecided(users) && (await sender.#isCertificateEnough());
    if (needsChoice && name !== DEFAULT_USER) throw undecidedError(name);

    // The user "default" stands for all callers without a name, so it has no secret of its own.
    const needsSecret =
      ownSecret !== undefined && name !== DEFAULT_USER && (settings.newSecret === true || !existing?.verifier);
    const generated = needsSecret ? randomUserSecret(runtime, name, ownSecret, overview?.nodesKey) : null;

    const secretFields =
      generated === null
        ? keptFields(existing, settings)
        : newSecretFields(generated.verifier, existing, overview, overlapMs);
    const requested = { verifier: null, ...secretFields, name, role, read, write };
    if (!isUserCommand(setUser(requested))) {
      throw new InvalidArgumentError(
        'a user needs a name of 1 to 64 letters, digits, ".", "_", "@" and "-", not only digits; the role "operator" or ' +
          '"client"; and at most 100 prefixes of keys to read and to write',
      );
    }

    // A repeated choice must not look like the initial rights again.
    const isChoice = name === DEFAULT_USER && (settings.read ?? settings.write) !== undefined;
    const record = isChoice ? { ...requested, ...asChosen(requested) } : requested;

    // A new secret goes to the other clusters of a sharded store first, and only if all of them reply (`needsAll`). A
    // call that fails cannot return the secret, and this order lets a repeated call generate another.
    const change = { name, record, timeoutMs, needsAll: false };
    if (generated !== null) await sender.#spread({ ...change, needsAll: true }, before);
    const statuses = await sender.apply(setUser(record), timeoutMs);

    // Every change is also spread afterwards, with a fresh shard map: a group that joins meanwhile is either in that
    // map or copies the new record. The exception is an operator who has replaced its own secret, and can no longer
    // connect.
    const canStillConnect = generated === null || parseUserSecret(ownSecret)?.name !== name;
    if (canStillConnect) await sender.#spread(change, [...before, ...statuses]);
    return generated?.secret ?? null;
  }

  /** Removes a user and closes its connections. Certificates that name it are refused until it is added again. */
  async remove(name: string, options: Limit = {}): Promise<void> {
    if (!isUserCommand(removeUser(name))) {
      throw new InvalidArgumentError(`no user can have the name ${JSON.stringify(name)}`);
    }

    const { clientOf } = this.#cluster;
    const [sender, timeoutMs] = await this.#begin("users.remove", options);
    const { status } = await sender.read(timeoutMs);
    const before = await sender.#awaitMaps([status], timeoutMs);
    checkOwnsUsers(before);

    const change = { name, record: null, timeoutMs, needsAll: false };
    let changed: readonly NodeStatus[];
    try {
      changed = await sender.apply(removeUser(name), timeoutMs);
    } catch (error) {
      // This cluster may lack the user because an earlier call removed it here, but missed another cluster of the
      // store. So remove it from the other clusters too, and succeed if one of them still had it.
      const isUnknown = error instanceof KvraftError && error.code === "NO_SUCH_USER";
      if (!isUnknown || !clientOf) throw error;
      checkSpreadable(name, before);
      const wasElsewhere = await sender.#spread(change, before);
      if (wasElsewhere) return;
      throw error;
    }
    const after = [...before, ...changed];
    checkSpreadable(name, after);
    await sender.#spread(change, after);
  }

  /** Whether some port of the cluster admits a caller that has nothing but a certificate. */
  async #isCertificateEnough(): Promise<boolean> {
    // A cluster that has users and no secret has TLS.
    const { secret, statuses } = this.#cluster;
    return secret === undefined || (await statuses()).some(({ etcd }) => etcd?.isCertificateEnough === true);
  }

  /**
   * Returns statuses that show this cluster's part in a sharded store. After a restart, a replica shows that only once
   * it has caught up. If none does in time, the result is the latest statuses.
   */
  async #awaitMaps(known: readonly NodeStatus[], timeoutMs: number): Promise<readonly NodeStatus[]> {
    const { runtime, statuses } = this.#cluster;
    let latest = known;
    await poll(runtime.clock, { intervalMs: CATCH_UP_POLL_MS, timeoutMs }, async () => {
      if (!showsAllMaps(latest)) latest = [...known, ...(await statuses())];
      return showsAllMaps(latest);
    });
    return latest;
  }

  /**
   * Applies a change to the other clusters of a sharded store, and returns whether one was changed. If the
   * statuses do not show the map yet, its leader spreads the change later.
   */
  async #spread(change: UserChange, statuses: readonly NodeStatus[]): Promise<boolean> {
    const { clientOf } = this.#cluster;
    return clientOf !== undefined && spreadUser(change, statuses, clientOf);
  }

  /**
   * @internal Gives this cluster those of the retired keys in `records` that it lacks. A sharded store copies them
   * along with its users, because secrets that were issued before a change of the nodes' secret work only with them
   * (see `UsersOverview`).
   */
  async addRetiredKeys(records: readonly Uint8Array[], timeoutMs: number): Promise<void> {
    if (records.length === 0) return;
    const known = (await this.read(timeoutMs)).overview?.retiredKeys ?? [];
    for (const record of records) {
      if (!known.some((each) => Buffer.compare(each, record) === 0)) await this.apply(retireKeys(record), timeoutMs);
    }
  }

  /**
   * @internal Changes this cluster alone, and waits until all reachable nodes have applied the change. Returns their
   * statuses.
   */
  async apply(command: UserCommand, timeoutMs: number): Promise<readonly NodeStatus[]> {
    const { ask, statuses, runtime } = this.#cluster;
    const { status } = await ask("ChangeUsers", command, timeoutMs);

    let all: readonly NodeStatus[] = [];
    // The highest commit index in the first poll that gets a reply, or 0 until then. It covers the change. It stays
    // fixed, so that later changes do not prolong the wait.
    let targetIndex = 0;
    await new Deadline(runtime.clock, Math.min(timeoutMs, PROPAGATION_TIMEOUT_MS)).poll(POLL_INTERVAL_MS, async () => {
      all = await statuses();
      const groups = all.flatMap(({ groups: each }) => each[USERS_GROUP] ?? []);
      targetIndex ||= Math.max(0, ...groups.map(({ commitIndex }) => commitIndex));
      return groups.every(({ appliedIndex }) => appliedIndex >= targetIndex);
    });
    return [status, ...all];
  }
}

/** Returns the record of a user who gets no new secret. Only an explicit `overlapMs: 0` ends a running overlap. */
function keptFields(existing: UserRecord | undefined, { overlapMs }: UserSettings): UserRecord | undefined {
  if (existing === undefined || overlapMs !== 0) return existing;
  const { previous: _previous, ...withoutOverlap } = existing;
  return withoutOverlap;
}

/** Returns the fields of a user that describe its new secret. */
function newSecretFields(
  verifier: Uint8Array,
  known: UserRecord | undefined,
  overview: UsersOverview | undefined,
  overlapMs: number,
): Pick<UserRecord, "verifier" | "nodesKey" | "previous"> {
  if (overview === undefined) return { verifier };
  const { nodesKey, timeMs } = overview;
  if (overlapMs === 0 || !known?.verifier) return { verifier, nodesKey };
  return { verifier, nodesKey, previous: { verifier: known.verifier, untilMs: timeMs + overlapMs } };
}
