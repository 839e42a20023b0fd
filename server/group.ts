// A `Group` wires up one replicated log on a node: storage, consensus engine, state machine and RPC services. A leader with a bad
// disk keeps sending heartbeats, so the group gives up leadership when its disk is full, hangs or falls far behind.

import { join } from "node:path";

import { KvraftError, withDeadline, type Disk, type Runtime, type TimerHandle } from "../runtime/index.js";
import { makeService, Server, type ClientEnd, type Handler, type Service } from "../labrpc/internal.js";
import { Members } from "../consensus/index.js";
import { Persister, type Raft, type RaftConfig, type StorageWrite } from "../raft/internal.js";
import { startKVServer, type KVServer, type Query, type WriteOp } from "../kvraft/internal.js";
import { startService } from "../service/internal.js";
import type {
  ClusterView,
  Guard,
  Replicated,
  ReplicatedService,
  ServiceOptions,
  StateLimits,
  StateMachine,
} from "../service/internal.js";
import { AnswerCounter, timedHandler } from "./answer-counter.js";
import type { AdmissionFilter } from "./admission.js";
import { watchDisk } from "./disk-watch.js";
import type { Engine } from "./engines.js";
import { forwarding } from "./forward.js";
import { describeRecovery, diskStatus, replicaStatus, storeStatus } from "./group-status.js";
import { localEnd } from "./local-end.js";
import { GroupWatch, timedDisk, type GroupObserver, type GroupWatcher } from "./observer.js";
import type { LogLimits } from "./state-limits.js";
import type { GroupStatus } from "./status.js";
import { openStorage, sizeOfRow, withWrite } from "../storage/index.js";
import type { DurableStorage, LogWitness, Storage } from "../storage/index.js";
import type { Logger } from "../transport/index.js";

/**
 * The disk did not finish its pending work while the node was closing. Acknowledged writes are safe. The directory stays locked
 * until the disk responds or the process exits. Code `CLOSE_TIMEOUT`.
 */
export class CloseTimeoutError extends KvraftError {
  constructor(directory: string, timeoutMs: number) {
    super(
      "CLOSE_TIMEOUT",
      `disk I/O in ${directory} has not finished within ${timeoutMs} ms; check the disk, and stop this process`,
    );
  }
}

/** A leader gives up leadership when more bytes than this wait for its disk: twice the default limit on uncommitted bytes. */
const MAX_UNDURABLE_BYTES = 128 << 20;

/** The engine's settings for TCP, which loses no messages. A large window of bytes in flight fills a fast or distant link. */
const NETWORK: Partial<RaftConfig> = { lossyNetwork: false, maxInflightBytes: 4 << 20 };

/** The maximum overhead of a message that carries a single entry. */
const MESSAGE_BYTES = 1024;

/** How often a closing leader checks that some node is still left to take over. */
const TRANSFER_POLL_MS = 20;

/** A custom state machine with any types. */
// eslint-disable-next-line typescript/no-explicit-any -- each group has its own types, which only its user knows
export type AnyStateMachine = StateMachine<any, any, any, any>;
type AnyService = ReplicatedService<unknown, unknown, unknown, unknown>;

// eslint-disable-next-line typescript/no-explicit-any -- as above
type AnyOptions = ServiceOptions<any, any, any, any>;

/** The settings of a group with a custom state machine. */
export interface GroupSettings extends Pick<
  AnyOptions,
  "isCommand" | "isQuery" | "isQuestion" | "old" | "rules" | "maxRules"
> {
  /** Overrides the node's `maxRaftState` for this group. */
  readonly maxRaftState?: number;
  /** Lets clients in other processes call the group, through any node. By default only the nodes may call it. */
  readonly isOpen?: boolean;
}

/** The name of the RPC service of every group with a custom state machine. */
export const GROUP_SERVICE = "Group";

