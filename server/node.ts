// `KvNode` assembles one server. It starts its identity, peer connections, groups, listener and HTTP server, then seeks admission.

import { EventEmitter } from "node:events";

import { checkOptions, InvalidArgumentError, KvraftError, realRuntime, withDeadline } from "../runtime/index.js";
import type { CallOptions, Disk, Runtime, Sockets } from "../runtime/index.js";
import { Server } from "../labrpc/internal.js";
import { Members } from "../consensus/index.js";
import type { Clerk } from "../kvraft/internal.js";
import { CLUSTER_VERSION } from "../service/internal.js";
import { makeNodeService, makePeerService } from "./admin.js";
import { AdmissionFilter } from "./admission.js";
import { Access } from "./access.js";
import { clientFlagsOf } from "./client-flags.js";
import { clusterViewOf } from "./cluster-view.js";
import type { ResolvedNode } from "./config.js";
import { addServices } from "./deprecated-options.js";
import { CloseTimeoutError, Group, type AnyStateMachine, type GroupListener } from "./group.js";
import type { GroupClient } from "./group-client.js";
import { groupConfigOf } from "./group-config.js";
import { groupServices } from "./group-routes.js";
import { serveHttp, type HttpServer } from "./http.js";
import { Identity } from "./identity.js";
import { Joining } from "./joining.js";
import { makeMembersService } from "./members.js";
import { NodeMetrics } from "./metrics.js";
import type { CloseOptions, NodeEvents, NodeOptions } from "./node-options.js";
import type { Sample } from "./load.js";
import { OwnClients } from "./own-clients.js";
import { addressText, Peers } from "./peers.js";
import { RELEASE } from "./release.js";
import { NODE_GROUP, USERS_GROUP, type NodeAddress } from "./settings.js";
import type { NodeStatus } from "./status.js";
import { UserStore, type UserCommand, type UserRecord } from "./users.js";
import { nodeDisk } from "../storage/index.js";
import { listen, Memory, resolveLimits, silentLogger } from "../transport/index.js";
import type { Logger, TransportLimits, TransportServer } from "../transport/index.js";

const DRAIN_FRACTION = 0.3;
const CLERK_CLOSE_MS = 500;
const DISK_CLOSE_MS = 5000;
/** The timeout of admin requests that need a leader. */
const ADMIN_DEADLINE = { timeoutMs: 5000 };

/** One node of a cluster, running in this process. Close it, or the process does not exit. */
export class KvNode extends EventEmitter<NodeEvents> implements AsyncDisposable {
  readonly id: number;
  readonly #config: ResolvedNode;
  readonly #options: NodeOptions;
  /** The state machines of the groups that are not key/value stores. */
  readonly #stateMachines: Readonly<Record<string, AnyStateMachine>>;
  /** The replicated users, or null if the cluster has no authentication. */
  readonly #users: UserStore | null;
  readonly #access: Access;
  readonly #runtime: Runtime;
  readonly #sockets: Sockets | undefined;
  readonly #logger: Logger;
  readonly #limits: Partial<TransportLimits> | undefined;
  /** The memory budget that all connections share, inbound and outbound. */
  readonly #memory: Memory;
  readonly #disk: Disk;
  readonly #startedAt: number;
  readonly #groups = new Map<string, Group>();
  readonly #clusterView = clusterViewOf(this.#groups, () => this.#transport?.connections() ?? []);
  #peers: Peers | undefined;
  #ownClients: OwnClients | undefined;
  readonly #metrics: NodeMetrics | undefined;
  #identity: Identity | undefined;
  /** Aborted by close(). */
  readonly #shutdown = new AbortController();
  /** Buffers events until the node has started, and is null afterwards. */
  #earlyEvents: (() => void)[] | null = [];
  #transport: TransportServer | undefined;
  #http: HttpServer | undefined;
  #closing: Promise<void> | undefined;

