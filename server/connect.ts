// `connect` and `KvClient`, the client of a cluster that runs in other processes. Its `clerk` reads and writes keys,
// `rsm` calls custom state machines, and its other members serve operators. This file wires the parts together:
// client/discovery.ts finds the members, and client/router.ts carries each call to one of them.
//
// The seeds are the addresses that the program has passed. An "end" is the RPC endpoint of one node. A `Deadline`
// (client/deadline.ts) is a running timeout, and `deadline.step(ms)` starts a new one on the same clock. There are two
// clocks: a timeout that the program gives to a call counts all time, but a default one stands still while this process
// is paused, for example while its event loop is blocked.

import { Clerks, withDefaultTimeout, type Clerk } from "../kvraft/internal.js";
import {
  CALL_OPTIONS,
  checkIsOptions,
  checkOptions,
  checkSettingNames,
  Internal,
  KvraftError,
  boolean,
  number,
  pausesOf,
  realRuntime,
  refuseIfSimulated,
  resolveSettings,
  setting,
  withClock,
  withDeadline,
} from "../runtime/index.js";
import type { CallOptions, Clock, Runtime } from "../runtime/index.js";
import type { Client, ClientOptions as ServiceClientOptions } from "../service/internal.js";
import { StoppedError, WAITING_MS, type ChangingServers, type Waiting } from "../service/internal.js";
import { type Keyring, silentLogger } from "../transport/index.js";
import { clientRoute, shardRoutes } from "./backup/client-route.js";
import { onlineBackup, type BackupRoute } from "./backup/online.js";
import type { BackupOptions } from "./backup/options.js";
import { callAdmin, CONNECT_MS, wasReached } from "./client/admin-call.js";
import { ClusterUsers } from "./client/cluster-users.js";
import {
  ConnectDeadline,
  Deadline,
  deadlineOf,
  DEFAULT_TIMEOUT_MS,
  givenTimeout,
  untilConnected,
} from "./client/deadline.js";
import { defaultTimeoutOf } from "./client/default-timeout.js";
import { Discovery } from "./client/discovery.js";
import { CLIENT_OPTIONS, optionsForGroup, runningJobsIn, withFoundCluster } from "./client/options.js";
import type { ClientOptions, ClientSettings, SeedOptions } from "./client/options.js";
import { Router } from "./client/router.js";
import { RsmClients } from "./client/rsm-clients.js";
import { leaderAmong } from "./client/leader-round.js";
import { transfer, type TransferRoute } from "./client/transfer.js";
import { verify, type Verification, type VerifyOptions, type VerifyRoute } from "./client/verification.js";
import { addressText, nodeOf } from "./config/address-text.js";
import { resolveCluster } from "./config/config.js";
import { clientKeyring } from "./config/credential-files.js";
import { ConfigError, configured } from "./config/error.js";
import { resolveSeeds, type Seeds } from "./config/seed-addresses.js";
import { DEFAULT_GROUP, type NodeAddress, type WithUnits } from "./config/settings.js";
import { ClusterMembers } from "./membership/cluster-members.js";
import { checkReadiness, stopVerdict, type StopVerdict } from "./monitoring/readiness.js";
import type { AdminReply } from "./protocol/admin.js";
import type { NodeStatus, Sample } from "./protocol/status.js";
import { UnavailableError } from "./protocol/unavailable.js";
import { ClusterShards } from "./shards/cluster-shards.js";
import { StoreRoutes } from "./shards/store-routes.js";

export type { ClientOptions, ClientSettings, SeedOptions };

/** A node refused a request. `code` is the error code from that node. */
export class RequestRefusedError extends KvraftError {
  static override kvraftName = "RequestRefusedError";
}

export { UnavailableError };

