// A node's part in changing credentials while it runs. It reloads them, and handles two kinds of change:
//
// A user's secret changes. The old one still works for a while, which is called the overlap. `afterOverlap` times it.
//
// The nodes' secret changes. A node proves itself to users with a signing key that derives from that secret, and each
// user's secret holds the matching public key (`nodesKey`). So the nodes must keep their old signing keys:
//
// 1. The operator sets the new secret, and keeps the old one as the previous secret.
// 2. The system group stores the old signing keys, "sealed" (encrypted) under the new secret; see
//    transport/auth/signing-keys.ts.
// 3. If this cluster holds the map of a sharded store, it copies them to the clusters of the shard groups, which have
//    the same users.
// 4. The status says "removable", and the operator removes the previous secret.

import { ignoreExpected, poll, timeOfDay, type Runtime } from "../../../runtime/index.js";
import { reportTo, type Keyring, type Logger, type SigningKeys } from "../../../transport/index.js";
import type { CredentialSettings } from "../../config/credential-files.js";
import { USERS_GROUP } from "../../config/settings.js";
import type { GroupClient } from "../group/client.js";
import type { Group } from "../group/group.js";
import type { UserRecord, UsersOverview } from "../../protocol/admin.js";
import type { NodeStatus } from "../../protocol/status.js";
import type { Access } from "./access.js";
import type { NodeCredentials } from "./node-credentials.js";
import { retireKeys, type UserStore } from "../../system-group/users.js";

interface Parts {
  readonly access: Access;
  readonly keyring: Keyring;
  readonly credentials: NodeCredentials;
  readonly users: UserStore | null;
  readonly groups: ReadonlyMap<string, Group>;
  readonly clients: { clientOf(group: Group): GroupClient<unknown, unknown, unknown> };
  readonly runtime: Runtime;
  readonly logger: Logger;
  readonly shutdown: AbortSignal;
}

const CLOCK_CHECK_MS = 60_000;
const MAX_NAMED_USERS = 20;
const RETRY_MS = 200;
const COPY_RETRY_MS = 1000;

export class Rotation {
  readonly #parts: Parts;
  #isStoring = false;
  /** The cache of `#unstoredKeys`: the keys that it last saw, and its result for them. */
  #cachedForKeys: SigningKeys | undefined;
  #cachedUnstoredKeys: Uint8Array | null = null;
  readonly #copyToShardGroups: (keys: SigningKeys) => Promise<boolean>;
  /**
   * The node's secrets when `#copyToShardGroups` last succeeded. They are only compared by identity with the current
   * ones, so that the success no longer counts once the secrets have changed again.
   */
  #secretsWhenCopied: SigningKeys["secrets"] | undefined;

  /**
   * `copyToShardGroups` copies the keys to the groups in this node's shard maps, and returns whether all those groups
   * can do without the previous secret.
   */
  constructor(parts: Parts, copyToShardGroups: (keys: SigningKeys) => Promise<boolean>) {
    this.#copyToShardGroups = copyToShardGroups;
    this.#parts = parts;
  }

  /**
   * Reads the credentials again, from other settings if they are given. @throws ConfigError, after which nothing has
   * changed.
   */
  reload(settings?: CredentialSettings): void {
    const { access, credentials, keyring } = this.#parts;
    const before = keyring.secret === undefined ? null : this.#signingKeys();
    try {
      credentials.reload(settings);
    } catch (error) {
      access.audit.recordLocal("the secrets and certificates were not reloaded");
      throw error;
    }
    access.audit.recordLocal("the secrets and certificates were reloaded", {
      hasPreviousSecret: keyring.secrets.length > 1,
    });
    if (before !== null) this.#warnOfLockedOut(before);
    this.start();
  }