export interface GroupOptions {
  readonly name: string;
  /** The ids of all nodes, in ascending order. */
  readonly ids: readonly number[];
  readonly myid: number;
  /** The RPC endpoint of each peer, by id. */
  readonly ends: ReadonlyMap<number, ClientEnd>;
  readonly runtime: Runtime;
  readonly engine: Engine;
  readonly config: Partial<RaftConfig> & { readonly electionTimeoutMaxMs: number };
  readonly maxRaftState: number;
  readonly maxPendingBytes: number;
  /** The maximum size of a message between nodes. */
  readonly maxFrameBytes: number;
  readonly maxSessions: number;
  readonly maxWatches: number | undefined;
  readonly limits: StateLimits;
  readonly logLimits: LogLimits;
  readonly maxClusterVersion: number | undefined;
  readonly clusterView: ClusterView;
  /** The group's directory, or null to keep everything in memory. */
  readonly dir: string | null;
  /** Records the newest log file outside the group's directory, so that the loss of that file is detected. */
  readonly witness: LogWitness;
  readonly disk: Disk;
  /** The custom state machine, or undefined for a key/value group. */
  readonly stateMachine: AnyStateMachine | undefined;
  /** Authorizes the requests to a key/value group. */
  readonly guard?: Guard<WriteOp, Query> | undefined;
  /** The group's own settings. Only a group with a custom state machine has them. */
  readonly settings?: GroupSettings | undefined;
  readonly observer: GroupObserver | undefined;
  /** Hooks around the group's storage, state machine and engine. The default ones measure latencies for `observer`. */
  readonly watcher: GroupWatcher | undefined;
  /** Filters the consensus messages between this node and its peers. */
  readonly admission: AdmissionFilter;
  readonly logger: Logger;
  readonly listener: GroupListener;
}

export interface GroupListener {
  onElection(group: string, term: number): void;
  onLeader(group: string, leader: number | null, term: number): void;
  onSnapshot(group: string, index: number, bytes: number, isInstalled: boolean): void;
  onFailure(group: string, error: Error): void;
}

/** One replicated log on this node, with its storage, consensus engine, state machine and RPC services. */
export class Group {
  readonly name: string;
  readonly raft: Raft;
  /** The key/value server, or null if the group has a custom state machine. */
  readonly kv: KVServer | null;
  /** The service of the custom state machine, or null in a key/value group. */
  readonly own: AnyService | null;
  /** The custom state machine, or undefined in a key/value group. */
  readonly stateMachine: AnyStateMachine | undefined;
  /** Whether the group's log was empty when the node started. */
  readonly wasEmpty: boolean;
  /** The RPC services for peers and for clients. */
  readonly servers = { peer: new Server(), client: new Server() };
  /** An in-process RPC endpoint for this node's replica of the group. */
  readonly localEnd: ClientEnd;
  failure: Error | null = null;
  readonly #options: GroupOptions;
  readonly #durable: DurableStorage | null;
  readonly #memory: Persister | null;
  #leader: number | null = null;
  #term = 0;
  /** The last term in which this node started an election. */
  #electionTerm = 0;
  #isResigning = false;
  /** The bytes that were passed to the storage and are not durable yet. */
  #undurableBytes = 0;
  #stopDiskWatch = (): void => {};
  readonly #answered = { reads: new AnswerCounter(), writes: new AnswerCounter() };

  /** Opens the group's storage and starts it. @throws what openStorage throws; StateMachineError */
  static async open(options: GroupOptions): Promise<Group> {
    if (options.dir === null) return new Group(options, null);
    const { runtime, observer, logger, name } = options;
    let group: Group | undefined;
    const durable = await openStorage({
      dir: options.dir,
      witness: options.witness,
      runtime,
      upgrade: (old) => options.engine.upgrade(old, options.ids),
      disk: observer === undefined ? options.disk : timedDisk(options.disk, runtime.clock, observer),
      onHealth: (health) => {
        if (health.state === "ok") logger.info({ group: name }, "the disk has space again");
        else logger.error({ group: name, err: health.error }, `the disk is ${health.state}`);
        // A leader with a full disk cannot store entries, but another node may be able to.
        if (health.state === "full") group?.giveWay();
      },
    });
    const recovered = describeRecovery(durable.recovery);
    if (recovered !== null) logger.warn({ group: name, dir: options.dir }, recovered);
    try {
      group = new Group(options, durable);
      return group;
    } catch (error) {
      await durable.close();
      throw error;
    }
  }