  /** Use `startNode`. */
  constructor(config: ResolvedNode, options: NodeOptions) {
    super();
    this.id = config.myid;
    this.#config = config;
    this.#options = options;
    this.#runtime = options.runtime ?? realRuntime();
    this.#sockets = options.sockets;
    this.#logger = options.logger ?? silentLogger;
    this.#limits = options.limits;
    this.#memory = new Memory(resolveLimits(options.limits).maxBufferedBytes);
    this.#disk = options.disk ?? nodeDisk;
    this.#startedAt = this.#runtime.clock.now();
    const isCurrent = (): boolean => this.#groups.get(USERS_GROUP)?.service.isCurrent === true;
    const users = new UserStore((name) => this.#onUserChange(name), isCurrent);
    this.#users = config.secret === undefined && config.tls === undefined ? null : users;
    this.#stateMachines = { ...(options.stateMachines as object), ...(this.#users && { [USERS_GROUP]: users }) };
    this.#access = new Access(users, this.#runtime.clock, this.#logger);
    if (options.measure ?? config.http !== undefined) this.#metrics = new NodeMetrics(() => this.status());
  }

  /** The address that the node listens on. */
  get address(): { readonly host: string; readonly port: number } {
    return this.#started().address;
  }

  /** The address of the node's HTTP server, or null if it has none. */
  get httpAddress(): { readonly host: string; readonly port: number } | null {
    return this.#http?.address ?? null;
  }

  /** A client of the first key/value group. It tries this node first, and the others if this node is not the leader. */
  get clerk(): Clerk {
    const [first] = this.#config.groups;
    if (first === undefined) throw new InvalidArgumentError("this node has no key/value group; name one in groups");
    return this.clerkOf(first);
  }

  /** Returns the client of a key/value group, the same one each time. Closing the node fails its pending calls with STOPPED. */
  clerkOf(group: string): Clerk {
    return this.#clients.clerkOf(this.#group(group));
  }

  /**
   * Returns the client of a group in `stateMachines`, the same one each time. It is closed with the node. Commands, queries and
   * results are plain data. `submit` and `query` work on any node, and wait until there is a leader.
   */
  rsm<C, R, Q = never, A = unknown>(group: string): GroupClient<C, R, Q, A> {
    return this.#clients.clientOf(this.#group(group)) as unknown as GroupClient<C, R, Q, A>;
  }

  get #clients(): OwnClients {
    this.#ownClients ??= new OwnClients({
      peers: this.#peers as Peers,
      runtime: this.#runtime,
      maxBytes: resolveLimits(this.#limits).maxClientFrameBytes,
      onWaiting: (group, waiting) => {
        this.#logger.warn({ group, ...waiting }, "calls have no reply yet; still retrying");
        this.#emitLater(() => this.emit("waiting", { group, ...waiting }));
      },
    });
    return this.#ownClients;
  }

  /** Returns the id of a group's leader, as far as this node knows. */
  leaderOf(group: string): number | null {
    return this.#group(group).leader;
  }

  status(): NodeStatus {
    const { clusterId, enableDataPersistence, maxClusterVersion = CLUSTER_VERSION } = this.#config;
    const transport = this.#started();
    const peers = (this.#peers as Peers).status();
    const connections = transport.connections();
    const queued = [...peers, ...connections].reduce((sum, { queuedBytes }) => sum + queuedBytes, 0);
    return {
      id: this.id,
      clusterId,
      release: RELEASE,
      clusterVersion: Math.min(...Array.from(this.#groups.values(), ({ service }) => service.versions.cluster)),
      maxClusterVersion: Math.min(maxClusterVersion, CLUSTER_VERSION),
      address: addressText(transport.address),
      advertised: addressText(transport.advertised),
      http: this.#http === undefined ? null : addressText(this.#http.address),
      pid: this.#runtime.pid ?? 0,
      uptimeMs: Math.round(this.#runtime.clock.now() - this.#startedAt),
      persistent: enableDataPersistence,
      engine: this.#config.engine,
      isAdmitted: (this.#identity as Identity).isAdmitted,
      isClosing: this.#closing !== undefined,
      groups: Object.fromEntries([...this.#groups].map(([group, each]) => [group, each.status()])),
      peers,
      clients: connections.filter(({ role }) => role === "client").length,
      queuedBytes: queued,
    };
  }

  /** Returns the status of every node, sorted by id. The peers are queried over the existing connections. */
  async #cluster(): Promise<Sample[]> {
    const { host, port } = this.#config.nodes.find(({ id }) => id === this.id) as NodeAddress;
    const address = port === 0 ? addressText(this.address) : addressText({ host, port });
    const own: Sample = { id: this.id, address, status: this.status(), error: null };
    return [own, ...(await (this.#peers as Peers).statuses())].sort((a, b) => a.id - b.id);
  }

  /** Returns the metrics in Prometheus format. Latencies are measured only if `httpPort` or `measure` is set. */
  metrics(): Promise<string> {
    return (this.#metrics ?? new NodeMetrics(() => this.status())).text();
  }

  /**
   * Transfers leadership of a group to node `target`, by default to the node with the longest log.
   * @throws NotLeaderError if this node is not the leader; TransferError if the target did not take over in time.
   */
  async transferLeadership(group: string, target?: number, options?: CallOptions): Promise<void> {
    const { raft } = this.#group(group);
    const ids = this.#config.nodes.map(({ id }) => id);
    if (target !== undefined && !ids.includes(target)) {
      throw new InvalidArgumentError(`there is no node ${target}; known are ${ids.join(", ")}`);
    }
    await raft.transferLeadership(target, options);
  }

  /** Takes a snapshot of a group on this node immediately, and compacts the log. */
  async snapshot(group: string): Promise<void> {
    await this.#group(group).snapshot();
  }

  /** @internal For operators; see `KvClient.users`. */
  async users(): Promise<readonly UserRecord[]> {
    return this.rsm<UserCommand, boolean, null, readonly UserRecord[]>(this.#groupOfUsers).query(null, ADMIN_DEADLINE);
  }

  /** @internal */
  async changeUsers(command: UserCommand): Promise<boolean> {
    return this.rsm<UserCommand, boolean>(this.#groupOfUsers).submit(command, ADMIN_DEADLINE);
  }

  get #groupOfUsers(): string {
    if (this.#users !== null) return USERS_GROUP;
    throw new KvraftError("NO_USERS", "this cluster has neither a secret nor TLS, so it cannot authenticate users");
  }

  /**
   * Shuts down gracefully: transfers leadership and finishes the requests in flight within `timeoutMs` (default `closeTimeout`),
   * then waits up to `diskTimeoutMs` (default 5000) for the disk. Acknowledged writes are durable. Repeated calls return the same
   * promise.
   * @throws CloseTimeoutError (CLOSE_TIMEOUT) if the disk hangs. Everything else is closed by then.
   */
  close(options: CloseOptions = {}): Promise<void> {
    try {
      // As a handler of a process's signal, this method gets the signal's name.
      if (typeof options === "string" && /^SIG[A-Z0-9]+$/.test(options)) return this.close();
      checkOptions("close", options, ["timeoutMs", "diskTimeoutMs"]);
    } catch (error) {
      return Promise.reject(error);
    }
    const { timeoutMs = this.#config.closeTimeout, diskTimeoutMs = DISK_CLOSE_MS } = options;
    this.#closing ??= this.#close(timeoutMs, diskTimeoutMs);
    return this.#closing;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  /** @internal */
  groupOf(name: string): Group {
    return this.#group(name);
  }

  /** @internal Called once by `startNode`, or by `openStore`, whose node has no port. */
  async start({ hasPort = true } = {}): Promise<this> {
    const config = this.#config;
    try {
      if (hasPort && !config.enableDataPersistence) this.#warnOfLoss();
      const identity = await Identity.open(config, this.#runtime, this.#disk);
      this.#identity = identity;
      this.#peers = new Peers(config, this.#transportOptions);
      const names = [...config.groups, ...Object.keys(this.#stateMachines)];
      // If `replaceLostData` is set but nothing is lost, throw only after the groups open: a corrupt-log error is more useful.
      const nothingLost = config.replaceLostData ? await identity.replaceLost(names, this.#runtime) : null;
      const admission = new AdmissionFilter(identity);
      // Wait for all groups even if one fails, so that those that did open can be closed.
      const opened = await Promise.allSettled(names.map((group) => this.#open(group, admission)));
      for (const each of opened) if (each.status === "fulfilled") this.#groups.set(each.value.name, each.value);
      throwFirst(opened);
      if (nothingLost !== null) throw nothingLost;
      addServices(this.#options, this.#groups, (group) => this.rsm(group));
      const { clock } = this.#runtime;
      const joining = new Joining({ identity, myid: this.id, peers: this.#peers, clock, logger: this.#logger });
      if (hasPort) this.#transport = await this.#listen(joining);
      if (config.http !== undefined) {
        const metrics = this.#metrics ?? new NodeMetrics(() => this.status());
        const status = (): NodeStatus => this.status();
        const hosts = [config.http.host, ...config.nodes.map(({ host }) => host)];
        const cluster = (): Promise<Sample[]> => this.#cluster();
        const clientFlags = clientFlagsOf(this.#options);
        this.#http = await serveHttp({ ...config.http, names: hosts, status, cluster, clientFlags, metrics });
      }
      // Admission runs in the background, so that a caller who starts nodes one by one does not wait for the next node.
      if (config.enableDataPersistence && config.nodes.length > 1) {
        joining.join(config.replaceLostData, this.#shutdown.signal).catch((error: unknown) => {
          for (const group of this.#groups.values()) group.fail(error as Error);
        });
      }
    } catch (error) {
      await this.#stop(0);
      throw error;
    }
    const earlyEvents = this.#earlyEvents ?? [];
    this.#earlyEvents = null;
    for (const emit of earlyEvents) this.#emitLater(emit);
    const address = hasPort ? addressText(this.address) : null;
    this.#logger.info({ node: this.id, address, groups: [...this.#groups.keys()] }, "the node has started");
    return this;
  }

  #warnOfLoss(): void {
    this.#logger.warn(
      { node: this.id },
      "enableDataPersistence is off: this node keeps everything in memory. Whenever it stops, it loses its " +
        "data and its vote, so a cluster in which such nodes restart can lose acknowledged writes",
    );
  }

  get #transportOptions() {
    const [runtime, sockets, logger] = [this.#runtime, this.#sockets, this.#logger];
    return { runtime, sockets, logger, limits: this.#limits, memory: this.#memory };
  }

  #open(group: string, admission: AdmissionFilter): Promise<Group> {
    return Group.open({
      ...groupConfigOf(group, this.#config, this.#runtime),
      ends: (this.#peers as Peers).endsOf(group),
      runtime: this.#runtime,
      maxRaftState: this.#options.maxRaftStates?.[group] ?? this.#config.maxRaftState,
      maxFrameBytes: resolveLimits(this.#limits).maxFrameBytes,
      clusterView: this.#clusterView,
      witness: (this.#identity as Identity).witnessOf(group),
      disk: this.#disk,
      stateMachine: this.#stateMachines[group],
      guard: this.#users === null ? undefined : this.#access.guard,
      settings: this.#options.groupSettings?.[group],
      observer: this.#metrics?.observerOf(group),
      watcher: this.#options.watch?.(group),
      admission,
      logger: this.#logger,
      listener: this.#listener,
    });
  }

  #listen(joining: Joining): Promise<TransportServer> {
    const { address, bind, nodes, myid, clusterId, engine, secret, tls, allowUnauthenticated } = this.#config;
    const node = { peer: new Server(), client: new Server() };
    for (const server of [node.peer, node.client]) server.addService(makeNodeService(this, this.#access));
    node.peer.addService(makePeerService((...who) => joining.meet(...who)));
    node.client.addService(makeMembersService(this.#peers as Peers));
    const groups = {
      get: (name: string) => (name === NODE_GROUP ? { servers: node } : this.#groups.get(name)),
      keys: () => [NODE_GROUP, ...this.#groups.keys()],
    };
    const { host, port } = address;
    return listen({
      ...{ ...bind, advertise: port === 0 ? { host } : { host, port } },
      ...{ clusterId, nodeId: String(myid), engine, secret, tls, allowUnauthenticated },
      ...this.#transportOptions,
      ...(this.#peers as Peers).listenOptions,
      members: nodes.filter(({ id }) => id !== myid).map(({ id }) => String(id)),
      users: this.#users ?? undefined,
      server: { peer: groupServices(groups, "peer"), client: groupServices(groups, "client") },
      roundTripMs: () => (this.#peers as Peers).roundTripMs(),
    });
  }

  /** Closes a changed user's connections. It waits for a timer, because it is called while a log entry is being applied. */
  #onUserChange(name: string): void {
    const dismiss = (): void => this.#transport?.dismiss(({ role, name: own }) => role !== "node" && own === name);
    this.#runtime.clock.setTimeout(dismiss, 0);
  }

  readonly #listener: GroupListener = {
    onElection: (group, term) => {
      this.#metrics?.electionStarted(group);
      this.#logger.info({ group, term }, "starting an election");
    },
    onLeader: (group, leader, term) => {
      if (leader !== null) this.#metrics?.leaderChanged(group);
      this.#logger.info({ group, leader, term }, leader === null ? "no leader is known" : `node ${leader} leads`);
      this.#emitLater(() => this.emit("leader", { group, leader, term }));
    },
    onSnapshot: (group, index, bytes, isInstalled) => {
      this.#metrics?.snapshotStored(group, isInstalled);
      this.#logger.info(
        { group, index, bytes },
        isInstalled ? "installed a snapshot from the leader" : "took a snapshot",
      );
      this.#emitLater(() => this.emit("snapshot", { group, index, bytes, isInstalled }));
    },
    onFailure: (group, error) => {
      this.#logger.error({ group, err: error }, "a group has stopped");
      this.#emitLater(() => this.emit("error", error, group));
    },
  };

  /**
   * Defers an event, so that a listener cannot throw into the engine. Events during startup wait until listeners can be attached.
   */
  #emitLater(emit: () => void): void {
    if (this.#earlyEvents !== null) this.#earlyEvents.push(emit);
    else this.#runtime.clock.setTimeout(emit, 0);
  }

  #group(name: string): Group {
    const group = this.#groups.get(name);
    if (group !== undefined) return group;
    const known = [...this.#groups.keys()].map((each) => `"${each}"`).join(", ");
    throw new InvalidArgumentError(`there is no group "${name}"; known are ${known}`);
  }

  #started(): TransportServer {
    if (this.#transport === undefined) throw new KvraftError("NOT_STARTED", "the node has not started");
    return this.#transport;
  }

  async #close(timeoutMs: number, diskTimeoutMs: number): Promise<void> {
    this.#logger.info({ node: this.id }, "the node is closing");
    this.#shutdown.abort();
    const { clock } = this.#runtime;
    const end = clock.now() + timeoutMs;
    await this.#clients.close(Math.min(timeoutMs, CLERK_CLOSE_MS));
    const left = (): number => Math.max(0, end - clock.now());
    const transferMs = Math.min(left() * (1 - DRAIN_FRACTION), 2 * this.#config.electionTimeout);
    const hasTransferTarget = (): boolean => this.#hasTransferTarget();
    await Promise.all([...this.#groups.values()].map((group) => group.handOver(transferMs, hasTransferTarget)));
    await this.#stop(left(), diskTimeoutMs);
    this.#logger.info({ node: this.id }, "the node has closed");
  }

  /** Whether a majority is connected, so that another node could take over. It is not when the whole cluster is shutting down. */
  #hasTransferTarget(): boolean {
    const connected = (this.#peers as Peers).status().filter(({ connection }) => connection === "ready").length;
    const ids = this.#config.nodes.map(({ id }) => id);
    return connected > 0 && new Members(ids, this.id).isMajority(1 + connected);
  }

  async #stop(drainMs: number, diskTimeoutMs = DISK_CLOSE_MS): Promise<void> {
    // Drain: requests that wait for other nodes still get their replies. Those that cannot finish in time are dropped.
    const drained = this.#transport?.close({ timeoutMs: drainMs });
    for (const group of this.#groups.values()) group.kv?.releaseWatches();
    await drained;
    await this.#http?.close();
    this.#access.close();
    const closing = [...this.#groups.values()].map((group) => group.close(diskTimeoutMs));
    if (this.#identity !== undefined) closing.push(this.#closeIdentity(this.#identity, diskTimeoutMs));
    const results = await Promise.allSettled(closing);
    await this.#peers?.close();
    throwFirst(results);
  }

  #closeIdentity(identity: Identity, timeoutMs: number): Promise<void> {
    const late = (): Error => new CloseTimeoutError(identity.directory, timeoutMs);
    return withDeadline(this.#runtime.clock, "close", { timeoutMs }, identity.close(), late);
  }
}

function throwFirst(results: readonly PromiseSettledResult<unknown>[]): void {
  for (const result of results) if (result.status === "rejected") throw result.reason as Error;
}
