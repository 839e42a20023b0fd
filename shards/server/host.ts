// Handles the requests of one server in a group with shards, outside the replicated state machine. The service calls
// the methods under "requests", which the interface `Host` describes. A request holds three kinds of calls:
//
// - A *routed* call is an ordinary call, wrapped with its shard and epoch. It goes to the `StoreHost` of that shard.
// - A *plain* call has no such wrapping. It goes to the unsharded store's host, or is denied once the group is sharded.
// - The mover's queries ask for the group's report, or for a part of a moving shard's export (its data as a stream).
//
// A *slot* is the group's replicated state of one shard (group-store.ts).

import { SLICE_WORK, workDone } from "../../runtime/index.js";
import { makeService, type Caller, type Service } from "../../labrpc/internal.js";
import { ASK_AGAIN, type Denial, type Host, type Permit } from "../../service/internal.js";
import { ListQueryAt, maxReplyBytesOf, OpKind, QueryAt, QueryKind, SubscribeQueryAt } from "../../kvraft/internal.js";
import { setsTtl, StoreHost, StreamHub, StreamKind, withOwners } from "../../kvraft/internal.js";
import type { KVServerOptions, KvStore, Query, QueryResult, StreamQuery, WriteOp } from "../../kvraft/internal.js";
import { SHARDED } from "../errors.js";
import { isWithinFolder } from "../folders.js";
import { isShardCall, MAP_SHARD, Outcome, RoutedAt, ShardKind, ShardMemberAt } from "../protocol.js";
import type { ExportPart, GroupReport, Routed, ShardCommand, ShardQuery } from "../protocol.js";
import { DiskClaims } from "./disk-claims.js";
import { Confirmations } from "./confirmations.js";
import { Exports } from "./exports.js";
import type { GroupStore } from "./group-store.js";
import { REPAIR_SERVICE, type Peers } from "./peers.js";
import { Recaller } from "./recaller.js";
import type { Slot } from "./slot.js";

/**
 * A part of this size takes a few milliseconds to encode and to install, so other shards of both groups hardly wait.
 */
const PART_BYTES = 256 << 10;
/**
 * A scan of all shards holds one page of each. Together they take about this many bytes, however many shards there are.
 */
const SCAN_BYTES = 16 << 20;
/** How often a call that waits for the group to become sharded is checked again. */
const AWAIT_SHARDS_MS = 50;

type AnyOp = WriteOp | ShardCommand | null;
type AnyQuery = Query | StreamQuery | ShardQuery;
type ExportQuery = Extract<ShardQuery, readonly [typeof ShardKind.export, ...unknown[]]>;

/** A shard that this server serves. */
interface Hosted {
  readonly host: StoreHost;
  readonly epoch: number;
  reads: number;
}

export class ShardHost implements Host<AnyOp, AnyQuery, unknown> {
  readonly partBytes: number;
  readonly diskClaims: DiskClaims;
  /** Returns how many more bytes of state the group's disks can take. */
  diskRoom: () => number = () => Infinity;
  /** Whether plain writes and watches wait while the group is empty and not sharded. */
  awaitsShards = false;
  readonly hosted = new Map<number, Hosted>();
  /**
   * The watch streams of each shard that has stopped serving here. They may still be closing, so `stop` needs them.
   */
  readonly #retired = new Map<number, StreamHub>();
  readonly #exports: Exports;
  readonly #plain: StoreHost;
  readonly #group: GroupStore;
  readonly #options: KVServerOptions;
  readonly #report: () => GroupReport;
  #confirmations: Confirmations | undefined;
  #recaller: Recaller | undefined;

  constructor(plain: StoreHost, group: GroupStore, report: () => GroupReport) {
    const { replica, options } = plain.context;
    this.#plain = plain;
    this.#group = group;
    this.diskClaims = new DiskClaims((shard) => group.slots.get(shard), options.runtime.clock);
    this.#options = options;
    this.#report = report;
    this.partBytes = Math.min(PART_BYTES, maxReplyBytesOf(options) >> 1);
    this.#exports = new Exports(replica.rsm.access, options.runtime, this.partBytes);
    group.onWrite = (store, op, context) => {
      this.#exports.onWrite(store, op, context);
      this.#confirmations?.onWrite(store, op);
    };
  }

