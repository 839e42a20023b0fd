// Expires leases by the leader's monotonic clock.
//
// Deadlines sit in a heap. Due leases are proposed in batches, with a pause between batches and a bound on those in flight, so a
// million equal TTLs delay neither heartbeats nor clients. From cluster version 2 on the leader also writes checkpoints of the
// lease clock (leases.ts), from which the next leader learns the remaining times. In version 1 each leader restarts every TTL.
//
// From version 3 on, a new leader first catches up: it adds the downtime that a majority's wall clocks confirm to the TTL clock
// (ttl-clock.ts), commits that reading, and expires the keys that are overdue by it. Reads and writes wait until then.

import { ignoreExpected, Internal, type Clock, type TimerHandle } from "../../runtime/index.js";
import { supports, type WallClocks, type ReadableState } from "../../service/internal.js";
import { setsTtl } from "../command-table.js";
import { OpKind, type LeaderOp, type WriteOp } from "../commands.js";
import type { Int64 } from "../etcd-commands.js";
import { withStamp, type Stamp } from "../stamps.js";
import { ttlStartOf } from "../store/ttl-clock.js";
import { Deadlines } from "./deadlines.js";
import { endOrphanLeases, type Writers } from "./orphan-leases.js";
import type { Granted, Leases, LeaseListener } from "../store/leases.js";

export interface LeaseExpiryOptions {
  readonly clock: Clock;
  readonly leases: () => Leases;
  /** The largest entry of the log. Default: no limit. */
  readonly maxEntryBytes?: number;
  /** The term that this server leads; 0 if it does not. */
  readonly leadingTerm: () => number;
  readonly clusterVersion: () => number;
  /** Resolves once everything that is committed is applied here. Rejects if this server stops leading. */
  readonly readBarrier: () => Promise<unknown>;
  /** Resolves once the write is applied. If it rejects within the same term, the write is not in the log. */
  readonly propose: (op: WriteOp | LeaderOp) => Promise<unknown>;
  /** Within a paused transaction, a lease may be missing that its rollback brings back. */
  readonly replica: ReadableState;
  /** Undefined if the store has no users. */
  readonly writers?: Writers | undefined;
  /** Undefined if this server does not count downtime. */
  readonly wallClocks?: WallClocks | undefined;
}

/** One batch expires about this many keys. Cluster version 1 needs an entry for each lease, so its batches are smaller. */
const BATCH_KEYS = 1000;
const V1_BATCH_KEYS = 100;
const BATCH_PAUSE_MS = 5;
const MAX_BATCHES_IN_FLIGHT = 4;
/** The budget per lease id in an expiry entry of the log: nine bytes for the id, and the rest for the entry's other fields. */
const BYTES_PER_ID = 12;
const RETRY_MS = 100;
/** A new leader puts this many leases into its heap at a time. */
const SLICE_LEASES = 16_384;
const MAX_RENEWALS = 4096;
/**
 * The checkpoint interval of the lease clock is this fraction of the shortest remaining TTL, within bounds. A change of leader
 * extends a TTL by up to three such intervals.
 */
const CHECKPOINT_FRACTION = 1 / 10;
const MIN_CHECKPOINT_MS = 250;
const MAX_CHECKPOINT_MS = 30_000;

/** Expires leases while this server leads. It forwards the store's lease events to the `Expiry` of the current term. */
export class LeaseExpiry implements LeaseListener {
  readonly #options: LeaseExpiryOptions;
  #expiry: Expiry | null = null;

  constructor(options: LeaseExpiryOptions) {
    this.#options = options;
  }

