// A `Group` wires up one replicated log on a node: storage, consensus engine, state machine and RPC services.
//
// A node runs one `Group` for each of its groups, and they share its port and its connections. The state machine is the
// key/value store or a custom one. The group also has the parts that check its state (integrity.ts) and that move its
// leadership (step-down.ts, leader-preference.ts).

import type { ReplicatedLog } from "../../../consensus/index.js";
import type { WriteOp } from "../../../kvraft/internal.js";
import { Server, type ClientEnd } from "../../../labrpc/internal.js";
import { Persister, type RaftConfig } from "../../../raft/internal.js";
import { Internal, KvraftError, withDeadline } from "../../../runtime/index.js";
import { OkReplyAt, startService, Status } from "../../../service/internal.js";
import type { Replicated, ReplicatedService, ServiceReplica, SharedStep } from "../../../service/internal.js";
import { MAP_SHARD, NodeShardServer } from "../../../shards/internal.js";
import { joinPath, withWrite, type DurableStorage, type Storage } from "../../../storage/index.js";
import type { AuditLog } from "../audit/audit-log.js";
import { auditLeases } from "../audit/lease-revocations.js";
import { auditShards } from "../audit/shard-calls.js";
import { USERS_GROUP } from "../../config/settings.js";
import { groupCapacityOf } from "../../config/state-limits.js";
import { AnswerCounter } from "./answer-counter.js";
import { GroupWatch, type GroupWatcher } from "./observer.js";
import { forwarding } from "../peers/forward.js";
import { localEnd } from "../../client/ends.js";
import { GROUP_SERVICE } from "../../protocol/group-routes.js";
import type { GroupStatus } from "../../protocol/status.js";
import { addsNoKeys } from "./deletes.js";
import { watchDisk } from "./disk-watch.js";
import { retentionOf, savedHistoryBytes } from "./history.js";
import { Integrity } from "./integrity.js";
import { LeaderPreference } from "./leader-preference.js";
import type { AnyStateMachine, GroupOptions } from "./options.js";
import { diskStatus, replicaStatus, shardingStatus, storeStatus } from "./status.js";
import { Resignation } from "./step-down.js";
import { Suspension } from "./suspension.js";

export type { AnyStateMachine, GroupListener, GroupSettings } from "./options.js";

/**
 * The disk did not finish its pending work while the node was closing. Acknowledged writes are safe. The directory
 * stays locked until the disk responds or the process exits. Code `CLOSE_TIMEOUT`.
 */
export class CloseTimeoutError extends KvraftError {
  static override kvraftName = "CloseTimeoutError";

  constructor(directory: string, timeoutMs: number) {
    super(
      "CLOSE_TIMEOUT",
      `disk I/O in ${directory} has not finished within ${timeoutMs} ms; check the disk, and stop this process`,
    );
  }
}

/**
 * The engine's settings for TCP, which loses no messages. A large window of bytes in flight fills a fast or distant
 * link.
 */
const NETWORK: Partial<RaftConfig> = { lossyNetwork: false, maxInflightBytes: 4 << 20 };

/** The maximum overhead of a message that carries a single entry. */
const MESSAGE_BYTES = 1024;

type AnyService = ReplicatedService<unknown, unknown, unknown, unknown>;