  private constructor(options: GroupOptions, durable: DurableStorage | null) {
    const { name, ids, ends, admission, myid, runtime, stateMachine, observer, settings = {} } = options;
    this.name = name;
    this.#options = options;
    this.#durable = durable;
    this.#memory = durable === null ? new Persister() : null;
    this.localEnd = localEnd(this.servers.peer);
    const watch: GroupWatcher | undefined = options.watcher ?? (observer && new GroupWatch(runtime.clock, observer));
    const { keptLogBytes, maxLogEntries } = options.logLimits;
    const makeLog = options.engine.make;
    const storage = this.#withEvents(durable ?? (this.#memory as Persister));
    const common = {
      servers: ids.map((id) => (id === myid ? this.localEnd : admission.end(ends.get(id) as ClientEnd, id))),
      me: ids.indexOf(myid),
      ids,
      persister: watch?.storage(storage, durable) ?? storage,
      maxRaftState: options.maxRaftState,
      growsWithState: true,
      maxLogEntries,
      maxPendingBytes: options.maxPendingBytes,
      maxSessions: options.maxSessions,
      limits: options.limits,
      maxClusterVersion: options.maxClusterVersion,
      clusterView: options.clusterView,
      runtime,
      engine: watch?.engine?.(makeLog) ?? makeLog,
      config: { ...NETWORK, keptLogBytes, maxEntryBytes: options.maxFrameBytes - MESSAGE_BYTES, ...options.config },
      onFailure: (error: Error) => this.#onFailure(error),
      onFollowerDataLoss: (server: number, index: number) => this.#onFollowerDataLoss(server, index),
      ...(watch && { watch: <E, R>(state: Replicated<E, R>) => watch.state(state) }),
    };
    if (stateMachine === undefined) {
      this.kv = startKVServer({ ...common, guard: options.guard, maxWatches: options.maxWatches });
      this.own = null;
      const service = observer === undefined ? this.kv.service : this.#timed(this.kv.service, observer);
      for (const server of [this.servers.peer, this.servers.client]) server.addService(service);
    } else {
      this.kv = null;
      this.own = startService({ ...common, ...settings, name: GROUP_SERVICE, stateMachine }) as AnyService;
      const { service } = this.own;
      this.servers.peer.addService(service);
      if (settings.isOpen) this.servers.client.addService(forwarding(service, ends));
    }
    this.stateMachine = stateMachine;
    this.raft = this.service.raft;
    this.wasEmpty = this.raft.status().lastIndex === 0;
    this.servers.peer.addService(admission.service(this.raft.service));
    this.raft.onStateChange(() => this.#onStateChange());
    watch?.begun?.(this.kv);
    if (durable !== null) {
      this.#stopDiskWatch = watchDisk(
        runtime.clock,
        () => durable.stats(),
        () => this.#onHang(durable),
      );
    }
  }

  /** The group's replicated service: the key/value server, or the one that runs its custom state machine. */
  get service(): KVServer | AnyService {
    return this.kv ?? (this.own as AnyService);
  }

  get isLeader(): boolean {
    return this.raft.getState().isLeader;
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
    return this.service.snapshot();
  }

