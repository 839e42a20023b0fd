import { checkOptions, type Clock, type TimerHandle } from "../../runtime/index.js";
import type { MemberOptions } from "../../consensus/index.js";
import type { Caller } from "../../labrpc/internal.js";
import { NO_LIMITS, ReplicatedService, type ServiceOptions, type StateLimits } from "../../service/internal.js";
import {
  isQuery,
  isWriteOp,
  QueryKind,
  revisionOf,
  type QueryResult,
  type ChangesResult,
  type Compacted,
  type LeaseTtlResult,
  type ListResult,
  type Query,
  type WriteOp,
  type WriteResult,
} from "../commands.js";
import type { Int64 } from "../etcd-commands.js";
import { dependsOnOrder } from "../keys.js";
import { checkSurplus, isArrayCallback } from "../client/arguments.js";
import { KvStore } from "../store/kv-store.js";
import { withLeases, withOwners, type KvGuard } from "./lease-guard.js";
import { LeaseExpiry } from "./lease-expiry.js";
import { oldFormat } from "../store/old-format.js";
import { DEFAULT_MAX_REPLY_BYTES } from "../store/reads.js";
import { MAX_INDEXED_AT_ONCE } from "./server-stream.js";
import { StreamHub, withStreams } from "./stream-hub.js";
import { HAS_STREAMS, isForStream, isStreamQuery, type StreamQuery } from "../stream-protocol.js";

export const KV_SERVICE = "KVServer";

/** An idle long poll returns within twice this time, which must stay below LONG_POLL_TIMEOUT_MS in service/client/batcher.ts. */
const IDLE_POLL_MS = 2000;

/** A list that waits for the keys of a revoked lease to be purged starts over at this interval. */
const PURGE_POLL_MS = 50;

/** After a ReadIndex query, the leader tells its followers of every commit for this long. */
const ANNOUNCE_COMMITS_MS = 5000;

export const DEFAULT_HISTORY_BYTES = 16 << 20;
/**
 * Bytes of history that a snapshot keeps per byte of `maxRaftState`. MIT's 6.824 labs allow a snapshot of 500 bytes if
 * `maxRaftState` is 1,000. A small change counts as 260 bytes of history and takes about 15 in a snapshot, so five times the
 * log's size fits.
 */
const SAVED_PER_LOG_BYTE = 5;

type Settings = ServiceOptions<WriteOp, WriteResult, Query, QueryResult>;
/** The options of a `KVServer`: those of a replicated service, except the ones that the key/value store sets itself. */
export type KVServerOptions = MemberOptions &
  Omit<
    Settings,
    "name" | "stateMachine" | "isCommand" | "isQuery" | "isQuestion" | "old" | "rules" | "maxRules" | "guard"
  > & {
    readonly guard?: KvGuard | undefined;
    /** Maximum watches and lock waiters on this server, across all clients. Default: 250,000, or one per 4 KiB of a small heap. */
    readonly maxWatches?: number | undefined;
  };

/** The type makes the compiler check that this list is complete. */
const OPTION_NAMES = Object.keys({
  ...{ servers: 0, me: 0, ids: 0, persister: 0, runtime: 0, engine: 0, config: 0, readMode: 0, guard: 0, watch: 0 },
  ...{ maxRaftState: 0, growsWithState: 0, maxLogEntries: 0, maxPendingBytes: 0, limits: 0, maxWatches: 0 },
  ...{ maxSessions: 0, sessionIdleMs: 0, maxClusterVersion: 0, clusterView: 0 },
  ...{ onFailure: 0, onFollowerDataLoss: 0, onAmnesia: 0, endOf: 0, incarnation: 0, isJoining: 0 },
} satisfies Record<keyof KVServerOptions, 0>);

/** Statistics of one server, for monitoring and tests. */
export interface KVServerStatus {
  readonly keys: number;
  /** The estimated memory of keys, values and their overhead, which `limits.stateBytes` bounds. */
  readonly bytes: number;
  /** The estimated memory of the history, which serves watches and reads at earlier revisions. */
  readonly historyBytes: number;
  readonly limits: StateLimits;
  /** Successful writes since the store began. */
  readonly revision: number;
  readonly sessions: number;
  readonly leases: number;
  /** Watches and lock waiters that this server holds. */
  readonly watchers: number;
  /** The index of the last log entry applied to the store. */
  readonly lastApplied: number;
  /** Entries that were proposed here and are not applied yet, and the bytes they have added to the log. */
  readonly pendingEntries: number;
  readonly pendingBytes: number;
}