/** One replicated log on this node, with its storage, consensus engine, state machine and RPC services. */
export class Group {
  readonly name: string;
  /** The consensus engine. Despite the name, it is Multi-Paxos if the node's `engine` is "paxos". */
  readonly raft: ReplicatedLog;
  /** The key/value server, or null if the group has a custom state machine. */
  readonly kv: NodeShardServer | null;
  /** The service that runs the program's own (custom) state machine, or null in a key/value group. */
  readonly own: AnyService | null;
  /** The custom state machine, or undefined in a key/value group. */
  readonly stateMachine: AnyStateMachine | undefined;
  /** Whether the group's log was empty when the node started. */
  readonly wasEmpty: boolean;
  /** The RPC services for peers and for clients. */
  readonly servers = { peer: new Server(), client: new Server() };
  /** An in-process RPC endpoint for this node's replica of the group. */
  readonly localEnd: ClientEnd;
  /** Gives up leadership over a bad disk, and before a shutdown. */
  readonly resignation: Resignation;
  /** @internal Takes the replica out of its group for a while, for example while its data files are gone. */
  readonly suspension: Suspension = new Suspension(
    () => this.raft,
    () => this.#options.peers.whyNotBegun?.(),
  );
  /** @internal Moves leadership to the nodes in the setting `preferredLeaders`. */
  readonly preference: LeaderPreference;
  readonly integrity: Integrity;
  /**
   * @internal Checks once whether the disk hangs. The node calls it periodically. It stays a no-op in a group without a
   * disk; otherwise the constructor replaces it.
   */
  readonly checkDisk: () => void = () => {};
  /** @internal Called after each write to the log. */
  onWrite: (() => void) | undefined;
  failure: Error | null = null;
  readonly #options: GroupOptions;
  readonly #durable: DurableStorage | null;
  readonly #memory: Persister | null;
  #leader: number | null = null;
  #term = 0;
  /** The last term in which this node started an election. */
  #electionTerm = 0;
  readonly #shardListeners = new Set<() => void>();
  readonly #answered = { read: new AnswerCounter(), write: new AnswerCounter() };