/** Stands in for the seeds while the other cluster settings are validated, because `resolveCluster` requires ids. */
const ANY_NODE: NodeAddress = { id: 1, host: "localhost", port: 1 };
const CONNECTION_SETTINGS = {
  connectTimeoutMs: setting(number(0, Infinity), DEFAULT_TIMEOUT_MS, "<ms>"),
  useReserve: setting(boolean, false),
};
const RETRY_MS = 50;
const WAIT_ADVICE = "a program that may start before its cluster can pass connectTimeoutMs: Infinity to connect";

/** The arguments of the admin RPC `Transfer`. A null `target` lets the leader choose. Only a retry has an `ageMs`. */
type TransferArgs = [group: string, target: number | null, ageMs: number | null, leftMs: number];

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
  readonly #routes: StoreRoutes;
  readonly #group: string;
  readonly #timeoutMs: number;
  readonly #runtime: Runtime;
  readonly #onWaiting: (waiting: Waiting) => void;
  /** Once it has passed, the cluster counts as unreachable, unless a node has been reached. */
  readonly #connectDeadline: Deadline;
  /**
   * The template for timeouts that the client chooses itself: `step(ms)` starts one, on the clock that ignores pauses.
   * Whether the template itself has expired does not matter.
   */
  readonly #defaultDeadline: Deadline;
  #wasReached = false;
  #isClosed = false;

  /** Use `connect`. */
  constructor(options: SeedOptions);
  /**
   * @internal Creates a client with the credentials of another, or of a node. If `identity` is given, the client
   * trusts only nodes that report this cluster identity, the random id that tells one cluster from all others.
   */
  constructor(options: SeedOptions, keyring: Keyring | undefined, identity?: string);
  constructor(options: SeedOptions, keyring?: Keyring, identity?: string) {
    configured(() => checkSettingNames("connect", options, CLIENT_OPTIONS));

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
    this.#onWaiting = (waiting) => {
      logger.warn({ ...waiting }, "calls have no reply yet; still retrying");
      onWaiting?.(waiting);
    };

    // Connect to the seeds. `link` holds the options that all connections share.
    const link = { runtime, sockets, clusterId, keyring, logger, limits, useReserve };
    const linkOn = (clock?: Clock): typeof link => ({ ...link, runtime: withClock(runtime, clock) });
    this.#discovery = new Discovery(seeds, link, identity);
    // `ConnectDeadline` applies the default itself, because only the default starts again after a slow DNS lookup.
    const givenMs = connectTimeoutMs === undefined ? undefined : validated.connectTimeoutMs;
    this.#connectDeadline = new ConnectDeadline(runtime.clock, this.#discovery.seeds, givenMs);
    this.#defaultDeadline = deadlineOf(runtime.clock, undefined);
    this.#router = new Router(this.#discovery, runtime.clock);

    // Create the clerks. `#router` picks a node within this cluster. If the store is sharded, `routes` leads to the
    // group that serves a key, which may be in another cluster.
    const servers = (): ChangingServers => this.#router.servers(group, this.#fatalError);
    const routes = (this.#routes = new StoreRoutes({ link, servers, onWaiting: this.#onWaiting }));
    // The clerks warn if this process starts a periodic job (`Clerk.every`) twice. They count the running jobs in a map
    // on their runtime, which all clients of the same addresses and group share.
    const clerkRuntime = options.runtime ?? {
      ...runtime,
      [Internal.runningJobs]: runningJobsIn(seeds.map(addressText), group),
    };
    this.#clerks = new Clerks(servers(), { runtime: clerkRuntime, onWaiting: this.#onWaiting }, () =>
      // The shard router calls back when a shard group has been restored, with a test for the keys of that group.
      routes.router((isKeyOfRestoredGroup) => {
        logger.warn({}, "a group was restored from a backup; this client's locks and leases in its shards are lost");
        this.#clerks.loseLeases(isKeyOfRestoredGroup);
      }),
    );
    this.clerk = this.makeClerk();

    this.#rsmClients = new RsmClients({
      runtime,
      timeoutMs: this.#timeoutMs,
      onWaiting: this.#onWaiting,
      serversOf: (name, signal) => this.#router.servers(name, this.#fatalError, signal),
    });
    this.#discovery.onRestored(() => {
      logger.warn({}, "the cluster was restored from a backup; all locks and leases of this client are lost");
      this.#clerks.onRestored();
      this.#rsmClients.onRestored();
      routes.onRestored();
    });

    // Create the operator's interfaces: `shards`, `members` and `users`.
    this.shards = new ClusterShards({
      routes,
      group,
      clock: runtime.clock,
      runtime,
      status: async (timeoutMs) => (await this.#callAny("Status", [], this.#defaultDeadline.step(timeoutMs))).status,
      addresses: () => this.#discovery.members.map(addressText),
      admit: async (request, timeoutMs) =>
        (await this.#callAny("AdmitGroup", request, this.#defaultDeadline.step(timeoutMs))).admission!,
      connectTo: (other, clock) => new KvClient(optionsForGroup(linkOn(clock), other), keyring, other.clusterIdentity),
    });
    this.members = new ClusterMembers({
      clock: runtime.clock,
      call: (id, method, args, timeoutMs) => this.#call(id, method, args, this.#defaultDeadline.step(timeoutMs)),
      statuses: (timeoutMs) => this.#statusOfCurrent(timeoutMs),
    });

    // `users` measures the timeouts that the program gives. For a call without one, it first calls `Internal.reach`,
    // which waits for a connection, and then makes the call on a copy whose clock ignores pauses.
    const usersWithClock = (clock: Clock): ClusterUsers =>
      new ClusterUsers({
        runtime: withClock(runtime, clock),
        get secret() {
          return keyring.secret;
        },
        ask: (method, args, timeoutMs) => this.#callAny(method, args, new Deadline(clock, timeoutMs)),
        [Internal.reach]: () =>
          this.#ready(this.#defaultDeadline.step()).then(() => usersWithClock(this.#defaultDeadline.clock)),
        statuses: async () => (await this.#statusOfAll(this.#defaultDeadline)).flatMap(({ status }) => status ?? []),
        clientOf: (name) => this.shards.connectTo({ name, servers: this.#discovery.addresses, group: name }, clock),
      });
    this.users = usersWithClock(runtime.clock);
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
    await this.#ready(timeoutMs === undefined ? new ConnectDeadline(clock, seeds) : deadlineOf(clock, timeoutMs));
  }

  async #ready(deadline: Deadline): Promise<void> {
    const report = (): void =>
      this.#onWaiting({ waitedMs: WAITING_MS, reason: this.whyNot(), lastReplies: [], heard: [] });
    const cancelReport = pausesOf(this.#runtime.clock).afterRunning(WAITING_MS, report);

    // Wait for the first connection. Stop early if most nodes refuse this client.
    const refused = new AbortController();
    const attempts = this.#discovery.trustedEnds.map((end) =>
      untilConnected(end, [deadline], refused.signal).catch((error: unknown) => {
        if (this.#discovery.refusal() !== null) refused.abort();
        throw error;
      }),
    );
    try {
      await Promise.any(attempts);
    } catch {
      throw this.#discovery.refusal() ?? this.#unreachableError();
    } finally {
      cancelReport();
    }

    await this.#waitForDiscovery(deadline);
    // `home` decides which of the addresses lead to the right cluster (client/home.ts).
    const conflict = this.#discovery.home.refusal();
    if (conflict !== null) throw conflict;
  }

  #waitForDiscovery(deadline: Deadline): Promise<void> {
    return this.#discovery.until(() => this.#discovery.isSettled, Math.min(deadline.timeoutMs, CONNECT_MS));
  }

  #unreachableError(advice = ""): UnavailableError {
    const silent = this.#discovery.seeds.filter(({ wasTried }) => !wasTried);
    const reasons = [
      this.whyNot(),
      ...silent.map(({ address }) => `${addressText(address)} has not answered yet`),
      advice,
    ];
    return new UnavailableError(`no node can be reached. ${reasons.filter((reason) => reason !== "").join("; ")}`);
  }

  /** Returns the error with which calls should fail instead of retrying, or null. See `connectTimeoutMs`. */
  readonly #fatalError = (): Error | null => {
    if (this.#isClosed) return new StoppedError("the client was closed before this call completed");
    this.#wasReached ||= this.#discovery.trustedEnds.some(wasReached);
    return (
      this.#discovery.home.refusal() ??
      this.#discovery.refusal() ??
      (!this.#wasReached && this.#connectDeadline.leftMs() <= 0 ? this.#unreachableError(WAIT_ADVICE) : null)
    );
  };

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
    await this.#waitForMembers(deadline);
    return this.#statusOf(this.#discovery.reported, deadline.step());
  }

  /** @internal Returns the status of every member, also of those that the program has not named. */
  statusOfAll(timeoutMs: number): Promise<Sample[]> {
    return this.#statusOfAll(this.#defaultDeadline.step(timeoutMs));
  }

  /**
   * Waits for the member list, and then for the statuses. Each wait gets the whole timeout of `deadline`, unless
   * `replyMs` sets that of the second.
   */
  async #statusOfAll(deadline: Deadline, replyMs?: number): Promise<Sample[]> {
    await this.#waitForMembers(deadline.step());
    return this.#statusOf(this.#discovery.members, deadline.step(replyMs));
  }

  /** Like `statusOfAll`, but also asks the members that the statuses name and this client has not learned of yet. */
  async #statusOfCurrent(timeoutMs: number): Promise<Sample[]> {
    const error = this.#fatalError();
    if (error !== null) throw error;
    const samples = await this.#statusOfAll(this.#defaultDeadline, timeoutMs);

    const peers = samples.flatMap(({ status }) => status?.peers ?? []);
    const unknown = new Map(peers.map(({ id, address }) => [id, nodeOf({ id, address })]));
    for (const { id } of samples) unknown.delete(id);
    if (unknown.size > 0) this.#discovery.refresh();
    const all = [...samples, ...(await this.#statusOf([...unknown.values()], this.#defaultDeadline.step(timeoutMs)))];

    // Wait briefly until the client has its own connection to each node that has replied. It can then do without the
    // nodes that it knew before, which a change of members may remove.
    const repliedIds = all.flatMap(({ status }) => status?.id ?? []);
    await this.#discovery.reach(repliedIds, Math.min(timeoutMs, CONNECT_MS) / 2);
    return all;
  }

  #statusOf(nodes: readonly NodeAddress[], deadline: Deadline): Promise<Sample[]> {
    return Promise.all(
      nodes.map(async ({ id, host, port }): Promise<Sample> => {
        const address = `${host}:${port}`;
        try {
          const reply = await this.#call(id, "Status", [], deadline);
          return { id, address, status: statusOf(reply), error: null };
        } catch (error) {
          return { id, address, status: null, error: (error as Error).message };
        }
      }),
    );
  }

  /**
   * Says whether every group keeps a caught-up majority without this node. Ask before each step of a rolling restart.
   * @throws ConfigError if there is no such node; AbortError
   */
  async canStop(node: number, options: CallOptions = {}): Promise<StopVerdict> {
    checkOptions("canStop", options, CALL_OPTIONS);
    const { signal, timeoutMs } = options;
    const deadline = deadlineOf(this.#runtime.clock, timeoutMs);
    const readiness = checkReadiness(() => this.#statusOfAll(deadline), deadline.clock);
    return stopVerdict(await withDeadline(deadline.clock, "canStop", signal ? { signal } : {}, readiness), node);
  }

  /**
   * Transfers leadership of the group to node `target`, by default to a healthy node, and a preferred one if possible.
   * Resolves to the id of the new leader.
   * @throws RequestRefusedError with the leader's code; UnavailableError; TimeoutError
   */
  async transferLeadership(target?: number, options: { timeoutMs?: number } = {}): Promise<number> {
    const { clock } = this.#runtime;
    checkOptions("transferLeadership", options, ["timeoutMs"]);
    const deadline = deadlineOf(clock, options.timeoutMs);
    const { id: oldLeader, preferredLeaders = [] } = await this.#findLeader(deadline, null);
    // If the target leads already, there is usually nothing to do. But with `preferredLeaders` the leader must still
    // get the request, which stops it from handing over to a preferred node.
    if (target === oldLeader && preferredLeaders.length === 0) return oldLeader;

    // Sends one Transfer RPC. A retry goes to the present leader, and says how long ago the first attempt ended, so
    // that the leader can refuse it if a newer transfer has begun since.
    const request: TransferRoute["request"] = async (retry) => {
      const leftMs = deadline.leftMs();
      const args: TransferArgs = [this.#group, target ?? null, retry?.ageMs ?? null, leftMs];
      const reply = await this.#call(retry?.leader ?? oldLeader, "Transfer", args, deadline.step(leftMs));
      // Any user may ask for the leader that the group already has.
      if (!reply.ok && reply.code === "NOT_PERMITTED" && target === oldLeader) return;
      accepted(reply);
    };
    const isTarget = ({ id }: NodeAddress): boolean => (target === undefined ? id !== oldLeader : id === target);
    const targets: TransferRoute["targets"] = (step) => this.#statusOf(this.#discovery.members.filter(isTarget), step);
    await transfer({ clock, group: this.#group, request, targets }, deadline);
    if (target === oldLeader) return oldLeader;

    // The old leader has stepped down. See who wins the election.
    const steppedDownAt = clock.now();
    const { id: elected } = await this.#findLeader(deadline, null);
    if (target === undefined ? elected !== oldLeader : elected === target) return elected;

    // A target that stalls while it syncs its vote misses writes, and loses its election. Ask the winner once more.
    await request({ leader: elected, ageMs: clock.now() - steppedDownAt });
    return (await this.#findLeader(deadline, elected)).id;
  }

  /** Makes a node take a snapshot of the group immediately. @throws RequestRefusedError, UnavailableError */
  async snapshot(node: number, options: { timeoutMs?: number } = {}): Promise<NodeStatus> {
    checkOptions("snapshot", options, ["timeoutMs"]);
    const deadline = deadlineOf(this.#runtime.clock, options.timeoutMs);
    await this.#waitForMembers(deadline);
    const ids = this.#discovery.members.map(({ id }) => id);
    if (!ids.includes(node)) throw new ConfigError("node", `there is no node ${node}; known are ${ids.join(", ")}`);
    return statusOf(await this.#call(node, "Snapshot", [this.#group], deadline.step()));
  }

  /**
   * Has every node of this cluster hash its state and read its files back, and resolves to what they have found. Only
   * operators may. A replica that a majority contradicts rebuilds itself, and a node replaces its damaged files.
   * @throws VersionError below cluster version 3; RequestRefusedError, UnavailableError, TimeoutError, AbortError
   * @example
   * const { isIntact, replicas } = await client.verify();
   */
  verify(options?: VerifyOptions): Promise<Verification> {
    const route: VerifyRoute = {
      // `verify` runs its own timeout. `deadlineOf` only picks the clock, which ignores pauses if no timeout is given.
      clock: deadlineOf(this.#runtime.clock, options?.timeoutMs).clock,
      statuses: () => this.#statusOfCurrent(DEFAULT_TIMEOUT_MS),
      begin: async () =>
        (await this.#callAny("Verify", [], this.#defaultDeadline.step(2 * DEFAULT_TIMEOUT_MS))).comparisons!,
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
    return clientRoute(this.#runtime, this.#discovery, this.#router, this.#fatalError);
  }

  /** The ids of the nodes that `status` reports, as far as the client has learned them. See `ready`. */
  get nodes(): readonly number[] {
    return this.#discovery.reported.map(({ id }) => id);
  }

  /** Describes the connection error of each disconnected node. Returns "" if there is none. */
  whyNot(): string {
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
    await this.#routes.close();
    this.#isClosed = true;
    await this.#discovery.close();
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  /** Polls until a node other than `excludedId` reports that it is the leader, and returns its status. */
  async #findLeader(deadline: Deadline, excludedId: number | null): Promise<NodeStatus> {
    const leader = await deadline.poll(RETRY_MS, async (leftMs) => {
      const timeoutMs = Math.min(leftMs, DEFAULT_TIMEOUT_MS / 5);
      await this.#waitForMembers(deadline.step(timeoutMs));
      const answers = this.#discovery.members.map(async (node) => {
        const [{ id, status }] = (await this.#statusOf([node], deadline.step(timeoutMs))) as [Sample];
        if (status !== null && status.groups[this.#group] === undefined) this.#throwUnknownGroup(id, status);
        return status;
      });
      const found = await leaderAmong(answers, this.#group);
      return found?.id === excludedId ? undefined : found;
    });
    if (leader !== undefined) return leader;
    throw new UnavailableError(`no ${excludedId === null ? "" : "new "}leader was found in time. ${this.whyNot()}`);
  }

  #throwUnknownGroup(id: number, status: NodeStatus): never {
    const known = Object.keys(status.groups).join(", ");
    throw new ConfigError("group", `node ${id} has no group "${this.#group}"; it has ${known}`);
  }

  /** Waits for the member list. If the seeds have ids, they stand in for it while no node answers. */
  #waitForMembers(deadline: Deadline): Promise<void> {
    return this.nodes.length === 0 ? this.#ready(deadline) : this.#waitForDiscovery(deadline);
  }

  /** Sends an admin RPC that any node can serve to the first connected node. */
  async #callAny(method: string, args: unknown, deadline: Deadline): Promise<AdminReply & { ok: true }> {
    await this.#ready(deadline);
    const reply = await deadline.poll(RETRY_MS, async (leftMs) => {
      const nodeId = this.#discovery.links.find(({ isUsable, isRemoved }) => isUsable && !isRemoved)?.nodeId;
      return nodeId === undefined ? undefined : this.#call(nodeId, method, args, deadline.step(leftMs));
    });
    if (reply !== undefined) return accepted(reply);
    throw new UnavailableError(`no node has answered within ${deadline.timeoutMs} ms. ${this.whyNot()}`);
  }

  #call(id: number, method: string, args: unknown, deadline: Deadline): Promise<AdminReply> {
    return callAdmin(this.#router, this.#discovery, id, method, args, deadline);
  }
}

/** Returns a successful reply. @throws RequestRefusedError for any other */
function accepted(reply: AdminReply): AdminReply & { ok: true } {
  if (reply.ok) return reply;
  throw new RequestRefusedError(reply.code, reply.message);
}

const statusOf = (reply: AdminReply): NodeStatus => accepted(reply).status;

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
  configured(() => checkIsOptions("connect", options ?? {}, CLIENT_OPTIONS));

  // The form connect(): `withFoundCluster` finds the cluster as the command line does.
  if (target === undefined) return new KvClient(withFoundCluster(options ?? {}));

  // The form connect(options). A JavaScript caller may pass anything here, even null.
  if (!isSeeds(target)) {
    const part = ["host", "port"].find((name) => Object.hasOwn(target ?? {}, name));
    if (part !== undefined) throw new ConfigError(part, `connect has no option ${part}; write connect("host:port")`);

    // Only a plain object without a `nodes` property asks to find the cluster. `nodes: undefined` is an error, because
    // a variable that was meant to name the cluster is probably unset.
    const findsCluster = target?.constructor === Object && !Object.hasOwn(target, "nodes");
    if (options === undefined) return new KvClient(findsCluster ? withFoundCluster(target) : target);
    throw new ConfigError("options", "connect takes one object of options, or addresses and then options");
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
