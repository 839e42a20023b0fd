// The parts of a server that belong to one store and are not replicated: lease expiry, watch streams, long polls and
// deferred work. A key/value server has one `StoreHost`, and a shard server one more for each shard that it serves.
//
// The service (service/server/host.ts) calls these methods on the leader, in this order:
//
//     writes:   throttle → admit → annotate → the log
//     queries:  read barrier → prepare → answer → `KvStore.query`
//
// A query can wait in two places. If `prepare` returns a promise, the whole request waits. If `answer` does, only that
// query waits, because the client resends it as a long poll. For example, a request gets "config" and "session", whose
// expiry is stuck on a stalled disk. The reply has the value of "config", and the poll for "session" ends when that key
// is deleted.

import { Internal, SLICE_WORK, TimeSlicer, turnsOf, workDone, type TimerHandle } from "../../runtime/index.js";
import type { Caller } from "../../labrpc/internal.js";
import { ASK_AGAIN, supports, type Host, type Permit } from "../../service/internal.js";
import { hasSmallResult, setsTtl } from "../command-table.js";
import {
  ChangesQueryAt,
  EntryQueryAt,
  LeaseTtlQueryAt,
  ListQueryAt,
  QueryKind,
  RenewLeaseQueryAt,
  revisionOf,
} from "../commands.js";
import type {
  ChangesResult,
  Compacted,
  LeaseTtlResult,
  ListQuery,
  ListResult,
  Query,
  QueryResult,
} from "../commands.js";
import type { WriteOp } from "../commands.js";
import type { Int64 } from "../etcd-commands.js";
import { dependsOnOrder } from "../keys.js";
import type { KvStore } from "../store/kv-store.js";
import { list, skipNewerKeys } from "../store/reads.js";
import { LeaseExpiry, type LeaseExpiryOptions, type RenewalRecord } from "./lease-expiry.js";
import { withOwners } from "./lease-guard.js";
import { MAX_INDEXED_AT_ONCE } from "./server-stream.js";
import type { StreamHub } from "./stream-hub.js";
import { leasesPage, sizesPage } from "./survey-pages.js";
import type { TtlThrottle } from "./ttl-throttle.js";
import type { SurveyPage } from "../survey.js";
import { HAS_STREAMS, isForStream, type StreamQuery } from "../stream-protocol.js";

/**
 * An idle long poll returns within twice this time, which must stay below LONG_POLL_TIMEOUT_MS in
 * service/client/batcher.ts.
 */
const IDLE_POLL_MS = 2000;
/** The history from a snapshot is decoded this long after a start, so that a short-lived program never pays for it. */
const DECODE_DELAY_MS = 100;
/**
 * After a recall (a diverged replica's notice that it may have served wrong data), the long polls of the diverged
 * leader have this long to arrive.
 */
const RECALL_MS = 3000;

type SurveyQuery = Extract<Query, readonly [typeof QueryKind.sizes | typeof QueryKind.leases, ...unknown[]]>;

/** What a `StoreHost` needs from its server: the replicated log, its leadership, and the clocks. */
export interface HostLog extends Omit<LeaseExpiryOptions, "leases"> {
  readonly throttle: TtlThrottle;
  /** Whether the leader records the caller as the owner of each lease. */
  readonly hasOwners: boolean;
  /** Returns a promise unless this leader has applied all entries of earlier leaders. */
  readonly catchUp: () => Promise<unknown> | null;
  /** Tries to write a new log's first entry, which sets the cluster version. Returns null if the log has that entry. */
  readonly begin: () => Promise<void> | null;
  /** Undefined for a shard, whose followers serve no reads. */
  readonly readIndex: (() => number) | undefined;
}

export class StoreHost implements Host<WriteOp, Query, QueryResult> {
  readonly store: KvStore;
  readonly streams: StreamHub;
  readonly log: HostLog;
  readonly #expiry: LeaseExpiry;
  #idleTimer: TimerHandle | undefined;
  #decodeTimer: TimerHandle | undefined;
  #isClosed = false;
  /**
   * Only defers `#work` to a later turn of the event loop. The store itself limits how much one call of `work` does.
   */
  readonly #slicer: TimeSlicer;
  /** Set while the history is being indexed for reads at earlier revisions, which wait for it. */
  #indexing: Promise<void> | undefined;
  /**
   * The lists at earlier revisions that `prepare` has seen: what remains of each, and whether that is near its first
   * row.
   */
  readonly #skipped = new WeakMap<ListQuery, { readonly rest: ListQuery; readonly isReady: boolean }>();