  /** Starts the group. @throws StateMachineError */
  constructor(options: GroupOptions) {
    const durable = options.storage?.durable ?? null;
    const { name, runtime, space, state } = options;
    const { ids, myid, members, admission, isFenced } = options.peers;
    const { engine, config, logLimits, maxFrameBytes } = options.consensus;
    this.name = name;
    this.#options = options;
    this.#durable = durable;

    // These two parts get the engine lazily, because it does not exist yet.
    this.preference = this.#newPreference();
    this.resignation = this.#newResignation();

    // Prepare the options that both kinds of group pass to their replicated service.
    this.#memory = durable === null ? new Persister() : null;
    this.localEnd = localEnd(this.servers.peer);
    const wrappers = wrappersOf(options);
    const { keptLogBytes, maxLogEntries } = logLimits;
    const makeLog = engine.make;
    const storage = this.#withEvents(durable ?? (this.#memory as Persister));
    const serviceOptions = {
      // Only the length of `servers` is used. The members can change, so the engine looks each endpoint up with
      // `members.endOf`.
      servers: ids.map(() => this.localEnd),
      ...members,
      me: ids.indexOf(myid),
      ids,
      persister: wrappers?.storage(storage, durable) ?? storage,
      ...options.service,
      // Each snapshot writes the whole state, so the log may grow as large as the state before the next one.
      growsWithState: true,
      // On a nearly full disk, the node compacts the log in its own way instead of taking a plain snapshot.
      [Internal.compactInstead]: () => space.compactInstead(name),
      maxLogEntries,
      runtime,
      engine: wrappers?.engine?.(makeLog) ?? makeLog,
      config: { ...NETWORK, keptLogBytes, maxEntryBytes: maxFrameBytes - MESSAGE_BYTES, ...config },
      onFailure: (error: Error) => this.#onFailure(error),
      onFollowerDataLoss: (server: number, index: number) => this.#onFollowerDataLoss(server, index),
      onBadSnapshot: (server: number, index: number) => this.integrity.onBadSnapshot(server, index),
      // The option `watch` wraps the state machine. It has nothing to do with watches on keys.
      ...(wrappers && { watch: <E, R>(replicated: Replicated<E, R>) => wrappers.state(replicated) }),
    };

    // Start the replicated service, which also starts the engine, and offer it to callers.
    if (state.kind === "kv") {
      const maxSavedHistory = (): number => (this.kv ? savedHistoryBytes(this.kv, space) : Infinity);
      const { maxWatches, ttlIgnoresDowntime } = state.settings;
      const history = { maxSavedHistory, retention: retentionOf(state.settings, options) };
      this.kv = new NodeShardServer({
        ...serviceOptions,
        ...history,
        guard: state.guard,
        maxWatches,
        ttlIgnoresDowntime,
      });
      this.#setStoreHooks(this.kv);
      this.own = null;
      this.#serveStore(this.kv, state.audit);
    } else {
      const { stateMachine } = state;
      const { isOpen: isOpenToClients, addsNoData = () => false, ...settings } = state.settings;
      this.kv = null;
      this.own = startService({ ...serviceOptions, ...settings, name: GROUP_SERVICE, stateMachine }) as AnyService;
      this.#serveCustom(this.own, { isOpenToClients, addsNoData });
    }
    this.stateMachine = state.kind === "custom" ? state.stateMachine : undefined;

    // A node runs only the built-in engines, whose members can change.
    // eslint-disable-next-line typescript/no-unnecessary-type-assertion -- it makes the optional methods required
    this.raft = this.service.raft as ReplicatedLog;
    this.wasEmpty = this.raft.status().lastIndex === 0;
    // A peer's message passes two filters before the engine: `admission` checks its sender
    // (../joining/admission-filter.ts), and `suspension` keeps it out while this replica is suspended. `isFenced`
    // tightens the first check for a group that was added to the cluster later.
    this.servers.peer.addService(admission.service(this.suspension.forEngine(this.raft.service), isFenced));
    this.raft.onStateChange(() => this.#onStateChange());
    wrappers?.begun?.(this.kv);

    // A leader with a full disk cannot store entries, but another node may be able to.
    if (options.storage !== null) options.storage.onFull = () => this.resignation.giveWay();
    if (durable !== null) {
      this.checkDisk = watchDisk(
        () => durable.stats(),
        () => this.resignation.onHang(durable.stats().oldestWaitMs),
      );
    }

    // Set up the checks of the replica's files and state.
    this.integrity = this.#newIntegrity();
    this.servers.peer.addService(this.integrity.service);
    const hasConflict = (): boolean => this.integrity.status().comparison?.verdict === "conflict";
    if (this.kv !== null) this.servers.peer.addService(this.kv.servePeers({ endOf: this.#endOf, hasConflict }));
  }

  #newPreference(): LeaderPreference {
    const { name, runtime, logger, peers } = this.#options;
    return new LeaderPreference(() => this.raft, {
      group: name,
      clock: runtime.clock,
      logger,
      onPause: peers.announcePause,
    });
  }

  #newResignation(): Resignation {
    const { name, runtime, logger, peers, consensus } = this.#options;
    return new Resignation(() => this.raft, {
      group: name,
      myid: peers.myid,
      clock: runtime.clock,
      logger,
      onResign: () => this.preference.pause(),
      transferTimeoutMs: consensus.config.electionTimeoutMaxMs,
    });
  }

  #newIntegrity(): Integrity {
    const { name, runtime, logger, peers, integrity, service, state, storage } = this.#options;
    return new Integrity({
      ...integrity,
      group: name,
      myid: peers.myid,
      replica: this.service,
      storage,
      // A `maxRaftState` of -1 turns snapshots off.
      takesSnapshots: service.maxRaftState !== -1,
      // The system group (`USERS_GROUP`) runs as a custom state machine too, but its code is not the program's.
      isCustom: state.kind === "custom" && name !== USERS_GROUP,
      endOf: this.#endOf,
      clock: runtime.clock,
      logger,
    });
  }

  /** Returns the RPC endpoint of a member's replica, including this node's own. */
  readonly #endOf = (id: number): ClientEnd | undefined => {
    const { myid, ends } = this.#options.peers;
    return id === myid ? this.localEnd : ends.get(id);
  };

  /** This node's replica of the group's service, which is the key/value store or a custom state machine. */
  get service(): ServiceReplica {
    return this.#server.replica;
  }