  /**
   * Starts the background task that stores the signing keys of the previous secret, and copies them to the shard
   * groups. It does nothing if the task is running, or if there is no previous secret.
   */
  start(): void {
    const { keyring, runtime, shutdown: signal } = this.#parts;
    if (this.#isStoring || keyring.secrets.length < 2) return;
    this.#isStoring = true;
    poll(runtime.clock, { intervalMs: RETRY_MS, signal }, () => this.#advance())
      .catch(reportTo(this.#parts, "the keys of the previous secret could not be stored", signal))
      .finally(() => (this.#isStoring = false));
  }

  /** Returns whether the operator may remove the previous secret, or undefined if the node has none. */
  status(): NodeStatus["previousSecret"] {
    const { keyring, users } = this.#parts;
    if (keyring.secrets.length < 2 || users === null) return undefined;
    // If this cluster holds a shard map, the groups in that map must have got the keys too.
    const mayHoldMap = !this.#knowsItsMaps || [...this.#parts.groups.values()].some(({ holdsMap }) => holdsMap);
    if (!this.#isClusterReady) return "needed";
    return mayHoldMap && !this.#areShardGroupsReady ? "needed" : "removable";
  }

  /** Whether this node's own cluster can do without the previous secret. */
  get #isClusterReady(): boolean {
    const { users } = this.#parts;
    if (users === null || this.#unstoredKeys() === null) return true;
    // A verifier is the public key of a user's secret. If no user has a secret, none depends on the old keys.
    return users.isCurrent() && users.list().every(({ verifier }) => verifier === null);
  }

  /** After a restart, a replica shows its shard map only once it has caught up. */
  get #knowsItsMaps(): boolean {
    return [...this.#parts.groups.values()].every(
      ({ kv, holdsMap, service }) => kv === null || holdsMap || service.isCurrent,
    );
  }

  /** Whether all shard groups can do without the previous secret. */
  get #areShardGroupsReady(): boolean {
    return this.#secretsWhenCopied === this.#signingKeys().secrets;
  }

  /** Warns of the users that recognize a node by a key which this node had before a reload, and has no longer. */
  #warnOfLockedOut(before: SigningKeys): void {
    const { logger, users } = this.#parts;
    const now = this.#signingKeys();
    if (users === null || now.covers(before)) return;

    // Before cluster version 3, the cluster did not record which key of the nodes a user's secret holds. Such a user
    // has no `nodesKey`, and may depend on the lost key.
    const isLockedOut = ({ verifier, nodesKey }: UserRecord): boolean =>
      verifier !== null && (nodesKey === undefined || (before.has(nodesKey) && !now.has(nodesKey)));
    const names = users
      .list()
      .filter(isLockedOut)
      .map(({ name }) => name);
    if (names.length === 0) return;
    logger.warn(
      { count: names.length, users: names.slice(0, MAX_NAMED_USERS) },
      "a secret of the nodes was removed too early, so the users that were added under it cannot connect; " +
        'set it as previousSecret until "kvraft status" says that it can be removed',
    );
  }

  /** Takes the next step towards making the previous secret removable. Returns whether no step is left. */
  async #advance(): Promise<boolean> {
    const { keyring, runtime, shutdown } = this.#parts;
    if (keyring.secrets.length < 2) return true;
    const storing = await this.#ensureKeysStored();
    if (!this.#areShardGroupsReady && this.#isClusterReady && this.#knowsItsMaps) {
      const keys = this.#signingKeys();
      const isCopied = await this.#copyToShardGroups(keys).catch(ignoreExpected);
      if (isCopied) {
        this.#secretsWhenCopied = keys.secrets;
      } else {
        await runtime.clock.sleep(COPY_RETRY_MS, shutdown);
      }
    }
    return storing === "stored" && this.#areShardGroupsReady;
  }

  /** Submits the keys that the system group lacks. They are "pending" until a later call finds them stored. */
  async #ensureKeysStored(): Promise<"stored" | "pending"> {
    const { clients, groups, shutdown: signal } = this.#parts;
    const group = groups.get(USERS_GROUP);
    const record = this.#unstoredKeys();
    if (record === null || group === undefined) return "stored";
    if (!group.service.isCurrent) return "pending";
    await clients.clientOf(group).submit(retireKeys(record), { signal }).catch(ignoreExpected);
    return "pending";
  }

  #signingKeys(): SigningKeys {
    return this.#parts.keyring.signingKeys(this.#parts.users?.retiredKeys);
  }

  /** Returns the sealed signing keys that the system group has yet to store, or null if it has all. */
  #unstoredKeys(): Uint8Array | null {
    const keys = this.#signingKeys();
    if (keys !== this.#cachedForKeys) this.#cachedUnstoredKeys = keys.missingRecord();
    this.#cachedForKeys = keys;
    return this.#cachedUnstoredKeys;
  }

  // The users' own secrets.

  /** Returns what an operator's client needs to issue secrets, or undefined if the cluster has no secret. */
  overview(users: readonly UserRecord[]): UsersOverview | undefined {
    const { keyring, runtime } = this.#parts;
    if (keyring.secret === undefined) return undefined;
    const keys = this.#signingKeys();
    // A user's secret is outdated if it holds an earlier key of the nodes. If that key is unknown, it counts as
    // outdated once the cluster has any earlier key (`hasRetired`).
    const isOutdated = ({ verifier, nodesKey }: UserRecord): boolean =>
      verifier !== null && (nodesKey === undefined ? keys.hasRetired : !keys.isCurrent(nodesKey));
    return {
      nodesKey: keys.publicKey,
      timeMs: timeOfDay(runtime),
      toReissue: users.filter(isOutdated).map(({ name }) => name),
      retiredKeys: keys.sealed,
    };
  }

  /** Calls `end` when a user's overlap is over, so that its own previous secret has expired. */
  afterOverlap(name: string, end: () => void): void {
    const { runtime, users, shutdown: signal } = this.#parts;
    const previous = users?.find(name)?.previous;
    if (previous === undefined) return;
    // The wall clock may jump, so it is read again after each sleep.
    const wait = async (): Promise<void> => {
      let leftMs = previous.untilMs - timeOfDay(runtime);
      while (leftMs > 0) {
        await runtime.clock.sleep(Math.min(leftMs, CLOCK_CHECK_MS), signal);
        leftMs = previous.untilMs - timeOfDay(runtime);
      }
    };
    const report = reportTo(this.#parts, "ending the overlap of two secrets has failed", signal);
    wait().then(end).catch(report);
  }
}