/** One server of a replicated key/value store. Register `raft.service` and `service` on the same labrpc Server. */
export class KVServer extends ReplicatedService<WriteOp, WriteResult, Query, QueryResult> {
  readonly #store: KvStore;
  readonly #clock: Clock;
  readonly #expiry: LeaseExpiry;
  readonly #streams: StreamHub;
  readonly #hasOwners: boolean;
  /** The last term in which this server, as the leader, had applied all entries of earlier leaders. */
  #currentTerm = 0;
  #idleTimer: TimerHandle | undefined;
  #workTimer: TimerHandle | undefined;
  #indexing: Promise<void> | undefined;

  constructor(options: KVServerOptions, store = new KvStore(savedHistoryOf(options), maxReplyBytesOf(options))) {
    const isCurrent = (): boolean => this.#currentTerm === this.raft.getState().term;
    const guard = options.guard && withStreams(withLeases(options.guard, store, isCurrent));
    const isValid = (query: unknown): boolean => isQuery(query) || isStreamQuery(query);
    const checks = { isCommand: isWriteOp, isQuery: isValid, guard };
    const streams = new StreamHub({ ...options, store });
    const { historyBytes = DEFAULT_HISTORY_BYTES, ...others } = options.limits ?? NO_LIMITS;
    const limits = { ...others, historyBytes };
    super({ ...options, ...checks, limits, name: KV_SERVICE, stateMachine: store, old: oldFormat });
    const { clock } = options.runtime;
    this.#store = store;
    this.#clock = clock;
    this.#streams = streams;
    this.#hasOwners = options.guard?.writablePrefix !== undefined;
    this.#expiry = new LeaseExpiry({
      clock,
      leases: () => store.leases,
      maxEntryBytes: maxReplyBytesOf(options),
      leadingTerm: () => (this.raft.getState().isLeader ? this.raft.getState().term : 0),
      clusterVersion: () => this.versions.cluster,
      readBarrier: () => this.read(() => null),
      propose: (op) => this.commit(op as WriteOp),
    });
    store.leases.listener = this.#expiry;
    this.raft.onStateChange(() => {
      this.#expiry.check();
      if (!this.raft.getState().isLeader) this.releaseWatches();
    });
    this.#expiry.check();
    if (guard !== undefined) {
      this.raft.onStateChange(() => this.#catchUp());
      this.#catchUp();
    }
    store.watchers.onFirst = () => this.#startIdleTimer();
    store.onRestore = () => streams.reset();
    store.onWork = store.fanout.onBacklog = () => this.#work();
  }

  /** @internal This server's replica of the store. */
  get store(): KvStore {
    return this.#store;
  }

  status(): KVServerStatus {
    const { size: keys, bytes, historyBytes, revision, leases, watchers } = this.#store;
    const { entries: pendingEntries, bytes: pendingBytes } = this.pending;
    const { limits, sessions, lastApplied } = this;
    const counts = { sessions, leases: leases.size, watchers: watchers.size + this.#streams.size };
    return { keys, bytes, historyBytes, limits, revision, ...counts, lastApplied, pendingEntries, pendingBytes };
  }

  /** Completes all waiting watches with "no changes", so that their clients poll again and find the current leader. */
  releaseWatches(): void {
    this.#store.watchers.releaseAll(this.#store.revision + 1);
    this.#streams.closeAll();
  }

  override kill(): void {
    super.kill();
    this.#expiry.close();
    this.#streams.stop();
    for (const timer of [this.#idleTimer, this.#workTimer]) if (timer !== undefined) this.#clock.clearTimeout(timer);
  }

  protected override answerQuery(
    query: Query | StreamQuery,
    caller: Caller | undefined,
  ): QueryResult | Promise<QueryResult> {
    if (typeof query === "string") return this.#store.query(query);
    if (isForStream(query)) return this.#streams.query(query, caller) as QueryResult | Promise<QueryResult>;
    if (query[0] === QueryKind.readIndex) return this.#readIndex();
    if (query[0] === QueryKind.leaseTtl) return this.#timeToLive(query[1]);
    const result = this.#store.query(query);
    if (query[0] === QueryKind.list && this.versions.cluster >= 2)
      return withOrder(result as ListResult | Compacted, query[2], query[3]);
    return isProbe(query) && this.versions.cluster >= 2
      ? ([...(result as ChangesResult), HAS_STREAMS] as never)
      : result;
  }

  protected override isHistoricalQuery(query: Query | StreamQuery): boolean {
    return isForStream(query) ? this.#streams.isHistorical(query) : this.#store.isHistorical(query);
  }

  protected override annotate(ops: readonly (WriteOp | null)[], caller: Caller): readonly (WriteOp | null)[] {
    return this.#hasOwners && this.versions.cluster >= 2 ? withOwners(ops, caller) : ops;
  }

  /**
   * Returns a promise if the queries have to wait: a keep-alive for its log entry, a historical read for the history's index,
   * or a list for tombstones to be purged.
   */
  protected override prepare(queries: readonly Query[]): Promise<unknown> | null {
    if (queries.some((query) => this.#store.isSlowToList(query))) return this.#clock.sleep(PURGE_POLL_MS);
    let oldest = Infinity;
    const leases: Int64[] = [];
    for (const query of queries) {
      if (typeof query === "string" || isForStream(query)) continue;
      // The client learns from this reply whether the cluster version allows streams.
      if (isProbe(query) && this.versions.rules === 0) return this.beginLog();
      if (query[0] === QueryKind.renewLease) leases.push(query[1]);
      else oldest = Math.min(oldest, revisionOf(query) || Infinity);
    }
    const renewing = leases.length === 0 ? null : this.#expiry.logRenewals(leases);
    const isIndexed = oldest === Infinity || this.#store.history.unindexedFor(oldest) <= MAX_INDEXED_AT_ONCE;
    return renewing ?? (isIndexed ? null : (this.#indexing ??= this.#indexHistory()));
  }

  protected override isUrgent(query: Query): boolean {
    return typeof query !== "string" && query[0] === QueryKind.renewLease;
  }

  /** The caller is about to wait for a follower to apply this index, and will probably serve more reads and watches there. */
  #readIndex(): number {
    this.raft.announceCommits?.(ANNOUNCE_COMMITS_MS);
    return this.lastApplied;
  }

  #timeToLive(id: Int64): LeaseTtlResult {
    const lease = this.#store.leaseOf(id);
    return lease === undefined ? null : [this.#expiry.remainingMs(lease), lease.ttlMs];
  }

  #catchUp(): void {
    const { isLeader, term } = this.raft.getState();
    // A read barrier shows when a new leader has applied all earlier entries. It fails only if this server stops leading.
    if (isLeader && term !== this.#currentTerm) this.read(() => (this.#currentTerm = term)).catch(() => {});
  }

  async #indexHistory(): Promise<void> {
    do await this.#clock.sleep(0);
    while (this.#store.history.index(MAX_INDEXED_AT_ONCE));
    this.#indexing = undefined;
  }

  /** Runs the store's deferred work in slices, and yields to the event loop between them. */
  #work(): void {
    this.#workTimer ??= this.#clock.setTimeout(() => {
      this.#workTimer = undefined;
      if (this.#store.work()) this.#work();
    }, 0);
  }

  /** Arms the timer that times out idle long polls, while there are any. It also frees the polls of clients that have disappeared. */
  #startIdleTimer(): void {
    this.#idleTimer ??= this.#clock.setTimeout(() => {
      this.#idleTimer = undefined;
      this.#store.watchers.turn(this.#store.revision + 1);
      if (this.#store.watchers.size > 0) this.#startIdleTimer();
    }, IDLE_POLL_MS);
  }
}

/** Marks a page as being in byte order, if the order matters for its bounds or for those of the next page. */
function withOrder(page: ListResult | Compacted, from: string, to: string): ListResult | Compacted {
  if (page.length === 1 || ![from, to, page[1].at(-1)?.[0] ?? ""].some(dependsOnOrder)) return page;
  return [page[0], page[1], page[2], page[3] ?? 0, true];
}

/** Whether a query asks for the revision at which a watch begins. */
function isProbe(query: Exclude<Query, string>): boolean {
  return query[0] === QueryKind.changes && query[2] === 0;
}

/** Returns how many bytes of history a snapshot keeps: all, unless `historyBytes` is unset and `maxRaftState` limits the log. */
function savedHistoryOf({ limits, maxRaftState }: KVServerOptions): number {
  return limits?.historyBytes === undefined && maxRaftState > 0 ? SAVED_PER_LOG_BYTE * maxRaftState : Infinity;
}

/** Returns the reply size limit. Like a log entry, a reply must fit into one frame. */
function maxReplyBytesOf({ config }: KVServerOptions): number {
  return Math.min(config?.maxEntryBytes ?? Infinity, DEFAULT_MAX_REPLY_BYTES);
}

/**
 * Starts server `me` of a replicated key/value store from the state in its persister. The server keeps `limits.historyBytes`
 * of recent changes for watches, transactions and lists. The default is 16 MiB, of which a snapshot keeps at most five times
 * `maxRaftState`.
 * @throws InvalidArgumentError if a setting is invalid.
 * @throws StateMachineError if the stored snapshot cannot be restored.
 */
export function startKVServer(options: KVServerOptions): KVServer;
export function startKVServer(options: KVServerOptions, ...surplus: unknown[]): KVServer {
  if (!isArrayCallback(options, surplus[0], surplus[1])) checkSurplus("startKVServer", surplus);
  checkOptions("startKVServer", options, OPTION_NAMES);
  return new KVServer(options);
}