  /**
   * Makes this replica check moving shards against its peers (confirmations.ts), and recall (invalidate) the reads that
   * a diverged replica has served (recaller.ts). Returns the RPC service that its peers call for both.
   */
  servePeers(peers: Peers): Service {
    const { replica } = this.#plain.context;
    const { runtime } = this.#options;
    const common = { replica, peers, propose: (command: unknown) => replica.commit(command as WriteOp) };
    const confirmations = new Confirmations({ ...common, exports: this.#exports, runtime });
    const recaller = new Recaller({
      ...common,
      clock: runtime.clock,
      plain: this.#plain,
      shards: this.hosted,
      group: this.#group,
    });
    this.#confirmations = confirmations;
    this.#recaller = recaller;
    this.#group.onDigest = (store, token, isFrozen) => confirmations.onEntry(store, token, isFrozen);
    this.#group.onRecall = (index, revisions) => recaller.onEntry(index, revisions);
    return makeService(REPAIR_SERVICE, {
      Digest: (args) => confirmations.answer(args),
      Recall: (args) => recaller.answer(args),
    });
  }

  onStateChange(): void {
    for (const { host } of this.hosted.values()) host.onStateChange();
    const isLeader = this.#plain.context.replica.leadingTerm !== 0;
    if (!isLeader) this.#exports.clear();
  }

  stop(): void {
    this.#confirmations?.stop();
    this.#recaller?.stop();
    for (const { host } of this.hosted.values()) {
      host.close();
      host.streams.stop();
    }
    for (const streams of this.#retired.values()) streams.stop();
  }

  /**
   * Follows a change of the slots: it closes the hosts of shards that no longer serve, and opens those of new ones. If
   * a log entry has changed one slot, `changed` is its new content, and `old` its previous one, if any.
   */
  onSlots(changed?: Slot, old?: Slot): void {
    const { slots, isSharded } = this.#group;
    if (changed?.state === "frozen") {
      this.#confirmations?.onFrozen(changed.store as KvStore);
    } else if (old?.store !== undefined) {
      // The shard was dropped, replaced, activated or resumed. Any export of its earlier state is obsolete.
      this.#exports.delete(old.store);
      this.#confirmations?.delete(old.store);
    }

    for (const [shard, { host, epoch }] of this.hosted) {
      if (this.#group.serving(shard, epoch) === host.store) continue;
      // A frozen shard's leases must not expire here. Its watches ask again, and learn that it has moved.
      host.close();
      host.releaseWatches();
      this.hosted.delete(shard);
      this.#retired.set(shard, host.streams);
    }

    for (const [shard, { epoch, state, store }] of slots) {
      if (state === "serving" && !this.hosted.has(shard)) {
        this.hosted.set(shard, { host: this.#newHost(shard, epoch, store as KvStore), epoch, reads: 0 });
      }
    }
    if (isSharded) this.#plain.releaseWatches();
  }

  #newHost(shard: number, epoch: number, store: KvStore): StoreHost {
    const { context, streams } = this.#plain;
    const guard = shard === MAP_SHARD ? undefined : this.#options.guard;
    const hub = new StreamHub({ ...this.#options, store, guard, totals: streams.totals });
    const host = new StoreHost(hub, context, (op) => [ShardKind.routed, shard, epoch, op]);

    // A store defers some work, such as garbage collection, until its host runs it. Writes from before this host
    // existed may have left such work, so ask for it now. At epoch 1 the shard is new and has none.
    if (epoch > 1) store.hooks.onWork?.();
    return host;
  }

  #hostedAt([, shard, epoch]: Routed<unknown>): Hosted | undefined {
    const isServing = this.#group.serving(shard, epoch) !== undefined;
    return isServing ? this.hosted.get(shard) : undefined;
  }

  // ---- requests -----------------------------------------------------------------------------------------------------

  /** Denies the plain calls of a request, once the group is sharded. */
  denyUnserved(list: readonly unknown[]): readonly Denial[] | null {
    if (!this.#group.isSharded || !list.some(isPlain)) return null;
    const { enrollment, slots } = this.#group;
    const hasMap = slots.has(MAP_SHARD);
    const why = hasMap
      ? "this store is sharded, and this client cannot route its calls; use connect()"
      : `this group holds shards as "${enrollment?.member[ShardMemberAt.name]}"; connect to the cluster with the shard map instead` +
        (enrollment?.mapAddress ? ` (${enrollment.mapAddress})` : "");
    const needsUpgrade = false;
    const deny = (index: number): Denial => [index, why, needsUpgrade, SHARDED, hasMap];
    return list.flatMap((what, index) => (isPlain(what) ? [deny(index)] : []));
  }

  get #isAwaitingShards(): boolean {
    return this.awaitsShards && !this.#group.isSharded && !this.#group.hasPlainData;
  }

  admit(ops: readonly AnyOp[]): Promise<unknown> | null {
    if (this.#isAwaitingShards && ops.some(isPlain)) return this.#options.runtime.clock.sleep(AWAIT_SHARDS_MS);
    let wait = this.#plain.admit(ops as readonly (WriteOp | null)[]);

    // A new leader holds writes back until it has deleted the keys whose TTL ran out while there was no leader. Only a
    // group that uses `wallClocks` counts that time against a TTL. In any other, no shard has to wait.
    if (wait !== null || this.#plain.context.wallClocks === undefined) return wait;
    // Ask every shard's host, even after one has returned a promise, so that their waits run at the same time.
    for (const op of ops) {
      if (op?.[0] === ShardKind.routed) wait = this.#hostedAt(op)?.host.admit([op[RoutedAt.inner]]) ?? wait;
    }
    return wait;
  }

  /** Adds a time stamp to each routed write that sets a TTL, and the owner to each routed grant of a lease. */
  annotate(ops: readonly AnyOp[], caller: Caller | undefined): readonly AnyOp[] {
    const plain: readonly AnyOp[] = this.#plain.annotate(ops as readonly (WriteOp | null)[], caller);
    if (!plain.some(needsAnnotation)) return plain;
    return plain.map((op) => (needsAnnotation(op) ? this.#annotateRouted(op, caller) : op));
  }

  #annotateRouted(op: Routed<WriteOp>, caller: Caller | undefined): Routed<WriteOp> {
    const [kind, shard, epoch] = op;
    let write = op[RoutedAt.inner];

    const host = this.#hostedAt(op)?.host;
    if (host !== undefined && setsTtl(write)) write = host.stamped(write);

    const needsOwner = write[0] === OpKind.grant && this.#plain.hasOwners;
    if (needsOwner && caller) write = withOwners([write], caller)[0] as WriteOp;
    return [kind, shard, epoch, write];
  }

  hasSmallResult(op: AnyOp): boolean {
    return this.#plain.hasSmallResult(unrouted(op));
  }

  reserveShareOf(op: AnyOp): number | undefined {
    return this.#plain.reserveShareOf(unrouted(op));
  }

  /**
   * Backpressure. It delays the writes to a moving shard if its copy cannot keep up with them. Then it delays the
   * writes that set a TTL, if the deletion of expired keys cannot keep up.
   */
  throttle(ops: readonly AnyOp[]): Promise<Permit | null> | null {
    if (this.#exports.size === 0) return this.#throttleTtls(ops);
    const wait = this.#exports.throttle(ops, (op) =>
      op?.[0] === ShardKind.routed ? this.#group.serving(op[RoutedAt.shard], op[RoutedAt.epoch]) : undefined,
    );
    return wait === null ? this.#throttleTtls(ops) : wait.then(() => this.#throttleTtls(ops));
  }

  #throttleTtls(ops: readonly AnyOp[]): Promise<Permit> | null {
    if (!this.#plain.context.throttle.isActive) return null;
    return this.#plain.throttle(ops.map(unrouted));
  }

  /**
   * Runs after the read barrier. Returns null if the queries can be answered now. If it returns a promise, the service
   * waits for it and then handles the queries again from the start.
   */
  prepare(queries: readonly AnyQuery[]): Promise<unknown> | null {
    if (!this.#group.isSharded) {
      return this.#plain.prepare((queries.some(isShardCall) ? queries.filter(isPlain) : queries) as readonly Query[]);
    }

    // A new leader may learn only from the read barrier that the group is sharded. A resolved promise makes the service
    // retry at once, and `denyUnserved` then denies the plain queries.
    if (queries.some(isPlain)) return Promise.resolve();

    // `workDone` is a running count of the process's work. After one slice of it, yield to the event loop and retry.
    const waits: Promise<unknown>[] = [];
    const maxWork = workDone() + SLICE_WORK;
    for (const query of queries as readonly ShardQuery[]) {
      if (workDone() >= maxWork) return Promise.all([...waits, this.#options.runtime.clock.sleep(0)]);
      if (query[0] !== ShardKind.routed && query[0] !== ShardKind.export) continue;
      const wait =
        query[0] === ShardKind.export
          ? this.#prepareExport(query)
          : this.#hostedAt(query)?.host.prepare([query[RoutedAt.inner] as Query]);
      if (wait) waits.push(wait);
    }
    return waits.length === 0 ? null : Promise.all(waits);
  }

  /** Whether a query reads only past revisions, and so may skip the read barrier. */
  isHistorical(query: AnyQuery): boolean {
    if (!isShardCall(query)) return this.#plain.isHistorical(query);
    return query[0] === ShardKind.routed && this.#hostedAt(query)?.host.isHistorical(query[RoutedAt.inner]) === true;
  }

  /** Whether a query overtakes the leader's backlog, as a keep-alive must. */
  isUrgent(query: AnyQuery): boolean {
    return this.#plain.isUrgent((query[0] === ShardKind.routed ? query[RoutedAt.inner] : query) as Query);
  }

  /** Answers an urgent query ahead of the backlog, or returns undefined if it cannot. */
  answerEarly(query: AnyQuery): QueryResult | undefined {
    if (!isShardCall(query)) return this.#plain.answerEarly(query as Query);
    return query[0] === ShardKind.routed
      ? this.#hostedAt(query)?.host.answerEarly(query[RoutedAt.inner] as Query)
      : undefined;
  }

  answer(query: AnyQuery, caller: Caller | undefined): unknown {
    // Each watch begins with a query for changes. Delay that query while the group is about to become sharded, because
    // a client cannot transfer an open watch stream from the plain store to a shard. `ASK_AGAIN` makes the client
    // repeat the query, so nothing is left waiting here once the client has gone.
    if (this.#isAwaitingShards && query[0] === QueryKind.changes) {
      return this.#options.runtime.clock.sleep(AWAIT_SHARDS_MS).then(() => ASK_AGAIN);
    }
    if (!isShardCall(query)) return this.#plain.answer(query, caller);
    if (query[0] === ShardKind.claim) {
      const [, shard, epoch, bytes] = query;
      return this.diskClaims.claim(shard, epoch, bytes, this.diskRoom());
    }
    if (query[0] === ShardKind.report) return this.#report();
    if (query[0] === ShardKind.export) return this.#export(query);
    return this.#answerRouted(query, caller);
  }

  #answerRouted(query: Routed<Query | StreamQuery>, caller: Caller | undefined): unknown {
    const shard = query[RoutedAt.shard];
    const inner = query[RoutedAt.inner];

    const hosted = this.#hostedAt(query);
    if (hosted === undefined) return this.#group.absenceOf(shard);
    const key = keyOf(inner);
    if (key !== undefined && !this.#group.isInShard(key, shard)) return Outcome.misplaced;

    // Count the reads of data, for the shard's report.
    const isList = typeof inner !== "string" && inner[0] === QueryKind.list;
    if (key !== undefined || isList) hosted.reads++;

    // A list whose prefix spans folders is part of a scan of all shards, so its page gets only a share of the bytes.
    if (isList && !isWithinFolder(inner[ListQueryAt.prefix])) {
      return hosted.host.listPage(inner, SCAN_BYTES / (this.#group.enrollment?.count ?? 1));
    }
    return hosted.host.answer(inner, caller);
  }

  // ---- exports ------------------------------------------------------------------------------------------------------

  #exportable(shard: number, epoch: number): (Slot & { readonly store: KvStore }) | undefined {
    const slot = this.#group.slots.get(shard);
    if (slot?.epoch !== epoch || (slot.state !== "serving" && slot.state !== "frozen")) return undefined;
    return { ...slot, store: slot.store as KvStore };
  }

  /** Delays the read of a part while the other replicas must first confirm the export (confirmations.ts). */
  #prepareExport([, shard, epoch, offset, maxBytes, needsVote]: ExportQuery): Promise<unknown> | null {
    const store = this.#exportable(shard, epoch)?.store;
    const confirmations = this.#confirmations;
    // An export goes unconfirmed if the mover has not asked for a vote, or if the group cannot hold one.
    if (store === undefined || !needsVote || confirmations === undefined) return null;
    if (offset === 0 && this.#exports.voteOn(store) === undefined) return confirmations.begin(store, shard, epoch);
    confirmations.announceCommits();
    return this.#exports.untilVoted(store, offset, maxBytes);
  }

  #export([, shard, epoch, offset, maxBytes, needsVote]: ExportQuery): ExportPart | Outcome {
    const slot = this.#exportable(shard, epoch);
    if (slot === undefined) return Outcome.moved;
    const refusal = needsVote ? this.#confirmations?.refusalOf(slot.store) : undefined;
    return refusal ?? this.#exports.read(slot, offset, maxBytes);
  }
}

function isPlain(what: unknown): boolean {
  return what !== null && !isShardCall(what);
}

/** Returns the write that a routed command carries, or else the command itself. */
function unrouted(op: AnyOp): WriteOp {
  return (op?.[0] === ShardKind.routed ? op[RoutedAt.inner] : op) as WriteOp;
}

function needsAnnotation(op: AnyOp): op is Routed<WriteOp> {
  return op?.[0] === ShardKind.routed && (setsTtl(op[RoutedAt.inner]) || op[RoutedAt.inner][0] === OpKind.grant);
}

/**
 * Returns the key or the prefix that binds a query to one shard. A list has none, because a scan sends it to all
 * shards.
 */
function keyOf(query: Query | StreamQuery): string | undefined {
  if (typeof query === "string") return query;
  if (query[0] === QueryKind.entry || query[0] === QueryKind.changes) return query[QueryAt.key];
  return query[0] === StreamKind.watch || query[0] === StreamKind.awaitPermit ? query[SubscribeQueryAt.key] : undefined;
}