  constructor(streams: StreamHub, log: HostLog) {
    const { store } = streams;
    this.store = store;
    this.streams = streams;
    this.log = log;
    this.#slicer = new TimeSlicer(1, turnsOf(log.clock));
    this.#expiry = new LeaseExpiry({ ...log, leases: () => store.leases });
    store.leases.listener = this.#expiry;
    this.#expiry.check();
    store.watchers.onFirst = () => this.#startIdleTimer();
    streams.replica = log.replica;
    store[Internal.hooks].onRestore = () => streams.reset();
    store[Internal.hooks].onWork = store.fanout.onBacklog = () => this.#slicer.defer(this.#work);
    store[Internal.hooks].onSavedHistory = () => this.#decodeHistoryIn(DECODE_DELAY_MS);
  }

  get expiryLagMs(): number {
    return this.#expiry.lagMs;
  }

  recordRenewals(record: RenewalRecord): void {
    this.#expiry.record = record;
  }

  /** Call it whenever this server may have gained or lost leadership. */
  onStateChange(): void {
    this.#expiry.check();
    if (this.log.leadingTerm() === 0) this.releaseWatches();
  }

  /** Completes all waiting watches with "no changes", so that their clients poll again. */
  releaseWatches(): void {
    this.store.watchers.releaseAll(this.store.revision + 1);
    this.streams.closeAll();
  }

  /** Ends the watches whose polls are waiting with the result "compacted", and returns the results of those polls. */
  endWatches(): object[] {
    const compacted: Compacted = [this.store.revision + 1];
    this.store.watchers.completeAll(compacted);
    return [compacted, ...this.streams.endWatches()];
  }