  get #server(): NodeShardServer | AnyService {
    return this.kv ?? (this.own as AnyService);
  }

  get isLeader(): boolean {
    return this.raft.getState().isLeader;
  }

  /** Whether this node's replica holds a shard map. */
  get holdsMap(): boolean {
    const store = this.kv?.group;
    // The store has a slot for each shard, and the map has a slot like a shard.
    return store?.slots.has(MAP_SHARD) === true;
  }

  /**
   * Calls `listener` after the shards or the map of this replica have changed, while the log entry is still being
   * applied.
   */
  onShards(listener: () => void): void {
    this.#shardListeners.add(listener);
  }

  /** The id of the leader, as far as this node knows. */
  get leader(): number | null {
    return this.raft.leaderHint();
  }

  /** Resolves once a leader is known, the group has stopped, or the signal is aborted. */
  async untilLeader(signal: AbortSignal): Promise<void> {
    const { raft } = this;
    await new Promise<void>((resolve) => {
      const check = (): void => {
        if (this.leader === null && !raft.status().killed && !signal.aborted) return;
        unsubscribe();
        signal.removeEventListener("abort", check);
        resolve();
      };
      const unsubscribe = raft.onStateChange(check);
      signal.addEventListener("abort", check);
      check();
    });
  }

  snapshot(): Promise<void> {
    const { cause } = this.suspension;
    return cause === null ? this.#server.snapshot() : Promise.reject(cause);
  }

  /** @internal */
  get snapshotBytes(): number {
    return this.#durable?.stats().snapshotBytes ?? this.#memory?.snapshotSize() ?? 0;
  }

  status(): GroupStatus {
    const { failure, kv, service } = this;
    const { state, runtime } = this.#options;
    const capacity = state.kind === "kv" ? groupCapacityOf(state.settings, runtime) : undefined;
    const { read, write } = this.#answered;
    // The list `inEffect` is the one by which votes are counted: the `latest` in Raft, and the `committed` in Paxos.
    const { committed, latest, inEffect = latest } = this.raft.members();
    const isMeasured = kv !== null && this.#options.observer !== undefined;
    return {
      kind: kv === null ? "custom" : "kv",
      failure: failure?.message ?? null,
      ...replicaStatus(service),
      ...this.integrity.status(),
      ...(this.preference.pausedMs > 0 && { preferencePausedMs: this.preference.pausedMs }),
      members: committed,
      membersInEffect: inEffect,
      // "Rules" are the versions of a state machine. This is the newest version that this node can apply.
      ...(state.kind === "custom" && { newestRules: state.settings.rules ?? 1 }),
      snapshotBytes: this.snapshotBytes,
      disk:
        this.#durable &&
        diskStatus(this.#durable, this.#options.storage?.dir as string, this.suspension.cause !== null),
      store: kv && storeStatus(kv.status(), capacity),
      ...(kv?.group.isSharded && { sharding: shardingStatus(kv) }),
      answered: isMeasured ? { reads: read.figures(), writes: write.figures() } : null,
    };
  }

  /** Stops this replica for good, and reports `error` as the reason. */
  fail(error: Error): void {
    if (this.failure !== null) return;
    this.#server.kill();
    this.#onFailure(error);
  }

  /**
   * Stops the replica at once, and resolves when its storage is closed. Acknowledged writes are kept.
   * @throws CloseTimeoutError
   */
  async close(diskTimeoutMs: number): Promise<void> {
    const { clock } = this.#options.runtime;
    this.integrity.stop();
    this.#server.kill();
    if (this.#durable === null) return;
    const late = (): Error => new CloseTimeoutError(this.#options.storage?.dir as string, diskTimeoutMs);
    await withDeadline(clock, "close", { timeoutMs: diskTimeoutMs }, this.#durable.close(), late);
  }

  #onStateChange(): void {
    const { role, term } = this.raft.status();
    const leader = this.leader;
    if ((role === "candidate" || role === "leader") && term > this.#electionTerm) {
      this.#electionTerm = term;
      this.#options.listener.onElection(this.name, term, this.raft[Internal.electionReason]);
    }

    if (leader === this.#leader && (term === this.#term || leader === null)) return;
    this.#leader = leader;
    this.#term = term;
    this.#options.listener.onLeader(this.name, leader, term);
  }

  /**
   * Logs that a follower lost entries that it acknowledged in this term. They are resent, but it may have voted twice.
   */
  #onFollowerDataLoss(server: number, index: number): void {
    const what = `node ${server} has lost entries that it had acknowledged, up to ${index}; check its disk`;
    this.#options.logger.error({ group: this.name, node: server, index }, what);
  }

  #onFailure(error: Error): void {
    this.failure = error;
    this.integrity.stop();
    this.#options.listener.onFailure(this.name, error);
  }

  /** Wraps the storage, so that the group's other parts and its listener learn of each write and snapshot. */
  #withEvents(inner: Storage): Storage {
    const { listener } = this.#options;
    return withWrite(inner, (write, done) => {
      if (write.snapshot !== null) this.integrity.onSnapshot(write.snapshot);
      inner.write(write, this.resignation.track(write, done));
      this.onWrite?.();
      if (write.snapshot === null) return;
      // `isInstalled` means that the snapshot was received from another node.
      const { isInstalled, snapshot } = write;
      listener.onSnapshot(this.name, snapshot.index, snapshot.data.length, isInstalled);
    });
  }

  /** Connects the key/value server to the listeners of `onShards`, and to the node's disk space. */
  #setStoreHooks(kv: NodeShardServer): void {
    const { name, space } = this.#options;
    kv.onShards = () => {
      for (const listener of this.#shardListeners) listener();
    };
    kv.isDiskFull = () => space.refusesWrites(name);
    kv.diskRoom = () => space.roomFor(name);
  }

  /** Offers a custom state machine to peers, and to clients if it is open to them. */
  #serveCustom(
    custom: AnyService,
    {
      isOpenToClients,
      addsNoData,
    }: { isOpenToClients: boolean | undefined; addsNoData: (command: unknown) => boolean },
  ): void {
    const { name, peers, space } = this.#options;
    // This middleware holds back writes while the disk is full, except those that add no data.
    const checkSpace = space.stepFor(name, addsNoData);
    const service = this.suspension.forClients(custom.handlers.serve({ checkSpace }));
    this.servers.peer.addService(service);
    if (isOpenToClients) this.servers.client.addService(forwarding(service, peers.ends));
  }

  /**
   * Offers the key/value store to peers and to clients, behind middleware that measures requests and checks the disk
   * space. Calls from clients are also audited. `handlers` builds an RPC service from such steps, and fixes their
   * order.
   */
  #serveStore(kv: NodeShardServer, audit: AuditLog | undefined): void {
    const { group: store, handlers } = kv;
    const { name, space, observer } = this.#options;
    const checkSpace = space.stepFor(name, (command: WriteOp) => addsNoKeys(command, store));
    const steps = { measure: observer && this.#measure, checkSpace };
    const audits = audit && {
      auditLeases: auditLeases(name, store, audit),
      auditShards: auditShards(name, store, audit),
    };
    this.servers.peer.addService(this.suspension.forClients(handlers.serve(steps)));
    this.servers.client.addService(this.suspension.forClients(handlers.serve({ ...steps, ...audits })));
  }

  /** Records each request's latency and number of operations. The number is 0 if this node did not serve it. */
  readonly #measure: SharedStep<unknown, unknown> = async (request, next) => {
    // The duration of a long poll is a wait for a change or a lock, and no latency.
    if (request.kind === "read" && request.isLongPoll) return next(request);
    const { runtime, observer } = this.#options;
    const begunMs = runtime.clock.now();
    const reply = await next(request);
    const ms = runtime.clock.now() - begunMs;
    observer?.answered(request.kind, ms);
    // A reply is a tuple that begins with its status. A successful reply has one answer for each operation.
    this.#answered[request.kind].add(reply[0] === Status.ok ? reply[OkReplyAt.answers].length : 0, ms);
    return reply;
  };
}

/**
 * Returns the hooks that wrap a group's storage, engine and state machine. A test may pass its own. The default ones
 * measure latencies for the node's metrics, and a node without metrics needs none.
 */
function wrappersOf({ watcher, observer, runtime }: GroupOptions): GroupWatcher | undefined {
  return watcher ?? (observer && new GroupWatch(runtime.clock, observer));
}

export function groupDirectory(dataDir: string, id: number, group: string): string {
  return joinPath(dataDir, `node-${id}`, group);
}
