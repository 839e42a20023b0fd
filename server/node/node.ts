// `KvNode`, which `startNode` returns, is the public API of one node of a cluster that runs in this process. It mostly
// delegates to the node's parts, which assembly.ts starts and stops.

import { EventEmitter } from "node:events";

import type { Clerk } from "../../kvraft/internal.js";
import {
  closeOptionsOf,
  CALL_OPTIONS,
  checkOptions,
  InvalidArgumentError,
  KvraftError,
  type CallOptions,
} from "../../runtime/index.js";
import { Assembly } from "./assembly.js";
import type { Loading } from "../protocol/loading.js";
import type { CloseOptions, NodeEvents, NodeOptions } from "./options.js";
import { nodeStatus } from "./status.js";
import { transferFrom, transferWithRetry, type NodeTransfer } from "./ports/transfer-leadership.js";
import type { NodeBackups } from "./backup/node-backups.js";
import type { BackupOptions } from "../backup/options.js";
import type { ResolvedNode } from "../config/config.js";
import { CREDENTIAL_SETTINGS, type CredentialSettings } from "../config/credential-files.js";
import { USERS_GROUP } from "../config/settings.js";
import type { GroupClient } from "./group/client.js";
import type { Group } from "./group/group.js";
import { beginComparisons } from "./group/integrity.js";
import { ClusterMembers } from "../admin/cluster-members.js";
import { WRITE_DEADLINE, type MemberReply, type UserRecord } from "../protocol/admin.js";
import type { MemberRequest } from "../protocol/member-request.js";
import type { NodeStatus } from "../protocol/status.js";
import { admitOnNode } from "./shards/node-shards.js";
import type { Admission, AdmitRequest } from "../protocol/shards.js";
import { LIST_QUERY, asLogged, TABLE_QUERY, type UserTable, type UserCommand } from "../system-group/users.js";

/** The timeout of admin requests that need a leader. */
const ADMIN_DEADLINE = { timeoutMs: 5000 };

/** One node of a cluster, running in this process. Close it, or the process does not exit. */
export class KvNode extends EventEmitter<NodeEvents> implements AsyncDisposable {
  readonly id: number;
  /** Lists and changes the members of the cluster. */
  readonly members: ClusterMembers;
  readonly #parts: Assembly;

  /** @internal Use `startNode`. */
  constructor(config: ResolvedNode, options: NodeOptions) {
    super();
    this.id = config.myid;
    this.#parts = new Assembly(this, config, options);
    const memberOperations = this.#parts.membership.access();
    this.members = new ClusterMembers(memberOperations);
  }

  /** The address that the node listens on. */
  get address(): { readonly host: string; readonly port: number } {
    return this.#parts.transport.address;
  }

  /** The address of the node's HTTP server, or null if it has none. */
  get httpAddress(): { readonly host: string; readonly port: number } | null {
    return this.#parts.http?.address ?? null;
  }

  /** The address at which the node serves etcd's API, or null if `etcdPort` is not set. */
  get etcdAddress(): { readonly host: string; readonly port: number } | null {
    return this.#parts.etcd?.address ?? null;
  }

  /** A client of the first key/value group. It tries this node first, and the others if this node is not the leader. */
  get clerk(): Clerk {
    const [first] = this.#parts.config.groups;
    if (first === undefined) throw new InvalidArgumentError("this node has no key/value group; name one in groups");
    return this.clerkOf(first);
  }

  /**
   * Returns the client of a key/value group, the same one each time. Closing the node fails its pending calls with
   * STOPPED.
   */
  clerkOf(group: string): Clerk {
    return this.#parts.clients.clerkOf(this.#parts.group(group));
  }

  /**
   * Returns the client of a group in `stateMachines`, the same one each time. It is closed with the node. Commands,
   * queries and results are plain data. `submit` and `query` work on any node, and wait until there is a leader.
   */
  rsm<C, R, Q = unknown, A = unknown>(group: string): GroupClient<C, R, Q, A> {
    return this.#parts.clients.clientOf(this.#parts.group(group)) as unknown as GroupClient<C, R, Q, A>;
  }

  /** Returns the id of a group's leader, as far as this node knows. */
  leaderOf(group: string): number | null {
    return this.#parts.group(group).leader;
  }

