import { InvalidArgumentError, type Runtime } from "../runtime/index.js";
import type { AdminReply } from "./admin.js";
import { USERS_GROUP } from "./settings.js";
import type { NodeStatus } from "./status.js";
import { isUserCommand, removeUser, setUser, type UserRecord } from "./users.js";
import { randomUserSecret, type Secret } from "../transport/index.js";

export interface UserSettings {
  /** An operator may also hand over leadership, take snapshots and change users. A new user is a "client" by default. */
  readonly role?: UserRecord["role"];
  /** Prefixes of the keys that it may read; "" stands for all. A new user has none by default. */
  readonly read?: readonly string[];
  /** Prefixes of the keys that it may write. */
  readonly write?: readonly string[];
  /** Draw a new secret for a user who has one. The old one is worth nothing then. */
  readonly newSecret?: boolean;
}

interface Limit {
  readonly timeoutMs?: number;
}

interface Cluster {
  readonly runtime: Runtime;
  readonly secret: Secret | undefined;
  readonly ask: (method: string, args: unknown, timeoutMs: number) => Promise<AdminReply & { ok: true }>;
  /** Of the nodes that answer. */
  readonly statuses: () => Promise<readonly NodeStatus[]>;
}

const DEFAULT_TIMEOUT_MS = 5000;
const LOOK_MS = 10;
/** A node that takes longer hears of a change later than its caller. */
const EVERYWHERE_MS = 1000;

/**
 * The users of a cluster. All calls throw RequestRefusedError with the node's code: NOT_PERMITTED where this client is no
 * operator, NO_SUCH_USER, NO_USERS in a cluster without secret and TLS.
 */
export class ClusterUsers {
  readonly #cluster: Cluster;

  constructor(cluster: Cluster) {
    this.#cluster = cluster;
  }

  /** In the order of their names. */
  async list({ timeoutMs = DEFAULT_TIMEOUT_MS }: Limit = {}): Promise<readonly UserRecord[]> {
    return (await this.#cluster.ask("Users", [], timeoutMs)).users ?? [];
  }

  /**
   * Adds a user, or changes what is given of one. Resolves to its secret, which nobody can read again; null where it keeps the one it has, or the
   * cluster knows its users by their certificates.
   */
  async set(
    name: string,
    settings: UserSettings = {},
    { timeoutMs = DEFAULT_TIMEOUT_MS }: Limit = {},
  ): Promise<string | null> {
    const { runtime, secret: own } = this.#cluster;
    const known = (await this.list({ timeoutMs })).find((user) => user.name === name);
    const { role = known?.role ?? "client", read = known?.read ?? [], write = known?.write ?? [] } = settings;
    const isDrawn = own !== undefined && name !== "default" && (settings.newSecret === true || !known?.verifier);
    const drawn = isDrawn ? randomUserSecret(runtime, name, own) : null;
    const command = setUser({ name, role, read, write, verifier: drawn?.verifier ?? known?.verifier ?? null });
    if (!isUserCommand(command)) {
      throw new InvalidArgumentError(
        'a user needs a name of 1 to 64 letters, digits, ".", "_", "@" and "-", not only digits; the role "operator" or ' +
          '"client"; and at most 100 prefixes of keys to read and to write',
      );
    }
    await this.#change(command, timeoutMs);
    return drawn?.secret ?? null;
  }

  /** Closes its connections too. */
  async remove(name: string, { timeoutMs = DEFAULT_TIMEOUT_MS }: Limit = {}): Promise<void> {
    await this.#change(removeUser(name), timeoutMs);
  }

  /** Ends when all nodes that can be reached act by it. */
  async #change(command: unknown, timeoutMs: number): Promise<void> {
    const { ask, statuses, runtime } = this.#cluster;
    await ask("ChangeUsers", command, timeoutMs);
    const { clock } = runtime;
    const until = clock.now() + Math.min(timeoutMs, EVERYWHERE_MS);
    for (let index = 0; clock.now() < until; await clock.sleep(LOOK_MS)) {
      const groups = (await statuses()).flatMap(({ groups: each }) => each[USERS_GROUP] ?? []);
      index ||= Math.max(0, ...groups.map(({ commitIndex }) => commitIndex));
      if (groups.every(({ appliedIndex }) => appliedIndex >= index)) return;
    }
  }
}