  /** Starts or stops expiring leases. Call it whenever this server may have gained or lost leadership. */
  check(): void {
    const term = this.#options.leadingTerm();
    if (term !== (this.#expiry?.term ?? 0)) this.close();
    if (term === 0) return;
    if (this.#options.leases().size > 0) this.#expiry ??= new Expiry(this.#options, term);
    else if (!this.#options.replica.isReadable) this.#options.replica.whenReadable(() => this.check());
  }

  /**
   * Returns null if this leader may serve reads and these writes now. Otherwise it resolves when the caller should check again. The
   * state must have all entries of earlier terms.
   */
  untilCaughtUp(ops: readonly (WriteOp | null)[] = []): Promise<void> | null {
    const { leadingTerm, leases, wallClocks } = this.#options;
    if (wallClocks === undefined || !this.#countsDowntime) return null;
    const needsStamp = ops.some(setsTtl);
    if (needsStamp && !wallClocks.isFresh) return wallClocks.poll();
    if (this.#expiry?.isCaughtUp === true || (!needsStamp && leases().ttlClock.leases === 0)) return null;
    this.check();
    const term = leadingTerm();
    // A deposed server must not answer. It pauses, because the retry of a historical read may skip the barrier that redirects it.
    if (term === 0) return this.#options.clock.sleep(BATCH_PAUSE_MS);
    return (this.#expiry ??= new Expiry(this.#options, term)).catchUp();
  }

  /** Returns a write with a stamp if it sets a TTL. `untilCaughtUp` must have just returned null for it. */
  stamped<T extends WriteOp | null>(op: T): T {
    const stamp = setsTtl(op) && this.#countsDowntime ? this.#expiry?.stamp() : undefined;
    return stamp === undefined ? op : (withStamp(op as WriteOp, stamp) as T);
  }

  get #countsDowntime(): boolean {
    return this.#options.wallClocks !== undefined && supports(this.#options.clusterVersion(), "ttlDowntime");
  }

  /** A server may lead before it has restored the snapshot that it began with. The expiry begins only after that. */
  onReplaced(): void {
    this.check();
  }

  onKept(_id: Int64, _ttlMs: number, lease?: Granted): void {
    if (this.#expiry === null) this.check();
    this.#expiry?.restart(lease as Granted);
  }

  onEnded(_id: Int64, lease?: Granted): void {
    this.#expiry?.deadlines.delete(lease as Granted);
  }

  isEnding(id: Int64): boolean {
    return this.#expiry?.ending.has(id) === true;
  }

  /**
   * Returns null if keep-alives for these leases can be served now. Otherwise it logs their renewal, and resolves when the
   * caller should check again.
   */
  logRenewals(ids: readonly Int64[]): Promise<void> | null {
    const { clusterVersion, leases } = this.#options;
    const expiry = this.#expiry;
    if (!supports(clusterVersion(), "leaseClock")) return null;
    // A server that was deposed after its read barrier cannot log anything. The next barrier redirects the client.
    if (expiry === null) return this.#options.leadingTerm() === 0 ? Promise.resolve() : null;
    const unlogged = ids.flatMap((id) => {
      const lease = leases().get(id);
      return lease === undefined || expiry.ending.has(id) || leases().isRenewing(lease, expiry.term) ? [] : lease;
    });
    return unlogged.length === 0 ? null : expiry.renew(unlogged);
  }

  /** Whether this leader has applied the entries of earlier terms, and a keep-alive for the lease needs no entry. */
  isRenewing(lease: Granted): boolean {
    return this.#expiry !== null && this.#options.leases().isRenewing(lease, this.#expiry.term);
  }

  /** Returns the milliseconds until a lease expires. A new leader that has not scheduled it yet goes by the lease clock. */
  remainingMs(lease: Granted): number {
    const { clock, leases } = this.#options;
    if (this.isEnding(lease.id)) return 0;
    const deadline = this.#expiry?.deadlines.get(lease);
    return Math.max(0, deadline === undefined ? leases().remainingMs(lease, leases().clockMs) : deadline - clock.now());
  }

  timeLeft(lease: Granted): number | undefined {
    if (!supports(this.#options.clusterVersion(), "ttlCalls")) return undefined;
    return Math.min(lease.ttlMs, Math.ceil(this.remainingMs(lease)));
  }

  close(): void {
    this.#expiry?.close();
    this.#expiry = null;
  }
}

/** The deadlines of one term of leadership. */
class Expiry {
  readonly term: number;
  readonly deadlines = new Deadlines();
  /** The leases whose expiry has been proposed. */
  readonly ending = new Set<Int64>();
  /** Whether this leader has committed its reading of the TTL clock, and the expiry of all keys that were overdue at `#start`. */
  isCaughtUp = false;
  readonly #options: LeaseExpiryOptions;
  /**
   * The moment at which this leader had applied all entries of earlier terms, on its monotonic clock, the lease clock and the TTL
   * clock. Null until then.
   */
  #start: { readonly atMs: number; readonly clockMs: number; readonly ttlClockMs: number } | null = null;
  #isScheduled = false;
  /** The wait of the calls that need this leader to catch up, once there is one. */
  #catchingUp: { readonly done: Promise<void>; readonly resolve: () => void } | undefined;
  #hasStamped = false;
  #overdueBatches = 0;
  #isClosed = false;
  readonly #closing = new AbortController();
  #timer: TimerHandle | undefined;
  #timerAt = Infinity;
  #batches = 0;
  #nextBatchAt = 0;
  /** At most one lease clock checkpoint is in flight. leases.ts relies on that, so that no TTL starts before its grant. */
  #isCheckpointing = false;
  #checkpointedAt = -Infinity;
  readonly #createdAt: number;
  readonly #removeAlarm: (() => void) | undefined;
  readonly #renewals = new Set<Int64>();
  #renewalWaiters: (() => void)[] = [];

  constructor(options: LeaseExpiryOptions, term: number) {
    this.#options = options;
    this.term = term;
    this.#createdAt = options.clock.now();
    // A test's fake timers need not stop for a lease that is being renewed, because it will not expire.
    const willExpire = (lease: Granted): boolean => !options.leases().isRenewing(lease, term);
    this.#removeAlarm = options.clock[Internal.fake]?.addAlarm(() => this.deadlines.nextOf(willExpire));
    // Expiry begins after a read barrier. Before it, the state may lack checkpoints and expiries that are already in the log.
    options.readBarrier().then(() => this.#begin(), ignoreExpected);
  }

  #begin(hasPolled = false): void {
    const { clock, clusterVersion, wallClocks, writers } = this.#options;
    if (this.#isClosed || this.#defers(() => this.#begin(hasPolled))) return;
    const leases = this.#options.leases();
    const hasStampedTtls = leases.ttlClock.leases > 0 && supports(clusterVersion(), "ttlDowntime");
    if (!hasPolled && wallClocks !== undefined && hasStampedTtls)
      return void wallClocks.poll().then(() => this.#begin(true));
    if (writers !== undefined) {
      const maxIds = Math.min(BATCH_KEYS, this.#maxIds);
      void endOrphanLeases({ ...this.#options, writers, term: this.term, maxIds }, this.#closing.signal);
    }
    const ttlClockMs = leases.ttlClock.readAt(hasPolled ? (wallClocks as WallClocks).earliestMs() : 0);
    // A test may have advanced its fake timers between the first grant and the end of the read barrier.
    const atMs = clock[Internal.fake]?.isInUse === true ? this.#createdAt : clock.now();
    const start = (this.#start = { atMs, clockMs: leases.clockMs, ttlClockMs });
    const all = leases.list();
    const schedule = (from: number): void => {
      if (this.#isClosed || this.#defers(() => schedule(from))) return;
      for (const lease of all.slice(from, from + SLICE_LEASES)) {
        if (lease.slot < 0 || this.deadlines.has(lease) || this.ending.has(lease.id)) continue;
        this.deadlines.set(lease, start.atMs + leases.remainingMs(lease, start.clockMs, ttlClockMs));
        // A shard loses its TTL clock in a group below cluster version 3. A renewal moves its TTLs to the lease clock.
        if ((ttlStartOf(lease.epoch) ?? 0) > ttlClockMs) this.#renewals.add(lease.id);
      }
      if (from + SLICE_LEASES < all.length) return void clock.setTimeout(() => schedule(from + SLICE_LEASES), 0);
      this.#isScheduled = true;
      this.#goOn();
    };
    schedule(0);
  }

  /** Resolves once `isCaughtUp` is true, or the term has ended. */
  catchUp(): Promise<void> {
    if (this.#catchingUp !== undefined) return this.#catchingUp.done;
    let resolve = (): void => {};
    const done = new Promise<void>((settle) => (resolve = settle));
    this.#catchingUp = { done, resolve };
    this.#goOn();
    return done;
  }

  /** Reads the TTL clock. It rounds up, so that no TTL starts before its write. */
  stamp(): Stamp | undefined {
    const { clock, wallClocks } = this.#options;
    if (this.#start === null) return undefined;
    const clockMs = this.#start.ttlClockMs + Math.floor(clock.now() - this.#start.atMs) + 1;
    return [this.term, clockMs, wallClocks?.latestMs() ?? 0];
  }

  /** Takes the next step of catching up, if calls wait for that, and arms the timer. */
  #goOn(): void {
    if (this.#catchingUp !== undefined && this.#isScheduled && !this.#isClosed && !this.isCaughtUp) {
      if (!this.#hasStamped && !this.#isCheckpointing) void this.#checkpoint(this.#options.clock.now());
      this.isCaughtUp = this.#hasStamped && this.#overdueBatches === 0 && !this.#hasOverdue;
      if (this.isCaughtUp) this.#catchingUp.resolve();
    }
    this.#arm();
  }

  get #hasOverdue(): boolean {
    return this.deadlines.next <= (this.#start?.atMs ?? -Infinity);
  }

  #defers(resume: () => void): boolean {
    const { replica } = this.#options;
    if (replica.isReadable) return false;
    replica.whenReadable(resume);
    return true;
  }

  /** Resets a lease's deadline to its full TTL from now. */
  restart(lease: Granted): void {
    if (this.#start === null || this.ending.has(lease.id)) return;
    this.deadlines.set(lease, this.#options.clock.now() + lease.ttlMs);
    this.#arm();
  }

  renew(leases: readonly Granted[]): Promise<void> {
    return new Promise((resolve) => {
      this.#renewalWaiters.push(resolve);
      for (const lease of leases) {
        this.#renewals.add(lease.id);
        this.restart(lease);
      }
    });
  }

  close(): void {
    this.#isClosed = true;
    this.#closing.abort();
    this.#removeAlarm?.();
    if (this.#timer !== undefined) this.#options.clock.clearTimeout(this.#timer);
    for (const resolve of this.#renewalWaiters.splice(0)) resolve();
    this.#catchingUp?.resolve();
  }

  get #maxIds(): number {
    return Math.max(1, Math.floor((this.#options.maxEntryBytes ?? Infinity) / BYTES_PER_ID));
  }

  get #batchAt(): number {
    return this.#batches < MAX_BATCHES_IN_FLIGHT ? Math.max(this.deadlines.next, this.#nextBatchAt) : Infinity;
  }

  #checkpointAt(nowMs: number): number {
    const leases = this.#options.leases();
    if (this.#start === null || this.#isCheckpointing) return Infinity;
    if (this.#renewalWaiters.length > 0 || this.#renewals.size > 0) return nowMs;
    if (leases.size === 0) return Infinity;
    // Cluster version 1 has no lease clock checkpoints. Keep the timer running anyway, to notice an upgrade during this term.
    if (!supports(this.#options.clusterVersion(), "leaseClock"))
      return Math.max(this.#checkpointedAt, this.#start.atMs) + MAX_CHECKPOINT_MS;
    if (leases.term < this.term) return nowMs;
    if (!leases.needsClock) return Infinity;
    // A new leader writes checkpoints more often, so that TTLs also run out in a cluster that keeps restarting.
    const spanMs = Math.min(this.deadlines.next - this.#checkpointedAt, this.#checkpointedAt - this.#start.atMs);
    return (
      this.#checkpointedAt + Math.min(Math.max(spanMs * CHECKPOINT_FRACTION, MIN_CHECKPOINT_MS), MAX_CHECKPOINT_MS)
    );
  }

  /** Arms the single timer, which only ever moves earlier. If it fires too early, it is armed again. */
  #arm(): void {
    const { clock } = this.#options;
    if (this.#options.leases().size === 0 && this.#defers(() => this.#arm())) return;
    const now = clock.now();
    const at = Math.min(this.#batchAt, this.#checkpointAt(now));
    if (this.#isClosed || at >= this.#timerAt) return;
    if (this.#timer !== undefined) clock.clearTimeout(this.#timer);
    this.#timerAt = at;
    this.#timer = clock.setTimeout(this.#onTimer, Math.max(0, at - now));
  }

  readonly #onTimer = (): void => {
    this.#timer = undefined;
    if (this.#isClosed || this.#defers(this.#onTimer)) return;
    this.#timerAt = Infinity;
    const now = this.#options.clock.now();
    if (this.#checkpointAt(now) <= now) void this.#checkpoint(now);
    if (this.#batchAt <= now) void this.#expire(now);
    this.#arm();
  };

  async #expire(nowMs: number): Promise<void> {
    const { clusterVersion, propose } = this.#options;
    const isBatched = supports(clusterVersion(), "leaseClock");
    const isOverdue = this.#hasOverdue;
    const ids: Int64[] = [];
    let capacity = Math.min(isBatched ? BATCH_KEYS : V1_BATCH_KEYS, this.#maxIds);
    while (capacity > 0 && this.deadlines.next <= nowMs) {
      const lease = this.deadlines.first as Granted;
      this.deadlines.delete(lease);
      this.ending.add(lease.id);
      ids.push(lease.id);
      capacity -= Math.max(1, lease.keyCount);
    }
    this.#batches++;
    if (isOverdue) this.#overdueBatches++;
    // Fake time would never reach the end of a pause.
    this.#nextBatchAt = nowMs + (this.#options.clock[Internal.fake]?.isInUse === true ? 0 : BATCH_PAUSE_MS);
    const ops = isBatched
      ? [[OpKind.expire, this.term, ids] as const]
      : ids.map((id) => [OpKind.revoke, id as number] as const);
    const applied = await Promise.all(ops.map((op) => propose(op).then(() => true, ignoreExpected)));
    this.#endBatch(ids, isBatched && applied[0] === true, isOverdue);
  }

  #endBatch(ids: readonly Int64[], wasApplied: boolean, isOverdue: boolean): void {
    const { clock, leases } = this.#options;
    if (this.#isClosed || this.#defers(() => this.#endBatch(ids, wasApplied, isOverdue))) return;
    this.#batches--;
    if (isOverdue) this.#overdueBatches--;
    for (const id of ids) {
      this.ending.delete(id);
      const left = leases().get(id);
      if (left === undefined) continue;
      // After an applied expiry, this is a new lease: etcd's clients choose ids. Otherwise the expiry was refused because of
      // overload or a leadership transfer, and is retried.
      if (wasApplied) this.restart(left);
      else if (!isOverdue) this.deadlines.set(left, clock.now() + RETRY_MS);
      else {
        // The lease must still count as overdue, so the pause before the retry cannot come from its deadline.
        this.deadlines.set(left, -Infinity);
        this.#nextBatchAt = clock.now() + RETRY_MS;
      }
    }
    this.#goOn();
  }

  async #checkpoint(nowMs: number): Promise<void> {
    const { clock, clusterVersion, leases, propose } = this.#options;
    this.#checkpointedAt = nowMs;
    if (this.#start === null || !supports(clusterVersion(), "leaseClock")) return;
    const renewed = [...this.#renewals].slice(0, Math.min(MAX_RENEWALS, this.#maxIds));
    for (const id of renewed) this.#renewals.delete(id);
    const waiters = this.#renewalWaiters;
    this.#renewalWaiters = [];
    this.#isCheckpointing = true;
    const clockMs = this.#start.clockMs + Math.floor(nowMs - this.#start.atMs);
    const op: LeaderOp = [OpKind.checkpoint, this.term, clockMs, renewed];
    const isNeeded = leases().ttlClock.leases > 0 || (this.#catchingUp !== undefined && !this.#hasStamped);
    const stamp = isNeeded && supports(clusterVersion(), "ttlDowntime") ? this.stamp() : undefined;
    await propose(stamp === undefined ? op : withStamp(op, stamp)).then(
      () => void (this.#hasStamped ||= stamp !== undefined),
      (error: unknown) => {
        ignoreExpected(error);
        return this.#isClosed ? undefined : clock.sleep(RETRY_MS);
      },
    );
    this.#isCheckpointing = false;
    for (const resolve of waiters) resolve();
    this.#goOn();
  }
}