  /** Stops expiring leases, and clears the timers. The hub is left to detach the streams that were closed. */
  close(): void {
    this.#expiry.close();
    if (this.#idleTimer !== undefined) this.log.clock.clearTimeout(this.#idleTimer);
    if (this.#decodeTimer !== undefined) this.log.clock.clearTimeout(this.#decodeTimer);
    this.#isClosed = true;
    this.#slicer.clear();
  }

  answer(query: Query | StreamQuery, caller: Caller | undefined, mayHold = true): QueryResult | Promise<QueryResult> {
    if (typeof query === "string") {
      return (mayHold ? this.#awaitExpiry(query, () => null) : null) ?? this.store.query(query);
    }
    if (isForStream(query)) return this.streams.query(query, caller) as QueryResult | Promise<QueryResult>;
    if (mayHold && query[0] === QueryKind.entry && !this.store.isHistorical(query)) {
      return this.#awaitExpiry(query[EntryQueryAt.key], (revision) => [revision, null]) ?? this.store.query(query);
    }
    if (query[0] === QueryKind.readIndex && this.log.readIndex) return this.log.readIndex();
    if (query[0] === QueryKind.leaseTtl) return this.#timeToLive(query[LeaseTtlQueryAt.lease]);
    if (query[0] === QueryKind.sizes || query[0] === QueryKind.leases) return this.#survey(query, caller) as never;
    const recalled = query[0] === QueryKind.changes ? this.#recalledPoll(query[ChangesQueryAt.from]) : undefined;
    if (recalled !== undefined) return recalled;
    const result = this.store.query(query[0] === QueryKind.list ? this.#shortened(query) : query);
    const version = this.log.clusterVersion();
    if (!supports(version, "streams")) return result;
    if (query[0] === QueryKind.list) return this.#withRecall(withOrder(result as ListResult | Compacted, query));
    if (!isProbe(query)) return result;
    return [...(result as ChangesResult), HAS_STREAMS, ...(supports(version, "ttlCalls") ? [version] : [])] as never;
  }

  /**
   * Delays the read of a key whose TTL is overdue until the key is deleted. Returns null for any other key. `missingAt`
   * builds the result "no such key" for the revision of the deletion.
   *
   * The read takes effect right after the deletion, so it does not see a write that its client has sent meanwhile. It
   * waits on an internal watch of the key. If that watch ends without the deletion, as it does after a few seconds and
   * on a change of leader, the client asks again.
   */
  #awaitExpiry(key: string, missingAt: (revision: number) => QueryResult): Promise<QueryResult> | null {
    if (!this.#expiry.holdsReads) return null;
    const { encodeKey, items, leases, revision } = this.store.view;
    const lease = leases.get(items.get(encodeKey(key))?.lease ?? 0);
    if (lease?.isOwn !== true || !this.#expiry.isOverdue(lease)) return null;
    const watch = this.store.query([QueryKind.changes, key, revision + 1]) as Promise<ChangesResult | Compacted>;
    return watch.then(([, changes = []]) => {
      for (const [changedAt, ...rows] of changes) {
        if (rows.some(([changed, value]) => changed === key && value === undefined)) return missingAt(changedAt);
      }
      return ASK_AGAIN as never;
    });
  }

  isUrgent(query: Query): boolean {
    return query[0] === QueryKind.renewLease;
  }

  /**
   * Serves a keep-alive while entries wait to be applied, and otherwise returns undefined. If a waiting entry ends the
   * lease, this leader has not acknowledged that entry yet, so the keep-alive may take effect before it.
   */
  answerEarly(query: Query): number | undefined {
    if (typeof query === "string" || query[0] !== QueryKind.renewLease) return undefined;
    const { items, leases } = this.store.view;
    const lease = leases.get(query[RenewLeaseQueryAt.lease]);
    if (lease === undefined || !this.#expiry.isRenewing(lease)) return undefined;
    // A dedicated lease has ended with its key, unless a rollback brings that back.
    if (lease.isOwn && items.get(lease.keyFrom("") ?? "")?.lease !== lease.id) return undefined;
    return leases.keep(lease.id);
  }

  /** Answers a list with a page of about `maxPageBytes` at most. */
  listPage(query: ListQuery, maxPageBytes: number): QueryResult {
    const page = list(this.store.view, this.#shortened(query), maxPageBytes);
    return this.#withRecall(withOrder(page as ListResult | Compacted, query));
  }

  isHistorical(query: Query | StreamQuery): boolean {
    return isForStream(query) ? this.streams.isHistorical(query) : this.store.isHistorical(query);
  }

  /**
   * Returns null if the queries can be answered now. Otherwise the service calls it again when the promise resolves.
   */
  prepare(queries: readonly Query[]): Promise<unknown> | null {
    // The client learns from the reply to a probe whether the cluster version allows streams.
    const beginning = queries.some(isProbe) ? this.log.begin() : null;
    if (beginning !== null) return beginning;
    const catchingUp = this.#expiry.untilCaughtUp();
    if (catchingUp !== null && queries.some(readsKeys)) return catchingUp;
    let oldest = Infinity;
    const leases: Int64[] = [];
    for (const query of queries) {
      if (typeof query === "string" || isForStream(query)) continue;
      if (query[0] === QueryKind.renewLease) {
        leases.push(query[RenewLeaseQueryAt.lease]);
      } else {
        oldest = Math.min(oldest, revisionOf(query) || Infinity);
      }
    }
    const renewing = leases.length === 0 ? null : this.#expiry.logRenewals(leases);
    const isIndexed = oldest === Infinity || this.store.history.unindexedFor(oldest) <= MAX_INDEXED_AT_ONCE;
    if (renewing !== null || oldest === Infinity) return renewing;
    if (!isIndexed) return (this.#indexing ??= this.#indexHistory());
    return this.#skipNewerKeys(queries) ? null : this.log.clock.sleep(0);
  }

  /** Backpressure: returns a promise if writes that add TTLs have to wait, because expiry is late (ttl-throttle.ts). */
  throttle(ops: readonly (WriteOp | null)[]): Promise<Permit> | null {
    return this.log.throttle.admit(ops);
  }

  /**
   * Returns a promise if writes have to wait for a new leader to delete the keys whose TTL has run out. The leader
   * knows those keys only once it has applied all earlier entries.
   */
  admit(ops: readonly (WriteOp | null)[]): Promise<unknown> | null {
    return this.log.wallClocks === undefined ? null : (this.log.catchUp() ?? this.#expiry.untilCaughtUp(ops));
  }

  /** Adds the leader's timestamp to each write that sets a TTL, and the caller as the owner of each new lease. */
  annotate(ops: readonly (WriteOp | null)[], caller: Caller | undefined): readonly (WriteOp | null)[] {
    const stamped = ops.some(setsTtl) ? ops.map((op) => this.stamped(op)) : ops;
    const hasOwners = this.log.hasOwners && supports(this.log.clusterVersion(), "leaseOwners");
    return caller && hasOwners ? withOwners(stamped, caller) : stamped;
  }

  hasSmallResult(op: WriteOp): boolean {
    return hasSmallResult(op);
  }

  /** Returns the write with the leader's timestamp, if it sets a TTL. `admit` must have just returned null for it. */
  stamped<T extends WriteOp | null>(op: T): T {
    return this.#expiry.stamped(op);
  }

  /**
   * Ends a long poll that a diverged replica may have fed. A poll that starts right after the recalled revisions may
   * belong to such a watch or to a new one. So for `RECALL_MS`, all those polls end as compacted. Their replies wait
   * until that time is over, or their clients would list in a tight loop.
   */
  #recalledPoll(from: number): Compacted | Promise<Compacted> | undefined {
    const { recall } = this.store[Internal.hooks];
    if (recall === undefined || from === 0 || from > recall.served + 1) return undefined;
    const compacted: Compacted = [recall.revision + 1];
    if (from <= recall.revision) return compacted;
    const leftMs = recall.atMs + RECALL_MS - this.log.clock.now();
    return leftMs > 0 ? this.log.clock.sleep(leftMs).then(() => compacted) : undefined;
  }

  /** Adds the last recall to a page, so that the client notices one between two pages. */
  #withRecall(page: ListResult | Compacted): ListResult | Compacted {
    const { recall } = this.store[Internal.hooks];
    if (recall === undefined || page.length === 1) return page;
    const [revision, rows, hasMore, total = 0] = page;
    return [revision, rows, hasMore, total, true, [recall.index, recall.served]];
  }

  /** Does one slice of `skipNewerKeys`, and returns whether all lists have reached their first rows. */
  #skipNewerKeys(queries: readonly Query[]): boolean {
    const maxWork = workDone() + SLICE_WORK;
    for (const query of queries) {
      if (typeof query === "string" || query[0] !== QueryKind.list || this.#skipped.get(query)?.isReady) continue;
      if (workDone() >= maxWork) return false;
      const rest = this.#shortened(query);
      const next = skipNewerKeys(this.store.view, rest);
      this.#skipped.set(query, { rest: next ?? rest, isReady: next === null });
      if (next !== null) return false;
    }
    return true;
  }

  /** Returns a list without the keys that it has skipped. */
  #shortened(query: ListQuery): ListQuery {
    return this.#skipped.get(query)?.rest ?? query;
  }

  #survey([kind, prefix, cursor]: SurveyQuery, caller: Caller | undefined): SurveyPage<unknown> {
    const { view } = this.store;
    if (kind === QueryKind.sizes) return sizesPage(view, prefix, cursor);
    return leasesPage(view, prefix, cursor, { caller, remainingMs: (lease) => this.#expiry.remainingMs(lease) });
  }

  #timeToLive(id: Int64): LeaseTtlResult {
    const lease = this.store.leaseOf(id);
    return lease === undefined ? null : [this.#expiry.remainingMs(lease), lease.ttlMs];
  }

  #indexHistory(): Promise<void> {
    return new Promise((resolve) => {
      const index = (): void => {
        if (!this.log.replica.isReadable) return this.log.replica.whenReadable(index);
        if (this.store.history.index(MAX_INDEXED_AT_ONCE)) return void this.log.clock.setTimeout(index, 0);
        this.#indexing = undefined;
        resolve();
      };
      this.log.clock.setTimeout(index, 0);
    });
  }

  /** Runs the store's deferred work in slices, and yields to the event loop between them. */
  readonly #work = (): void => {
    if (!this.log.replica.isReadable) return this.log.replica.whenReadable(this.#work);
    if (this.store.work()) this.#slicer.defer(this.#work);
  };

  /** Decodes the saved history, one chunk in each turn of the event loop. */
  #decodeHistoryIn(ms: number): void {
    const decode = (): void => {
      if (!this.log.replica.isReadable) return this.log.replica.whenReadable(decode);
      if (this.store.history.decodeSaved()) this.#decodeHistoryIn(0);
    };
    if (!this.#isClosed) this.#decodeTimer = this.log.clock.setTimeout(decode, ms);
  }

  /**
   * Arms the timer that times out idle long polls, while there are any. It also frees the polls of clients that have
   * disappeared.
   */
  #startIdleTimer(): void {
    this.#idleTimer ??= this.log.clock.setTimeout(() => {
      this.#idleTimer = undefined;
      // `turn` gives an empty reply to each poll that was already waiting at its previous call.
      this.store.watchers.turn(this.store.revision + 1);
      if (this.store.watchers.size > 0) this.#startIdleTimer();
    }, IDLE_POLL_MS);
  }
}

/**
 * Whether a query could show a key whose TTL has run out. Keep-alives and watch streams cannot. They must not wait for
 * expiry either, because a lock could be lost meanwhile.
 */
function readsKeys(query: Query | StreamQuery): boolean {
  return typeof query === "string" || !(isForStream(query) || query[0] === QueryKind.renewLease);
}

/**
 * Sets `isByteOrder` in a page, if the order of keys matters for its bounds or for those of the next page. Cluster
 * version 1 has another order (kvraft/keys.ts), so the client must notice an upgrade between two pages.
 */
function withOrder(page: ListResult | Compacted, query: ListQuery): ListResult | Compacted {
  // A result of one element means that the revision is compacted.
  if (page.length === 1) return page;
  const [revision, rows, hasMore, total] = page;
  const bounds = [query[ListQueryAt.from], query[ListQueryAt.to], rows.at(-1)?.[0] ?? ""];
  return bounds.some(dependsOnOrder) ? [revision, rows, hasMore, total ?? 0, true] : page;
}

/**
 * Whether a query is a *probe*: `changes` from revision 0, by which a client learns where a new watch begins, and
 * whether the server has watch streams.
 */
function isProbe(query: Query): boolean {
  return query[0] === QueryKind.changes && query[ChangesQueryAt.from] === 0;
}
