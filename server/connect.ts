// `connect` and `KvClient`, the client of a cluster that runs in other processes. Its `clerk` reads and writes keys,
// `rsm` calls custom state machines, and its other members serve operators. This file wires the parts in client/
// together:
//
// - `Discovery` finds the members, starting from the seeds: the addresses that the program has passed.
// - `Router` carries each call to one of the members.
// - `Reachability` waits for the first connection, and says when calls should fail instead of retrying.
// - `AdminClient` sends the operators' calls.
//
// There are two kinds of timeout. One that the program gives to a call counts all time. One that the client chooses
// itself (`ownDeadline`) stands still while this process is paused, for example while its event loop is blocked.

import { Clerks, withDefaultTimeout, type Clerk } from "../kvraft/internal.js";
import {
  CALL_OPTIONS,
  checkIsOptions,
  checkOptions,
  checkSettingNames,
  Internal,
  isPlainObject,
  boolean,
  number,
  realRuntime,
  refuseIfSimulated,
  resolveSettings,
  setting,
  withClock,
  withDeadline,
} from "../runtime/index.js";
import type { CallOptions, Clock, Runtime } from "../runtime/index.js";
import type { Client, ClientOptions as ServiceClientOptions } from "../service/internal.js";
import type { CallRouter, ChangingServers, Waiting } from "../service/internal.js";
import { type Keyring, silentLogger } from "../transport/index.js";
import { clientRoute, shardRoutes } from "./admin/backup/client-route.js";
import { onlineBackup, type BackupRoute } from "./admin/backup/online.js";
import type { BackupOptions } from "./backup/options.js";
import { accepted, AdminClient, RequestRefusedError } from "./admin/admin-client.js";
import { ClusterUsers } from "./admin/cluster-users.js";
import { ConnectDeadline, Deadline, deadlineOf, DEFAULT_TIMEOUT_MS, givenTimeout } from "./client/deadline.js";
import { defaultTimeoutOf } from "./client/default-timeout.js";
import { Discovery } from "./client/discovery.js";
import { transferLeadership } from "./admin/transfer-leadership.js";
import { CLIENT_OPTIONS, optionsForGroup, runningJobsIn, withFoundCluster } from "./client/options.js";
import type { ClientOptions, ClientSettings, SeedOptions } from "./client/options.js";
import { Reachability } from "./client/reachability.js";
import { Router } from "./client/router.js";
import { RsmClients } from "./client/rsm-clients.js";
import { verify, type Verification, type VerifyOptions, type VerifyRoute } from "./admin/verification.js";
import { addressText } from "./config/address-text.js";
import { resolveCluster } from "./config/config.js";
import { clientKeyring } from "./config/credential-files.js";
import { ConfigError, withConfigErrors } from "./config/error.js";
import { resolveSeeds, type SeedAddress, type Seeds } from "./config/seed-addresses.js";
import { DEFAULT_GROUP, type NodeAddress, type WithUnits } from "./config/settings.js";
import { ClusterMembers } from "./admin/cluster-members.js";
import { checkReadiness, stopVerdict, type StopVerdict } from "./health/readiness.js";
import type { NodeStatus, Sample } from "./protocol/status.js";
import { UnavailableError } from "./protocol/unavailable.js";
import { ClusterShards } from "./admin/shards/cluster-shards.js";
import { StoreRoutes } from "./client/store-routes.js";

export type { ClientOptions, ClientSettings, SeedOptions };
export { RequestRefusedError, UnavailableError };

/** Stands in for the seeds while the other cluster settings are validated, because `resolveCluster` requires ids. */
const ANY_NODE: NodeAddress = { id: 1, host: "localhost", port: 1 };
const CONNECTION_SETTINGS = {
  connectTimeoutMs: setting(number(0, Infinity), DEFAULT_TIMEOUT_MS, "<ms>"),
  useReserve: setting(boolean, false),
};

