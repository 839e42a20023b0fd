import { checkOptions, InvalidArgumentError, type Runtime } from "../runtime/index.js";
import type { AdminReply } from "./admin.js";
import { USERS_GROUP } from "./settings.js";
import type { NodeStatus } from "./status.js";
import { isUserCommand, removeUser, setUser, type UserRecord } from "./users.js";
import { randomUserSecret, type Secret } from "../transport/index.js";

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
}

interface Limit {
  readonly timeoutMs?: number;
}

interface Cluster {
  readonly runtime: Runtime;
  readonly secret: Secret | undefined;
  readonly ask: (method: string, args: unknown, timeoutMs: number) => Promise<AdminReply & { ok: true }>;
  /** Returns the statuses of the nodes that reply. */
  readonly statuses: () => Promise<readonly NodeStatus[]>;
}

const DEFAULT_TIMEOUT_MS = 5000;
const USER_SETTINGS = ["role", "read", "write", "newSecret"];
const POLL_INTERVAL_MS = 10;
/** A change waits at most this long for all nodes to apply it. A slower node applies it after the call has returned. */
const PROPAGATION_TIMEOUT_MS = 1000;

/**
 * Manages the users of a cluster. All calls throw RequestRefusedError with the node's code: NOT_PERMITTED if this client is not
 * an operator, NO_SUCH_USER, or NO_USERS if the cluster has neither a secret nor TLS.
 */
export class ClusterUsers {
  readonly #cluster: Cluster;

  constructor(cluster: Cluster) {
    this.#cluster = cluster;
  }

  /** Lists the users, sorted by name. */
  async list(options: Limit = {}): Promise<readonly UserRecord[]> {
    const timeoutMs = timeoutOf("users.list", options);
    return (await this.#cluster.ask("Users", [], timeoutMs)).users ?? [];
  }

  /**
   * Adds a user, or updates the given fields of an existing one. Resolves to the user's new secret, which cannot be retrieved
   * later. Resolves to null if the user keeps its secret, or if the cluster authenticates users by certificate.
   */
  async set(name: string, settings: UserSettings = {}, options: Limit = {}): Promise<string | null> {
    checkOptions("users.set", settings, USER_SETTINGS);
    const timeoutMs = timeoutOf("users.set", options);
    const { runtime, secret: own } = this.#cluster;
    const known = (await this.list({ timeoutMs })).find((user) => user.name === name);
    const { role = known?.role ?? "client", read = known?.read ?? [], write = known?.write ?? [] } = settings;
    const needsSecret = own !== undefined && name !== "default" && (settings.newSecret === true || !known?.verifier);
    const generated = needsSecret ? randomUserSecret(runtime, name, own) : null;
    const command = setUser({ name, role, read, write, verifier: generated?.verifier ?? known?.verifier ?? null });
    if (!isUserCommand(command)) {
      throw new InvalidArgumentError(
        'a user needs a name of 1 to 64 letters, digits, ".", "_", "@" and "-", not only digits; the role "operator" or ' +
          '"client"; and at most 100 prefixes of keys to read and to write',
      );
    }
    await this.#change(command, timeoutMs);
    return generated?.secret ?? null;
  }

  /** Removes a user and closes its connections. */
  async remove(name: string, options: Limit = {}): Promise<void> {
    await this.#change(removeUser(name), timeoutOf("users.remove", options));
  }

  /** Submits a change, and waits until all reachable nodes have applied it. */
  async #change(command: unknown, timeoutMs: number): Promise<void> {
    const { ask, statuses, runtime } = this.#cluster;
    await ask("ChangeUsers", command, timeoutMs);
    const { clock } = runtime;
    const until = clock.now() + Math.min(timeoutMs, PROPAGATION_TIMEOUT_MS);
    for (let index = 0; clock.now() < until; await clock.sleep(POLL_INTERVAL_MS)) {
      const groups = (await statuses()).flatMap(({ groups: each }) => each[USERS_GROUP] ?? []);
      index ||= Math.max(0, ...groups.map(({ commitIndex }) => commitIndex));
      if (groups.every(({ appliedIndex }) => appliedIndex >= index)) return;
    }
  }
}

/** Checks the options of an admin call, and returns its timeout. @throws InvalidArgumentError */
export function timeoutOf(call: string, options: Limit): number {
  checkOptions(call, options, ["timeoutMs"]);
  return options.timeoutMs ?? DEFAULT_TIMEOUT_MS;
}