  /**
   * Transfers leadership, or steps down if the transfer fails. Does nothing if this node is not the leader, or if its peers could
   * not elect one without it, because a degraded leader is better than none.
   */
  giveWay(): void {
    if (!this.isLeader || this.#isResigning || !this.#isReplaceable()) return;
    this.#isResigning = true;
    this.raft
      .transferLeadership(undefined, { timeoutMs: this.#options.config.electionTimeoutMaxMs })
      .catch(() => {
        if (this.#isReplaceable(this.raft.status().durableIndex)) this.raft.stepDown();
      })
      .finally(() => {
        this.#isResigning = false;
      });
  }

  // Whether the active followers that have stored entries beyond `index` form a majority, and so could replace this leader.
  // Being active is not always enough, because their disks may have the same problem as the leader's.
  #isReplaceable(index = -1): boolean {
    const { ids, myid } = this.#options;
    const candidates = this.raft.status().followers.filter(({ active, matchIndex }) => active && matchIndex > index);
    return new Members(ids, myid).isMajority(candidates.length);
  }

  status(): GroupStatus {
    const { failure, kv, service } = this;
    const { reads, writes } = this.#answered;
    const isMeasured = kv !== null && this.#options.observer !== undefined;
    return {
      kind: kv === null ? "custom" : "kv",
      failure: failure?.message ?? null,
      ...replicaStatus(service),
      snapshotBytes: this.#durable?.stats().snapshotBytes ?? this.#memory?.snapshotSize() ?? 0,
      disk: this.#durable && diskStatus(this.#durable, this.#options.dir as string),
      store: kv && storeStatus(kv.status()),
      answered: isMeasured ? { reads: reads.figures(), writes: writes.figures() } : null,
    };
  }

  /** Stops this replica for good, and reports `error` as the reason. */
  fail(error: Error): void {
    if (this.failure !== null) return;
    this.service.kill();
    this.#onFailure(error);
  }

  /**
   * Transfers leadership before a shutdown, so that the peers need not wait for an election timeout. Gives up after `timeoutMs`,
   * or as soon as `hasTransferTarget` returns false; the peers then hold an ordinary election.
   */
  async handOver(timeoutMs: number, hasTransferTarget: () => boolean): Promise<void> {
    if (!this.isLeader || timeoutMs <= 0 || !hasTransferTarget()) return;
    const { clock } = this.#options.runtime;
    const noTarget = new AbortController();
    let timer: TimerHandle;
    const check = (): void => {
      if (hasTransferTarget()) timer = clock.setTimeout(check, TRANSFER_POLL_MS);
      else noTarget.abort();
    };
    timer = clock.setTimeout(check, TRANSFER_POLL_MS);
    try {
      await this.raft.transferLeadership(undefined, { timeoutMs, signal: noTarget.signal });
    } catch (error) {
      this.#options.logger.warn({ group: this.name, err: error }, "leadership transfer failed");
    } finally {
      clock.clearTimeout(timer);
    }
  }

  /**
   * Stops the replica at once, and resolves when its storage is closed. Acknowledged writes are kept. @throws CloseTimeoutError
   */
  async close(diskTimeoutMs: number): Promise<void> {
    const { clock } = this.#options.runtime;
    this.#stopDiskWatch();
    this.service.kill();
    if (this.#durable === null) return;
    const late = (): Error => new CloseTimeoutError(this.#options.dir as string, diskTimeoutMs);
    await withDeadline(clock, "close", { timeoutMs: diskTimeoutMs }, this.#durable.close(), late);
  }

  #onStateChange(): void {
    const { role, term } = this.raft.status();
    const leader = this.leader;
    if ((role === "candidate" || role === "leader") && term > this.#electionTerm) {
      this.#electionTerm = term;
      this.#options.listener.onElection(this.name, term);
    }
    if (leader === this.#leader && (term === this.#term || leader === null)) return;
    this.#leader = leader;
    this.#term = term;
    this.#options.listener.onLeader(this.name, leader, term);
  }

  /** Logs that a follower lost entries that it acknowledged in this term. They are resent, but it may have voted twice. */
  #onFollowerDataLoss(server: number, index: number): void {
    const what = `node ${server} has lost entries that it had acknowledged, up to ${index}; check its disk`;
    this.#options.logger.error({ group: this.name, node: server, index }, what);
  }

  #onFailure(error: Error): void {
    this.failure = error;
    this.#options.listener.onFailure(this.name, error);
  }

  #withEvents(inner: Storage): Storage {
    const { listener } = this.#options;
    return withWrite(inner, (write, done) => {
      const bytes = bytesOf(write);
      this.#undurableBytes += bytes;
      inner.write(write, (error) => {
        this.#undurableBytes -= bytes;
        done(error);
      });
      // Handle the disk backlog in a microtask, because the engine is the caller here and is not reentrant.
      if (this.#undurableBytes > MAX_UNDURABLE_BYTES) queueMicrotask(() => this.#onBacklog());
      if (write.snapshot === null) return;
      const { isForeign, snapshot } = write;
      listener.onSnapshot(this.name, snapshot.index, snapshot.data.length, isForeign);
    });
  }

  /** Gives up leadership if the disk falls behind: followers alone can commit, so the leader's unwritten bytes have no bound. */
  #onBacklog(): void {
    if (this.#undurableBytes <= MAX_UNDURABLE_BYTES || !this.isLeader || this.#isResigning) return;
    this.#options.logger.error({ group: this.name, bytes: this.#undurableBytes }, "the disk is falling behind");
    this.giveWay();
  }

  #timed(service: Service, observer: GroupObserver): Service {
    const { clock } = this.#options.runtime;
    const handlers = Object.fromEntries(service.handlers);
    for (const [method, kind] of [
      ["Request", "write"],
      ["Ask", "read"],
    ] as const) {
      handlers[method] = timedHandler(
        handlers[method] as Handler,
        () => clock.now(),
        (operations, ms) => {
          observer.answered(kind, ms);
          this.#answered[`${kind}s`].add(operations, ms);
        },
      );
    }
    return makeService(service.name, handlers);
  }

  /** Gives up leadership while the disk hangs. The leader's heartbeats continue, so no follower would start an election. */
  #onHang(durable: DurableStorage): void {
    if (!this.isLeader) return;
    const { oldestWaitMs } = durable.stats();
    const then = this.#isReplaceable()
      ? "transferring leadership"
      : "no other node could lead, so this node stays leader";
    this.#options.logger.error({ group: this.name, oldestWaitMs }, `the disk hangs; ${then}`);
    this.giveWay();
  }
}

function bytesOf({ rows }: StorageWrite): number {
  let bytes = 0;
  for (const row of rows) if (row !== undefined) bytes += sizeOfRow(row);
  return bytes;
}

export function groupDirectory(dataDir: string, id: number, group: string): string {
  return join(dataDir, `node-${id}`, group);
}