/** A client of a cluster. Close it, or the process does not exit. */
export class KvClient implements AsyncDisposable {
  readonly clerk: Clerk;
  /** User management, for operators. */
  readonly users: ClusterUsers;
  /** Lists the members of the cluster, and lets operators change them. */
  readonly members: ClusterMembers;
  /** Makes the store sharded, and manages its groups and shards. */
  readonly shards: ClusterShards<KvClient>;
  /** Owns all key/value clients (Clerks) on these connections: the default `clerk`, and those from `makeClerk`. */
  readonly #clerks: Clerks;
  readonly #rsmClients: RsmClients;
  readonly #discovery: Discovery;
  readonly #router: Router;
  readonly #reachability: Reachability;
  readonly #admin: AdminClient;
  /** Leads to the shard map and the shard groups, if the store is sharded. Those may be in other clusters. */
  readonly #storeRoutes: StoreRoutes;
  readonly #group: string;
  readonly #timeoutMs: number;
  readonly #runtime: Runtime;

  /** Use `connect`. */
  constructor(options: SeedOptions);
  /**
   * @internal Creates a client with the credentials of another, or of a node. If `identity` is given, the client
   * trusts only nodes that report this cluster identity, the random id that tells one cluster from all others.
   */
  constructor(options: SeedOptions, keyring: Keyring | undefined, identity?: string);
  constructor(options: SeedOptions, keyring?: Keyring, identity?: string) {
    withConfigErrors(() => checkSettingNames("connect", options, CLIENT_OPTIONS));

    // Take out the options of the client itself. The remaining `settings` describe the cluster and its credentials.
    const { group = DEFAULT_GROUP, logger = silentLogger, runtime = realRuntime(), ...others } = options;
    refuseIfSimulated(runtime);
    const { sockets, limits, connectTimeoutMs, timeoutMs: callTimeoutMs, onWaiting, useReserve, ...settings } = others;
    const seeds = resolveSeeds(settings.nodes);
    const { clusterId, secret, tls } = resolveCluster({ ...settings, nodes: [ANY_NODE] });
    keyring ??= clientKeyring({ secret, tls }, settings, runtime.clock, logger);

    this.#group = group;
    this.#timeoutMs = defaultTimeoutOf({ timeoutMs: callTimeoutMs });
    this.#runtime = runtime;
    const validated = resolveSettings(CONNECTION_SETTINGS, { connectTimeoutMs, useReserve });
    const reportWaiting = (waiting: Waiting): void => {
      logger.warn({ ...waiting }, "calls have no reply yet; still retrying");
      onWaiting?.(waiting);
    };

    // Connect to the seeds.
    const linkOptions = { runtime, sockets, clusterId, keyring, logger, limits, useReserve };
    this.#discovery = new Discovery(seeds, linkOptions, identity);
    this.#reachability = new Reachability(this.#discovery, {
      client: this,
      clock: runtime.clock,
      connectTimeoutMs: connectTimeoutMs === undefined ? undefined : validated.connectTimeoutMs,
      onWaiting: reportWaiting,
    });
    this.#router = new Router(this.#discovery, runtime.clock);
    const admin = new AdminClient(this.#discovery, this.#router, this.#reachability, runtime.clock);
    this.#admin = admin;

    // Create the clients of the state machines: the clerks, and those that `rsm` returns.
    const { fatalError } = this.#reachability;
    const servers = (): ChangingServers => this.#router.servers(group, fatalError);
    this.#storeRoutes = new StoreRoutes({ link: linkOptions, servers, onWaiting: reportWaiting });
    const onShardGroupRestored = (isKeyOfGroup: (key: string) => boolean): void => {
      logger.warn({}, "a group was restored from a backup; this client's locks and leases in its shards are lost");
      this.#clerks.loseLeases(isKeyOfGroup);
    };
    const makeShardRouter = (): CallRouter => this.#storeRoutes.shardRouter(onShardGroupRestored);
    const clerkRuntime = options.runtime ?? withSharedJobs(runtime, seeds, group);
    this.#clerks = new Clerks(servers(), { runtime: clerkRuntime, onWaiting: reportWaiting }, makeShardRouter);
    this.clerk = this.makeClerk();

    this.#rsmClients = new RsmClients({
      runtime,
      timeoutMs: this.#timeoutMs,
      onWaiting: reportWaiting,
      serversOf: (name, signal) => this.#router.servers(name, fatalError, signal),
    });
    this.#discovery.onRestored(() => {
      logger.warn({}, "the cluster was restored from a backup; all locks and leases of this client are lost");
      this.#clerks.onRestored();
      this.#rsmClients.onRestored();
      this.#storeRoutes.onRestored();
    });

    // Create the operator's interfaces: `shards`, `members` and `users`.
    this.shards = new ClusterShards({
      routes: this.#storeRoutes,
      group,
      clock: runtime.clock,
      runtime,
      status: async (timeoutMs) => (await admin.callAny("Status", [], admin.ownDeadline(timeoutMs))).status,
      addresses: () => this.#discovery.members.map(addressText),
      admit: async (request, timeoutMs) =>
        (await admin.callAny("AdmitGroup", request, admin.ownDeadline(timeoutMs))).admission!,
      connectTo: (other, clock) => {
        const otherOptions = optionsForGroup({ ...linkOptions, runtime: withClock(runtime, clock) }, other);
        return new KvClient(otherOptions, keyring, other.clusterIdentity);
      },
    });
    this.members = new ClusterMembers({
      clock: runtime.clock,
      call: (id, method, args, timeoutMs) => admin.call(id, method, args, admin.ownDeadline(timeoutMs)),
      statuses: (timeoutMs) => admin.sampleMembersAndPeers(timeoutMs),
    });
    this.users = this.#makeUsers(runtime.clock, keyring);
  }

  /** Creates a `ClusterUsers` whose timeouts run on `clock`. */
  #makeUsers(clock: Clock, keyring: Keyring): ClusterUsers {
    const admin = this.#admin;
    return new ClusterUsers({
      runtime: withClock(this.#runtime, clock),
      get secret() {
        return keyring.secret;
      },
      ask: (method, args, timeoutMs) => admin.callAny(method, args, new Deadline(clock, timeoutMs)),
      // A call without a timeout begins here. It waits for a connection, and continues on the clock that ignores
      // pauses.
      reach: () => {
        const deadline = admin.ownDeadline();
        return this.#reachability.ready(deadline).then(() => this.#makeUsers(deadline.clock, keyring));
      },
      statuses: async () => (await admin.sampleMembers(admin.ownDeadline())).flatMap(({ status }) => status ?? []),
      clientOf: (group) => this.shards.connectTo({ name: group, servers: this.#discovery.addresses, group }, clock),
    });
  }

  /**
   * Waits until there is a connection to at least one node, and the client has learned the members. Calling this before
   * other methods is optional.
   * @throws RefusedError if most nodes refuse this client; UnavailableError with the reason for each node.
   */
  async ready(options: { timeoutMs?: number } = {}): Promise<void> {
    checkOptions("ready", options, ["timeoutMs"]);
    const timeoutMs = givenTimeout(options.timeoutMs);
    const { clock } = this.#runtime;
    const { seeds } = this.#discovery;
    const deadline = timeoutMs === undefined ? new ConnectDeadline(clock, seeds) : deadlineOf(clock, timeoutMs);
    await this.#reachability.ready(deadline);
  }

  /** Creates another Clerk on the same connections. Its calls are not ordered with those of other Clerks. */
  makeClerk(): Clerk {
    return withDefaultTimeout(this.#clerks.make(), this.#timeoutMs);
  }

  /**
   * Returns the client of a group in the nodes' `stateMachines`, which must have `isOpen` in `groupSettings`. Like the
   * `clerk`, it follows the members, has this client's credentials and default timeout, and is closed with this client.
   * Calls with the same group and `gate` return the same object, unless that was closed.
   *
   * The type arguments are those of the command, its result, the query and its answer.
   * @throws InvalidArgumentError for a name that no such group can have; ClosedError after `close()`.
   * @example
   * const ledger = client.rsm("ledger");
   * await ledger.submit({ type: "deposit", account: "Ada", cents: 100 });
   */
  rsm<C, R, Q = unknown, A = unknown>(
    group: string,
    options: Pick<ServiceClientOptions, "gate"> = {},
  ): Client<C, R, Q, A> {
    return this.#rsmClients.get(group, options) as Client<C, R, Q, A>;
  }

  /**
   * Returns the status of each node, sorted by id. A node that does not reply in time has an `error` instead. If all of
   * `nodes` have ids and the members have never changed, only those nodes are reported.
   * @throws RefusedError or UnavailableError if the client has no address with an id, and reaches no node.
   */
  async status(options: { timeoutMs?: number } = {}): Promise<Sample[]> {
    checkOptions("status", options, ["timeoutMs"]);
    const deadline = deadlineOf(this.#runtime.clock, options.timeoutMs);
    await this.#reachability.waitForMembers(deadline);
    return this.#admin.sample(this.#discovery.reported, deadline.step());
  }

  /** @internal Returns the status of every member, also of those that the program has not named. */
  statusOfAll(timeoutMs: number): Promise<Sample[]> {
    return this.#admin.sampleMembers(this.#admin.ownDeadline(timeoutMs));
  }

  /**
   * Says whether every group keeps a caught-up majority without this node. Ask before each step of a rolling restart.
   * @throws ConfigError if there is no such node; AbortError
   */
  async canStop(node: number, options: CallOptions = {}): Promise<StopVerdict> {
    checkOptions("canStop", options, CALL_OPTIONS);
    const { signal, timeoutMs } = options;
    const deadline = deadlineOf(this.#runtime.clock, timeoutMs);
    const readiness = checkReadiness(() => this.#admin.sampleMembers(deadline), deadline.clock);
    return stopVerdict(await withDeadline(deadline.clock, "canStop", signal ? { signal } : {}, readiness), node);
  }

  /**
   * Transfers leadership of the group to node `target`, by default to a healthy node, and a preferred one if possible.
   * Resolves to the id of the new leader.
   * @throws RequestRefusedError with the leader's code; UnavailableError; TimeoutError
   */
  async transferLeadership(target?: number, options: { timeoutMs?: number } = {}): Promise<number> {
    const access = {
      group: this.#group,
      clock: this.#runtime.clock,
      discovery: this.#discovery,
      reachability: this.#reachability,
      admin: this.#admin,
    };
    return transferLeadership(access, target, options);
  }

  /** Makes a node take a snapshot of the group immediately. @throws RequestRefusedError, UnavailableError */
  async snapshot(node: number, options: { timeoutMs?: number } = {}): Promise<NodeStatus> {
    checkOptions("snapshot", options, ["timeoutMs"]);
    const deadline = deadlineOf(this.#runtime.clock, options.timeoutMs);
    await this.#reachability.waitForMembers(deadline);
    const ids = this.#discovery.members.map(({ id }) => id);
    if (!ids.includes(node)) throw new ConfigError("node", `there is no node ${node}; known are ${ids.join(", ")}`);
    return accepted(await this.#admin.call(node, "Snapshot", [this.#group], deadline.step())).status;
  }

  /**
   * Has every node of this cluster hash its state and read its files back, and resolves to what they have found. Only
   * operators may. A replica that a majority contradicts rebuilds itself, and a node replaces its damaged files.
   * @throws RequestRefusedError, UnavailableError, TimeoutError, AbortError
   * @example
   * const { isIntact, replicas } = await client.verify();
   */
  verify(options?: VerifyOptions): Promise<Verification> {
    const route: VerifyRoute = {
      // `verify` runs its own timeout. `deadlineOf` only picks the clock, which ignores pauses if no timeout is given.
      clock: deadlineOf(this.#runtime.clock, options?.timeoutMs).clock,
      statuses: () => this.#admin.sampleMembersAndPeers(DEFAULT_TIMEOUT_MS),
      begin: async () =>
        (await this.#admin.callAny("Verify", [], this.#admin.ownDeadline(2 * DEFAULT_TIMEOUT_MS))).comparisons!,
    };
    return verify(route, options);
  }

  /**
   * Streams a backup of all groups while the cluster runs. Only operators may. If the stream throws, discard its bytes.
   * If the cluster holds a shard map, the backup covers the whole store, and no shard moves until the stream ends.
   * @throws BackupError from the stream, with a code such as NOT_PERMITTED, UNAVAILABLE or BACKUP_INTERRUPTED.
   * @example
   * await pipeline(client.backup(), createWriteStream("kv.backup", { mode: 0o600 }));
   */
  backup(options?: BackupOptions): AsyncIterable<Uint8Array> {
    const shards = shardRoutes(this.shards, this.#group, this.#discovery, (other) => other.#backupRoute());
    return onlineBackup({ ...this.#backupRoute(), shards }, options);
  }

  #backupRoute(): BackupRoute {
    return clientRoute(this.#runtime, this.#discovery, this.#router, this.#reachability.fatalError);
  }

  /** The ids of the nodes that `status` reports, as far as the client has learned them. See `ready`. */
  get nodes(): readonly number[] {
    return this.#discovery.reported.map(({ id }) => id);
  }

  /** Describes the connection error of each disconnected node. Returns "" if there is none. */
  describeOutage(): string {
    const reasons = this.#discovery.links.flatMap(({ address, end, objection, isRemoved }) => {
      if (isRemoved) return [];
      const trouble = end.about().trouble ?? objection;
      const name = address.id === undefined ? addressText(address) : `node ${address.id} (${addressText(address)})`;
      return trouble === null ? [] : [`${name}: ${trouble}`];
    });
    return reasons.join("; ");
  }

  /** Ends this client's sessions and closes its connections. Calls still pending after a second fail with STOPPED. */
  async close(): Promise<void> {
    await Promise.all([this.#clerks[Symbol.asyncDispose](), this.#rsmClients.close()]);
    await this.#storeRoutes.close();
    this.#reachability.close();
    await this.#discovery.close();
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }
}

/**
 * Returns a runtime for the clerks that has a count of the running periodic jobs (`Clerk.every`). All clients of the
 * same addresses and group share that count, so that the clerks can warn if this process starts a job twice.
 */
function withSharedJobs(runtime: Runtime, seeds: readonly SeedAddress[], group: string): Runtime {
  return { ...runtime, [Internal.runningJobs]: runningJobsIn(seeds.map(addressText), group) };
}

/**
 * Creates a client of a cluster that runs in other processes. One address is enough: the client learns the members from
 * it, and that node forwards its calls while it cannot reach the leader. Without addresses, it uses the cluster that
 * the command line would find: `KVRAFT_*` variables, the file in `KVRAFT_CONFIG`, or a `kvraft cluster` in the working
 * directory.
 *
 * It connects in the background and returns at once. If it cannot connect, its calls fail: with RefusedError (REFUSED)
 * if most nodes refuse it, for example for a wrong secret or clusterId, and with UnavailableError (UNAVAILABLE) if no
 * node was reached within `connectTimeoutMs`.
 * @throws ConfigError naming the field.
 * @example
 * await using client = connect("127.0.0.1:7001");
 */
export function connect(nodes?: Seeds, options?: WithUnits<ClientSettings>): KvClient;
export function connect(options: WithUnits<SeedOptions>): KvClient;
export function connect(options: WithUnits<ClientSettings>): KvClient;
export function connect(options: ClientOptions): KvClient;
export function connect(first?: Seeds | WithUnits<ClientSettings>, second?: WithUnits<ClientSettings>): KvClient {
  // The casts drop `WithUnits`: a value such as "5s" becomes a number later, when the settings are resolved.
  const target = first as Seeds | SeedOptions | undefined;
  const options = second as ClientSettings | undefined;
  withConfigErrors(() => checkIsOptions("connect", options ?? {}, CLIENT_OPTIONS));

  // The form connect(): `withFoundCluster` finds the cluster as the command line does.
  if (target === undefined) return new KvClient(withFoundCluster(options ?? {}));

  // The form connect(options). A JavaScript caller may pass anything here, even null.
  if (!isSeeds(target)) {
    const part = ["host", "port"].find((name) => Object.hasOwn(target ?? {}, name));
    if (part !== undefined) throw new ConfigError(part, `connect has no option ${part}; write connect("host:port")`);
    if (options !== undefined) {
      throw new ConfigError("options", "connect takes one object of options, or addresses and then options");
    }

    // Only a plain object without a `nodes` property asks to find the cluster. `nodes: undefined` is an error, because
    // a variable that was meant to name the cluster is probably unset.
    const findsCluster = (isPlainObject(target) || target?.constructor === Object) && !Object.hasOwn(target, "nodes");
    return new KvClient(findsCluster ? withFoundCluster(target) : target);
  }

  // The form connect(addresses, options).
  if (options && "nodes" in options && options.nodes !== undefined) {
    throw new ConfigError("nodes", "the addresses are given twice; remove nodes from the options");
  }
  return new KvClient({ ...options, nodes: target });
}

function isSeeds(value: unknown): value is Seeds {
  return typeof value === "string" || Array.isArray(value);
}
