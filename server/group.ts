import { join } from "node:path";

import { KvraftError, withDeadline, type Disk, type Runtime, type TimerHandle } from "../runtime/index.js";
import { makeService, Server, type ClientEnd, type Handler, type Service } from "../labrpc/index.js";
import { Members } from "../consensus/index.js";
import { Persister, type Raft, type RaftConfig, type StorageWrite } from "../raft/index.js";
import { startKVServer, type KVServer, type Query, type WriteOp } from "../kvraft/index.js";
import { startService } from "../service/index.js";
import type {
  ClusterView,
  Guard,
  Replicated,
  ReplicatedService,
  ServiceOptions,
  StateLimits,
  StateMachine,
} from "../service/index.js";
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
 * The disk did not finish what it was doing while a node was closed. What was acknowledged is safe; the directory stays
 * locked until the disk answers or the process ends. Code `CLOSE_TIMEOUT`.
 */
export class CloseTimeoutError extends KvraftError {
  constructor(directory: string, timeoutMs: number) {
    super(
      "CLOSE_TIMEOUT",
      `the disk below ${directory} has not finished within ${timeoutMs} ms; check it, and end this process`,
    );
  }
}

/** So much may wait for a leader's disk; then another one must lead. Twice what may wait to be committed. */
const MAX_UNDURABLE_BYTES = 128 << 20;

/** TCP loses no messages, and large ones fill a fast or distant link. Who was away for a moment gets the log, not a snapshot. */
const NETWORK: Partial<RaftConfig> = { lossyNetwork: false, maxInflightBytes: 4 << 20 };

/** A message that carries a single entry takes so many bytes more at most. */
const MESSAGE_BYTES = 1024;

/** How often to look whether anybody is left to take over leadership. */
const TRANSFER_POLL_MS = 20;

/** A state machine of the user's. */
// eslint-disable-next-line typescript/no-explicit-any -- each group has its own types, which only its user knows
export type AnyStateMachine = StateMachine<any, any, any, any>;
type AnyService = ReplicatedService<unknown, unknown, unknown, unknown>;

// eslint-disable-next-line typescript/no-explicit-any -- as above
type AnyOptions = ServiceOptions<any, any, any, any>;

/** How a group with a state machine of the user's differs from others. */
export interface GroupSettings extends Pick<
  AnyOptions,
  "isCommand" | "isQuery" | "isQuestion" | "old" | "rules" | "maxRules"
> {
  /** In place of the node's. */
  readonly maxRaftState?: number;
  /** Clients in other processes may call the group, through any node. Default: only the nodes may. */
  readonly isOpen?: boolean;
}

/** The service of each group with a state machine of the user's. */
export const GROUP_SERVICE = "Group";

export interface GroupOptions {
  readonly name: string;
  /** Ids of all nodes, ascending. */
  readonly ids: readonly number[];
  readonly myid: number;
  /** To each of the others, by id. */
  readonly ends: ReadonlyMap<number, ClientEnd>;
  readonly runtime: Runtime;
  readonly engine: Engine;
  readonly config: Partial<RaftConfig> & { readonly electionTimeoutMaxMs: number };
  readonly maxRaftState: number;
  readonly maxPendingBytes: number;
  /** Of the messages between nodes. */
  readonly maxFrameBytes: number;
  readonly maxSessions: number;
  readonly maxWatches: number | undefined;
  readonly limits: StateLimits;
  readonly logLimits: LogLimits;
  readonly maxClusterVersion: number | undefined;
  readonly clusterView: ClusterView;
  /** Null: keep everything in memory. */
  readonly dir: string | null;
  /** Remembers how far the group's log has come. */
  readonly witness: LogWitness;
  readonly disk: Disk;
  /** Absent: the key/value store. */
  readonly stateMachine: AnyStateMachine | undefined;
  /** Of a key/value group: what its callers may do. */
  readonly guard?: Guard<WriteOp, Query> | undefined;
  /** Of a group with the user's own state machine. */
  readonly settings?: GroupSettings | undefined;
  readonly observer: GroupObserver | undefined;
  /** In place of what measures for `observer`. */
  readonly watcher: GroupWatcher | undefined;
  /** Between this node's Raft and the others. */
  readonly gate: AdmissionFilter;
  readonly logger: Logger;
  readonly listener: GroupListener;
}

export interface GroupListener {
  onElection(group: string, term: number): void;
  onLeader(group: string, leader: number | null, term: number): void;
  onSnapshot(group: string, index: number, bytes: number, isInstalled: boolean): void;
  onFailure(group: string, error: Error): void;
}