  status(): NodeStatus {
    return nodeStatus(this.#parts);
  }

  /**
   * Reads the node's secrets and certificates from their files again, or takes them from `settings`. If a secret or an
   * authority is no longer accepted, the connections that may rest on it are closed, and their callers connect again.
   * Renewed certificate files also take effect without this call.
   * @throws ConfigError or InvalidArgumentError, after which the node keeps its credentials.
   * @example
   * node.reload({ secret: newSecret, previousSecret: oldSecret });
   */
  reload(settings?: CredentialSettings): void {
    checkOptions("reload", settings, CREDENTIAL_SETTINGS);
    this.#parts.rotation.reload(settings);
  }

  /**
   * Returns the metrics in Prometheus format. Latencies are measured only if `httpPort`, `etcdPort` or `measure` is
   * set.
   */
  metrics(): Promise<string> {
    return (this.#parts.metrics ?? this.#parts.makeMetrics()).text();
  }

  /**
   * Transfers leadership of a group to node `target`, by default to a healthy node, and a preferred one if possible. It
   * waits up to 10 s for a target that is stalled, or until shortly before `timeoutMs` if that is less.
   * @throws NotLeaderError if this node is not the leader; TransferError if the target did not take over in time.
   */
  async transferLeadership(group: string, target?: number, options: CallOptions = {}): Promise<void> {
    checkOptions("transferLeadership", options, CALL_OPTIONS);
    await transferWithRetry(this.#parts, { group, target, options, leftMs: options.timeoutMs ?? Infinity });
  }

  /**
   * @internal Makes one attempt at a leadership transfer for a `KvClient`. Unlike `transferLeadership`, it does not
   * retry if the target loses its election, because the client does that.
   */
  async transferOnce(request: NodeTransfer): Promise<void> {
    await transferFrom(this.#parts, request);
  }

  /** Takes a snapshot of a group on this node immediately, and compacts the log. */
  async snapshot(group: string): Promise<void> {
    await this.#parts.group(group).snapshot();
  }

  /** Streams a backup of all groups from their leaders, as `KvClient.backup` does. */
  backup(options?: BackupOptions): AsyncIterable<Uint8Array> {
    return this.backups.backup(options);
  }

  /** @internal */
  get backups(): NodeBackups {
    return this.#parts.backups;
  }

  /** @internal For operators; see `KvClient.verify`. */
  beginComparisons(): Promise<Record<string, number>> {
    return beginComparisons(this.#parts.groups, this.#parts.runtime.clock);
  }

  /** @internal */
  changeMembers(request: MemberRequest): Promise<MemberReply> {
    return this.#parts.membership.change(request);
  }

  /** @internal */
  admitGroup(request: AdmitRequest): Promise<Admission> {
    return admitOnNode(this.#parts, request, () => this.userTable());
  }

  /** @internal For operators; see `KvClient.users`. */
  async users(): Promise<readonly UserRecord[]> {
    const client = this.rsm<UserCommand, boolean, null, readonly UserRecord[]>(this.#groupOfUsers);
    return client.query(LIST_QUERY, ADMIN_DEADLINE);
  }

  /** @internal Returns the users, and the names of removed users that the cluster remembers. */
  async userTable(): Promise<UserTable> {
    const client = this.rsm<UserCommand, boolean, typeof TABLE_QUERY, UserTable>(this.#groupOfUsers);
    return client.query(TABLE_QUERY, ADMIN_DEADLINE);
  }

  /** @internal Logs a change of the users, and resolves to whether it was made. */
  async changeUsers(command: UserCommand): Promise<boolean> {
    return this.rsm<UserCommand, boolean>(this.#groupOfUsers).submit(asLogged(command), WRITE_DEADLINE);
  }

  get #groupOfUsers(): string {
    if (this.#parts.users !== null) return USERS_GROUP;
    throw new KvraftError("NO_USERS", "this cluster has neither a secret nor TLS, so it cannot authenticate users");
  }

  /**
   * Shuts down gracefully: transfers leadership and finishes the requests in flight within `timeoutMs` (default
   * `closeTimeout`), then waits up to `diskTimeoutMs` for the disk. That defaults to 5000, or on a slow disk to eight
   * times the duration of its last sync. Acknowledged writes are durable. Repeated calls return the same promise.
   * @throws CloseTimeoutError (CLOSE_TIMEOUT) if the disk hangs. Everything else is closed by then.
   */
  close(options?: CloseOptions): Promise<void> {
    const limits = closeOptionsOf(options, ["timeoutMs", "diskTimeoutMs"]);
    const { timeoutMs = this.#parts.config.closeTimeout, diskTimeoutMs } = limits;
    return this.#parts.close(timeoutMs, diskTimeoutMs);
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  /** @internal */
  groupOf(name: string): Group {
    return this.#parts.group(name);
  }

  /** @internal How far an embedded store has loaded its data, or null if it is not loading. */
  get loading(): Loading | null {
    return this.#parts.space.loading;
  }

  /** @internal Whether the node has yet to write the snapshot that follows the replay of a long log. */
  get owesSnapshot(): boolean {
    return this.#parts.space.owesSnapshot;
  }

  /** @internal Repairs damaged files, and compacts the data for a quick next start. Only `openStore` calls it. */
  async prepareToClose(limits: CallOptions): Promise<void> {
    const { goneFiles, runtime, space } = this.#parts;
    const endMs = runtime.clock.now() + (limits.timeoutMs ?? Infinity);
    await goneFiles.repairAtClose(limits);
    await space.prepareToClose({ ...limits, timeoutMs: Math.max(0, endMs - runtime.clock.now()) });
  }

  /** @internal */
  get config(): ResolvedNode {
    return this.#parts.config;
  }

  /** @internal */
  get files(): Assembly["files"] {
    return this.#parts.files;
  }

  /** @internal Called once by `startNode`, or by `openStore`, whose node has no port. */
  async start({ hasPort = true } = {}): Promise<this> {
    await this.#parts.start(hasPort);
    return this;
  }
}