/** One replicated log in this node: storage, Raft, state machine, and what it offers to the network. */
export class Group {
  readonly name: string;
  readonly raft: Raft;
  /** Null in a group with the user's own state machine. */
  readonly kv: KVServer | null;
  /** Null in a key/value group. */
  readonly own: AnyService | null;
  /** The user's state machine; undefined in a key/value group. */
  readonly stateMachine: AnyStateMachine | undefined;
  /** Whether its log was empty when the node started. */
  readonly wasEmpty: boolean;
  /** What peers may call, and what clients may. */
  readonly servers = { peer: new Server(), client: new Server() };
  /** To this node's own part of the group. */
  readonly localEnd: ClientEnd;
  failure: Error | null = null;
  readonly #options: GroupOptions;
  readonly #durable: DurableStorage | null;
  readonly #memory: Persister | null;
  #leader: number | null = null;
  #term = 0;
  /** The last term in which this node stood for election. */
  #electionTerm = 0;
  #isGivingWay = false;
  /** Handed to the storage and not durable yet. */
  #undurableBytes = 0;
  #endWatch = (): void => {};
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
        // It can acknowledge nothing, and another server could.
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
    const { name, ids, ends, gate, myid, runtime, stateMachine, observer, settings = {} } = options;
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
      servers: ids.map((id) => (id === myid ? this.localEnd : gate.end(ends.get(id) as ClientEnd, id))),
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
    this.servers.peer.addService(gate.service(this.raft.service));
    this.raft.onStateChange(() => this.#onStateChange());
    watch?.begun?.(this.kv);
    if (durable !== null) {
      this.#endWatch = watchDisk(
        runtime.clock,
        () => durable.stats(),
        () => this.#onHang(durable),
      );
    }
  }

  /** Either `kv` or `own`. */
  get service(): KVServer | AnyService {
    return this.kv ?? (this.own as AnyService);
  }

  get isLeader(): boolean {
    return this.raft.getState().isLeader;
  }

  /** The id of the leader that this node knows of. */
  get leader(): number | null {
    return this.raft.leaderHint();
  }

  /** Resolves once a leader is known, the group has stopped, or the signal is aborted. */
  async untilLeader(signal: AbortSignal): Promise<void> {
    const { raft } = this;
    await new Promise<void>((resolve) => {
      const look = (): void => {
        if (this.leader === null && !raft.status().killed && !signal.aborted) return;
        forget();
        signal.removeEventListener("abort", look);
        resolve();
      };
      const forget = raft.onStateChange(look);
      signal.addEventListener("abort", look);
      look();
    });
  }

  snapshot(): Promise<void> {
    return this.service.snapshot();
  }

  /**
   * Hands leadership over, or gives it up where that does not work. Does nothing where this node does not lead, or the others
   * could not elect anybody without it: then a leader in trouble is the best there is.
   */
  giveWay(): void {
    if (!this.isLeader || this.#isGivingWay || !this.#isReplaceable()) return;
    this.#isGivingWay = true;
    this.raft
      .transferLeadership(undefined, { timeoutMs: this.#options.config.electionTimeoutMaxMs })
      .catch(() => {
        if (this.#isReplaceable(this.raft.status().durableIndex)) this.raft.stepDown();
      })
      .finally(() => {
        this.#isGivingWay = false;
      });
  }

  /** Whether the others could elect one of them, and store more than `index`: their disks may be in the same trouble. */
  #isReplaceable(index = -1): boolean {
    const { ids, myid } = this.#options;
    const heirs = this.raft.status().followers.filter(({ active, matchIndex }) => active && matchIndex > index);
    return new Members(ids, myid).isMajority(heirs.length);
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

  /** Takes part in nothing any more; `error` says why. */
  fail(error: Error): void {
    if (this.failure !== null) return;
    this.service.kill();
    this.#onFailure(error);
  }

  /**
   * Hands leadership over before the end, so that the others need no election. `hasTransferTarget`: somebody could take it.
   * Nothing comes of it within `timeoutMs`: then there is an election.
   */
  async handOver(timeoutMs: number, hasTransferTarget: () => boolean): Promise<void> {
    if (!this.isLeader || timeoutMs <= 0 || !hasTransferTarget()) return;
    const { clock } = this.#options.runtime;
    const alone = new AbortController();
    let timer: TimerHandle;
    const look = (): void => {
      if (hasTransferTarget()) timer = clock.setTimeout(look, TRANSFER_POLL_MS);
      else alone.abort();
    };
    timer = clock.setTimeout(look, TRANSFER_POLL_MS);
    try {
      await this.raft.transferLeadership(undefined, { timeoutMs, signal: alone.signal });
    } catch (error) {
      this.#options.logger.warn({ group: this.name, err: error }, "nobody took over leadership");
    } finally {
      clock.clearTimeout(timer);
    }
  }

  /** Stops at once; what was acknowledged is kept. Ends when the storage is closed. @throws CloseTimeoutError */
  async close(diskTimeoutMs: number): Promise<void> {
    const { clock } = this.#options.runtime;
    this.#endWatch();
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

  /** Within a term nobody drops what it has acknowledged. It gets what it lacks, but may have voted twice. */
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
      // Not from the midst of Raft.
      if (this.#undurableBytes > MAX_UNDURABLE_BYTES) queueMicrotask(() => this.#onBacklog());
      if (write.snapshot === null) return;
      const { isForeign, snapshot } = write;
      listener.onSnapshot(this.name, snapshot.index, snapshot.data.length, isForeign);
    });
  }

  /** With the others' disks entries commit without ours; what waits for ours would grow without end. */
  #onBacklog(): void {
    if (this.#undurableBytes <= MAX_UNDURABLE_BYTES || !this.isLeader || this.#isGivingWay) return;
    this.#options.logger.error({ group: this.name, bytes: this.#undurableBytes }, "the disk does not keep up");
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

  /** Nobody deposes a leader whose disk hangs, for its heartbeats go on. So it must go by itself. */
  #onHang(durable: DurableStorage): void {
    if (!this.isLeader) return;
    const { oldestWaitMs } = durable.stats();
    const then = this.#isReplaceable() ? "giving leadership away" : "nobody else could lead, so this node still does";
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
