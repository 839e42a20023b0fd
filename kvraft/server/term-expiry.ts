// Expires leases, and keys with a TTL, during one term of leadership. lease-expiry.ts creates a `TermExpiry` for each
// term. It has three jobs, which share one timer.
//
// **Expiring.** The leader keeps each lease's deadline on its monotonic clock. When leases are due, it proposes a log
// entry that deletes them.
//
// **Checkpoints**, from cluster version 2 on. The next leader must learn how much time each lease has left. So the
// store has a replicated *lease clock*, the time for which the cluster has had a leader, and this leader advances it
// with *checkpoint* entries. A checkpoint also logs *renewals*: each lease's first keep-alive in this term. The next
// leader gives a renewed lease its full TTL. In cluster version 1, it does so for every lease.
//
// **Catching up**, from cluster version 3 on. A key's TTL must also run during *downtime*, while there is no leader. So
// it counts by a second replicated clock, the *TTL clock* (leader-time.ts). Before a new leader serves reads and
// writes, it
//   1. asks a majority's wall clocks how long the downtime was, and sets the deadlines by that (`#areDeadlinesSet`),
//   2. commits a checkpoint with a *stamp*, which is its reading of the TTL clock (`#isDowntimeCommitted`),
//   3. and expires the keys that are overdue by that reading (`isCaughtUp`).
// From version 4 on, it goes back to step 1 whenever it finds more downtime, as after a suspend of its machine. After a
// *pause*, in which its process was frozen, it repeats only step 3.
//
// For example, a key is due at 10 s. The timer fires then and proposes its expiry, which deletes the key one sync
// later.
// - If the disks stall, the timer is still on time, so calls go on. From 12 s on, reads of that key wait (`isOverdue`).
// - If the process is frozen from 9 s to 15 s, the timer is late. The leader then catches up: all calls wait until the
//   keys that were due by 15 s are gone.

import { ignoreExpected, Internal, type Clock, type TimerHandle } from "../../runtime/index.js";
import { supports, type WallClocks, type ReadableState } from "../../service/internal.js";
import { OpKind, type LeaderOp, type WriteOp } from "../commands.js";
import type { Int64 } from "../etcd-commands.js";
import { withStamp, type Stamp } from "../stamps.js";
import { Deadlines } from "./deadlines.js";
import { LeaderTime } from "./leader-time.js";
import { endOrphanLeases, type Writers } from "./orphan-leases.js";
import { LATE_MS, type TtlThrottle } from "./ttl-throttle.js";
import type { Granted, Leases } from "../store/leases/leases.js";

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
  /**
   * Whether this leader is *fenced*: once it has passed its read barrier, an expiry that an earlier leader has proposed
   * can no longer take effect. Raft guarantees that, but Paxos may still choose such an entry later. It is called once
   * a leader has leases. Default: false.
   */
  readonly isFenced?: () => boolean;
  /**
   * Says when the store may be read. A long transaction is applied in slices, and between two of them a lease may be
   * missing and yet return with a rollback. So expiry waits until no entry is half applied.
   */
  readonly replica: ReadableState;
  /** Undefined if the store has no users. */
  readonly writers?: Writers | undefined;
  /** Undefined if this server does not count downtime. */
  readonly wallClocks?: WallClocks | undefined;
  readonly throttle?: TtlThrottle;
  /** Returns an upper bound for what an inherited lease has left, from a source outside the log. */
  readonly maxRemainingMs?: (lease: Granted) => number;
}

/**
 * One batch expires about this many keys. Cluster version 1 needs an entry for each lease, so its batches are smaller.
 */
const BATCH_KEYS = 1000;
const V1_BATCH_KEYS = 100;
/** Batches grow up to this size if writers add leases faster than the batches in flight can expire them. */
const MAX_BATCH_KEYS = 16_000;
const BATCH_PAUSE_MS = 5;
const MAX_BATCHES_IN_FLIGHT = 4;
/**
 * The budget per lease id in an expiry entry of the log: nine bytes for the id, and the rest for the entry's other
 * fields.
 */
const BYTES_PER_ID = 12;
const RETRY_MS = 100;
/**
 * A new leader schedules this many leases at a time. The TTLs of keys are stored in pages, and one page counts as
 * `PAGE_LEASES` leases.
 */
const SLICE_LEASES = 16_384;
const PAGE_LEASES = 64;
/** The most renewals that one checkpoint logs. */
const MAX_RENEWALS = 4096;
/**
 * The interval between checkpoints is this fraction of the shortest remaining TTL, within the bounds below. The first
 * failover after a renewal restores a lease's full TTL, and each later failover extends it by up to three intervals.
 */
const CHECKPOINT_FRACTION = 1 / 10;
const MIN_CHECKPOINT_MS = 250;
const MAX_CHECKPOINT_MS = 30_000;
/** No timer fires when a system resumes, so an idle leader checks for a suspend at this interval. */
const CLOCK_CHECK_MS = 1000;
/** A timer that is later than this shows that the process was frozen, or its event loop blocked. */
const PAUSE_MS = 1000;
/** A key can be read for this long after its deadline, so that an ordinary expiry delays no read. */
const READ_GRACE_MS = 2000;

const maxIdsIn = (maxEntryBytes = Infinity): number => Math.max(1, Math.floor(maxEntryBytes / BYTES_PER_ID));

/** Returns the number of leases that expiry may have in flight. */
export function expiryWindowOf(maxEntryBytes: number): number {
  return MAX_BATCHES_IN_FLIGHT * Math.min(BATCH_KEYS, maxIdsIn(maxEntryBytes));
}

/** The deadlines of one term of leadership. */
export class TermExpiry {
  readonly term: number;
  readonly deadlines = new Deadlines(
    () => this.#options.leases().ttls,
    () => this.#ttlOrigin,
  );
  /** Whether all three steps of catching up are done, so that reads and writes need not wait. */
  isCaughtUp = false;
  readonly #options: LeaseExpiryOptions;
  /** Null until this leader has applied all entries of earlier terms. */
  #time: LeaderTime | null = null;
  /** The machine's total suspended time when this leader last began to count downtime. */
  #suspendedMs: number;
  /** When the last pause of this process ended. */
  #resumedAt = -Infinity;
  /** Whether the deadlines of all inherited leases are set, and include the latest count of downtime. */
  #areDeadlinesSet = false;
  /** The promise on which calls wait for `isCaughtUp`. Catching up is lazy: step 2 begins only once this is set. */
  #catchUpWait: { readonly done: Promise<void>; readonly resolve: () => void } | undefined;
  /** Whether a checkpoint has committed the latest count of downtime. */
  #isDowntimeCommitted = false;
  #isClosed = false;
  readonly #closing = new AbortController();
  #timer: TimerHandle | undefined;
  /** When the timer is due, or Infinity if it is not armed. */
  #timerAt = Infinity;
  /** The earliest deadline in each batch in flight, oldest batch first. */
  readonly #batches: number[] = [];
  #batchKeys = BATCH_KEYS;
  /**
   * Whether the last batch had no room for all due leases. If all of them did fit, any lag comes from the log, not from
   * writers.
   */
  #hasBacklog = false;
  /** Counts the deadlines that were set. */
  #restarts = 0;
  #nextBatchAt = 0;
  /**
   * At most one lease clock checkpoint is in flight. store/leases/leases.ts relies on that, so that no TTL starts
   * before its grant.
   */
  #isCheckpointing = false;
  #checkpointedAt = -Infinity;
  readonly #createdAt: number;
  /** If false, an earlier leader's expiry can undo a keep-alive until this term's first checkpoint is applied. */
  readonly #beganFenced: boolean;
  readonly #removeAlarm: (() => void) | undefined;
  /** The leases whose renewal is not applied yet, oldest first. Each checkpoint carries the first `#maxRenewals`. */
  readonly #renewals = new Set<Int64>();
  readonly #renewalWaiters: (() => void)[] = [];

  constructor(options: LeaseExpiryOptions, term: number) {
    this.#options = options;
    this.term = term;
    this.#suspendedMs = options.wallClocks?.suspendedMs ?? 0;
    this.#createdAt = options.clock.now();
    this.#beganFenced = options.isFenced?.() === true;
    // A test's fake timers need not stop for a lease that is being renewed, because it will not expire.
    const willExpire = (lease: Granted): boolean => !options.leases().isRenewing(lease, term);
    this.#removeAlarm = options.clock[Internal.fake]?.addAlarm(() => this.deadlines.nextOf(willExpire));
    // Expiry begins after a read barrier. Before it, the state may lack checkpoints and expiries that are already in
    // the log.
    options.readBarrier().then(() => this.#begin(), ignoreExpected);
  }

  #begin(hasPolled = false): void {
    const { clock, clusterVersion, wallClocks, writers } = this.#options;
    if (this.#isClosed || this.#defers(() => this.#begin(hasPolled))) return;
    const leases = this.#options.leases();
    const hasStampedTtls = leases.ttlClock.leases > 0 && supports(clusterVersion(), "ttlDowntime");
    if (!hasPolled && wallClocks !== undefined && hasStampedTtls) {
      return void wallClocks.poll().then(() => this.#begin(true));
    }
    // Leases without keys are ended if their owners may no longer write.
    if (writers !== undefined) {
      const maxIds = Math.min(BATCH_KEYS, this.#maxIds);
      void endOrphanLeases({ ...this.#options, writers, term: this.term, maxIds }, this.#closing.signal);
    }
    const earliestMs = hasPolled ? (wallClocks as WallClocks).earliestMs() : 0;
    // A test may have advanced its fake timers between the first grant and the end of the read barrier.
    const atMs = clock[Internal.fake]?.isInUse === true ? this.#createdAt : clock.now();
    const time = (this.#time = new LeaderTime(leases, wallClocks, atMs, earliestMs));
    this.#runScan(this.#inherit(time, leases.ttls.all(time.firstTtlClockMs)));
  }

  /** Schedules the leases of earlier terms. Each step yields its work, as a number of leases. */
  *#inherit(time: LeaderTime, ttlsWithLostClock: Iterable<Granted>): Generator<number> {
    for (const lease of this.#options.leases().objects.slice()) {
      if (this.#isLive(lease) && this.deadlines.get(lease) === undefined) {
        const latest = this.#options.clock.now() + (this.#options.maxRemainingMs?.(lease) ?? Infinity);
        this.deadlines.set(lease, Math.min(time.inheritedDeadlineOf(lease), latest));
        if (time.hasLostClock(lease)) this.#renewals.add(lease.id);
      }
      yield 1;
    }
    // These TTLs seem to start in the future, because their shard has lost its TTL clock in a group below cluster
    // version 3. A renewal makes them count by the lease clock instead.
    for (const { id } of ttlsWithLostClock) {
      this.#renewals.add(id);
      yield 1;
    }
    yield* this.#reorderTtls();
  }

  /** Moves deadlines earlier by the downtime that was just counted. It yields its work as `#inherit` does. */
  *#countDowntime(time: LeaderTime): Generator<number> {
    for (const lease of this.#options.leases().objects.slice()) {
      const deadline = time.countedDeadlineOf(lease);
      if (this.#isLive(lease) && deadline < (this.deadlines.get(lease) ?? Infinity)) {
        this.deadlines.set(lease, deadline);
      }
      yield 1;
    }
    yield* this.#reorderTtls();
  }

  *#reorderTtls(): Generator<number> {
    for (const _ of this.#options.leases().ttls.reorder()) yield PAGE_LEASES;
  }

  /** Whether a lease still exists (its `slot` in the lease table is not -1), and its expiry has not been proposed. */
  #isLive({ id, slot }: Granted): boolean {
    return slot >= 0 && !this.deadlines.ending.has(id);
  }

  /** Runs the steps in slices, and then goes on catching up. */
  #runScan(steps: Generator<number>): void {
    if (this.#isClosed || this.#defers(() => this.#runScan(steps))) return;
    for (let work = 0, step = steps.next(); step.done !== true; step = steps.next()) {
      work += step.value;
      if (work >= SLICE_LEASES) return void this.#options.clock.setTimeout(() => this.#runScan(steps), 0);
    }
    this.#areDeadlinesSet = true;
    this.#advance();
  }

  /** A stamp is rounded up, but a test that advances its fake timers by exactly the TTL expects the key to be gone. */
  get #ttlOrigin(): number {
    const roundingMs = this.#options.clock[Internal.fake]?.isInUse === true ? 1 : 0;
    return this.#time === null ? Infinity : this.#time.ttlOrigin - roundingMs;
  }

  /**
   * Detects a pause of this process by the timer being late. After a pause, a waiting call may run before the timer
   * does, so each call checks this too.
   */
  #checkPause(): void {
    const now = this.#options.clock.now();
    if (now - Math.max(this.#timerAt, this.#resumedAt) <= PAUSE_MS) return;
    this.#resumedAt = now;
    this.#holdIfOverdue();
  }

  /** Makes calls wait again if a lease was due by the end of the last pause or downtime. */
  #holdIfOverdue(): void {
    if (!this.isCaughtUp || !this.#hasOverdue) return;
    this.#catchUpWait = undefined;
    this.isCaughtUp = false;
  }

  /**
   * Starts to catch up again after a pause, if the machine was suspended, or if wall clocks that were behind have been
   * corrected.
   */
  checkClocks(): void {
    this.#checkPause();
    const { clock, wallClocks } = this.#options;
    const time = this.#time;
    if (wallClocks === undefined || time === null || !this.#areDeadlinesSet || !this.#supportsRecount) return;
    const { suspendedMs } = wallClocks;
    const wasSuspended = suspendedMs > this.#suspendedMs;
    if (!wasSuspended && !time.isCorrected(clock.now())) return;
    this.#suspendedMs = suspendedMs;
    if (this.isCaughtUp) this.#catchUpWait = undefined;
    this.isCaughtUp = this.#areDeadlinesSet = false;
    void this.catchUp();
    void this.#recount(time, wallClocks, wasSuspended);
  }

  async #recount(time: LeaderTime, wallClocks: WallClocks, wasSuspended: boolean): Promise<void> {
    // The first call may join a poll whose answers are from before the suspend.
    await wallClocks.poll();
    if (!this.#isClosed) await wallClocks.poll();
    if (this.#isClosed) return;
    time.recount(this.#options.clock.now(), wasSuspended);
    this.#isDowntimeCommitted = false;
    this.#runScan(this.#countDowntime(time));
  }

  /** From cluster version 4 on, each TTL has a wall-clock deadline, so that downtime can be counted more than once. */
  get #supportsRecount(): boolean {
    return supports(this.#options.clusterVersion(), "ttlDeadlines");
  }

  /** Resolves once `isCaughtUp` is true, or the term has ended. */
  catchUp(): Promise<void> {
    if (this.#catchUpWait !== undefined) return this.#catchUpWait.done;
    let resolve = (): void => {};
    const done = new Promise<void>((settle) => (resolve = settle));
    this.#catchUpWait = { done, resolve };
    this.#advance();
    return done;
  }

  /** Returns the stamp for a write that sets a TTL, or undefined if this leader has not read its clocks yet. */
  stamp(): Stamp | undefined {
    return this.#time?.stamp(this.term, this.#options.clock.now());
  }

  /** Returns the stamp of a checkpoint, if it needs one. The first after a count of downtime carries the result. */
  #checkpointStamp(time: LeaderTime): Stamp | undefined {
    const { clock, clusterVersion, leases, wallClocks } = this.#options;
    const isNeeded = leases().ttlClock.leases > 0 || (this.#catchUpWait !== undefined && !this.#isDowntimeCommitted);
    if (!isNeeded || !supports(clusterVersion(), "ttlDowntime")) return undefined;
    const stamp = time.stamp(this.term, clock.now());
    const confirmed = wallClocks === undefined ? null : time.confirmed;
    if (this.#isDowntimeCommitted || !this.#supportsRecount || confirmed === undefined) return stamp;
    const [term, clockMs, wallMs] = stamp;
    return [term, clockMs, wallMs, confirmed];
  }

  /**
   * How long the earliest lease that still exists is overdue. The time before this leader could expire it does not
   * count.
   */
  get lagMs(): number {
    const dueAt = Math.max(this.#earliestDeadline, this.#time?.countedAt ?? Infinity);
    return Math.max(0, this.#options.clock.now() - dueAt);
  }

  /** Includes the leases whose expiry is in flight. */
  get #earliestDeadline(): number {
    return Math.min(this.deadlines.next, ...this.#batches);
  }

  /**
   * Whether expiry is so late that reads must check `isOverdue`. During a mass expiry they need not, because one read
   * could have to wait for all the batches.
   */
  get holdsReads(): boolean {
    return !this.#hasBacklog && this.lagMs > READ_GRACE_MS;
  }

  /** Whether a lease's deadline is so long past that its key must not be read. */
  isOverdue(lease: Granted): boolean {
    const deadline = this.deadlines.ending.get(lease.id) ?? this.deadlines.get(lease) ?? Infinity;
    return this.#options.clock.now() - deadline > READ_GRACE_MS;
  }

  /** Tells the throttle of new TTLs whether expiry is late, and how many leases it has just ended. */
  #reportLag(expired = 0): void {
    this.#options.throttle?.report(this, !this.#isClosed && this.#hasBacklog && this.lagMs > LATE_MS, expired);
  }

  /** Takes the next step of catching up, if calls wait for that, and arms the timer. */
  #advance(): void {
    if (this.#catchUpWait !== undefined && this.#areDeadlinesSet && !this.#isClosed && !this.isCaughtUp) {
      if (!this.#isDowntimeCommitted && !this.#isCheckpointing) void this.#checkpoint(this.#options.clock.now());
      this.isCaughtUp = this.#isDowntimeCommitted && !this.#hasOverdue;
      if (this.isCaughtUp) this.#catchUpWait.resolve();
    }
    this.#armTimer();
  }

  /** Catching up must expire the leases that were due by this time: the end of the last pause or downtime. */
  get #catchUpTo(): number {
    return Math.max(this.#resumedAt, this.#time?.countedAt ?? -Infinity);
  }

  get #hasOverdue(): boolean {
    return this.#earliestDeadline <= this.#catchUpTo;
  }

  /** If an entry is half applied, returns true and calls `resume` once the state is readable. */
  #defers(resume: () => void): boolean {
    const { replica } = this.#options;
    if (replica.isReadable) return false;
    replica.whenReadable(resume);
    return true;
  }

  /** Resets a lease's deadline to its full TTL from now. */
  restart(lease: Granted): void {
    if (this.#time === null || this.deadlines.ending.has(lease.id)) return;
    this.#restarts++;
    // A write that was in flight during a suspend has already used some of its TTL.
    const countedDeadline = this.#time.countedDeadlineOf(lease);
    this.deadlines.set(lease, Math.min(this.#options.clock.now() + lease.ttlMs, countedDeadline));
    if (countedDeadline <= this.#resumedAt) this.#holdIfOverdue();
    this.#armTimer();
  }

  /**
   * Logs renewals. Returns null if their keep-alives need not wait for that: the checkpoint in flight takes no time
   * from these leases, and the next one renews them. Otherwise it resolves when the caller should check again.
   */
  renew(leases: readonly Granted[]): Promise<void> | null {
    for (const lease of leases) {
      this.#renewals.add(lease.id);
      this.restart(lease);
    }
    const keepFullTtl = leases.every((lease) => this.#options.leases().keepsFullTtl(lease, this.term));
    const isFenced = this.#beganFenced || this.#options.leases().term === this.term;
    if (isFenced && keepFullTtl && this.#renewals.size <= this.#maxRenewals) return null;
    return new Promise((resolve) => this.#renewalWaiters.push(resolve));
  }

  close(): void {
    this.#isClosed = true;
    this.#closing.abort();
    this.#reportLag();
    for (const id of this.deadlines.ending.keys()) this.deadlines.release(id);
    this.#removeAlarm?.();
    if (this.#timer !== undefined) this.#options.clock.clearTimeout(this.#timer);
    for (const resolve of this.#renewalWaiters.splice(0)) resolve();
    this.#catchUpWait?.resolve();
  }

  get #maxIds(): number {
    return maxIdsIn(this.#options.maxEntryBytes);
  }

  get #maxRenewals(): number {
    return Math.min(MAX_RENEWALS, this.#maxIds);
  }

  get #batchAt(): number {
    return this.#batches.length < MAX_BATCHES_IN_FLIGHT ? Math.max(this.deadlines.next, this.#nextBatchAt) : Infinity;
  }

  /** Returns when the next checkpoint is due, or Infinity if none is needed or possible now. */
  #checkpointAt(nowMs: number): number {
    const leases = this.#options.leases();
    if (this.#time === null || this.#isCheckpointing) return Infinity;
    if (this.#renewals.size > 0) return nowMs;
    if (leases.size === 0) return Infinity;
    // Cluster version 1 has no lease clock checkpoints. Keep the timer running anyway, to notice an upgrade during this
    // term.
    if (!supports(this.#options.clusterVersion(), "leaseClock")) {
      return Math.max(this.#checkpointedAt, this.#time.startedAt) + MAX_CHECKPOINT_MS;
    }
    if (leases.term < this.term) return nowMs;
    if (!leases.needsClock) return Infinity;
    // A new leader writes checkpoints more often, so that TTLs also run out in a cluster that keeps restarting.
    const spanMs = Math.min(this.deadlines.next - this.#checkpointedAt, this.#checkpointedAt - this.#time.startedAt);
    return (
      this.#checkpointedAt + Math.min(Math.max(spanMs * CHECKPOINT_FRACTION, MIN_CHECKPOINT_MS), MAX_CHECKPOINT_MS)
    );
  }

  /** Returns when to look for a suspend or corrected wall clocks next, or Infinity if no TTL depends on that. */
  #clockCheckAt(nowMs: number): number {
    const { leases, wallClocks } = this.#options;
    const isNeeded = wallClocks !== undefined && leases().ttlClock.leases > 0 && this.#supportsRecount;
    return isNeeded ? nowMs + CLOCK_CHECK_MS : Infinity;
  }

  /** Arms the single timer, which only ever moves earlier. If it fires too early, it is armed again. */
  #armTimer(): void {
    const { clock } = this.#options;
    if (this.#options.leases().size === 0 && this.#defers(() => this.#armTimer())) return;
    const now = clock.now();
    // Work may be long due because it has waited for the disk. A time in the past would look like a pause.
    const at = Math.max(now, Math.min(this.#batchAt, this.#checkpointAt(now), this.#clockCheckAt(now)));
    if (this.#isClosed || at >= this.#timerAt) return;
    if (this.#timer !== undefined) clock.clearTimeout(this.#timer);
    this.#timerAt = at;
    this.#timer = clock.setTimeout(this.#onTimer, at - now);
  }

  readonly #onTimer = (): void => {
    this.#timer = undefined;
    if (this.#isClosed || this.#defers(this.#onTimer)) return;
    this.checkClocks();
    this.#timerAt = Infinity;
    const now = this.#options.clock.now();
    if (this.#checkpointAt(now) <= now) void this.#checkpoint(now);
    if (this.#batchAt <= now) void this.#expire(now);
    this.#reportLag();
    this.#armTimer();
  };

  /**
   * Proposes an entry, and sizes the batches so that those in flight end twice as many leases as were added meanwhile.
   */
  #propose(op: WriteOp | LeaderOp): Promise<unknown> {
    const before = this.#restarts;
    const applied = this.#options.propose(op);
    const resize = (): void => {
      const wanted = Math.ceil((2 * (this.#restarts - before)) / MAX_BATCHES_IN_FLIGHT);
      this.#batchKeys = Math.min(Math.max(this.#batchKeys, wanted), MAX_BATCH_KEYS);
    };
    applied.then(resize, () => {});
    return applied;
  }

  /** Proposes the expiry of one batch of due leases. */
  async #expire(nowMs: number): Promise<void> {
    const { clusterVersion } = this.#options;
    const isBatched = supports(clusterVersion(), "leaseClock");
    const dueAt = this.deadlines.next;
    const maxKeys = isBatched ? this.#batchKeys : V1_BATCH_KEYS;
    const ids = this.deadlines.takeDue(nowMs, Math.min(maxKeys, this.#maxIds));
    this.#hasBacklog = this.deadlines.next <= nowMs;
    if (ids.length === 0) return this.#advance();
    this.#batches.push(dueAt);
    // Fake time would never reach the end of a pause.
    this.#nextBatchAt = nowMs + (this.#options.clock[Internal.fake]?.isInUse === true ? 0 : BATCH_PAUSE_MS);
    const ops = isBatched
      ? [[OpKind.expire, this.term, ids] as const]
      : ids.map((id) => [OpKind.revoke, id as number] as const);
    const applied = await Promise.all(ops.map((op) => this.#propose(op).then(() => true, ignoreExpected)));
    this.#endBatch(ids, isBatched && applied[0] === true, dueAt);
  }

  /** Finishes a batch after its entries were applied or refused. */
  #endBatch(ids: readonly Int64[], wasApplied: boolean, dueAt: number): void {
    const { clock, leases, throttle } = this.#options;
    if (this.#isClosed || this.#defers(() => this.#endBatch(ids, wasApplied, dueAt))) return;
    this.#batches.splice(this.#batches.indexOf(dueAt), 1);
    let expired = ids.length;
    for (const id of ids) {
      const deadline = this.deadlines.ending.get(id) as number;
      this.deadlines.release(id);
      const left = leases().get(id);
      if (left === undefined) continue;
      expired--;
      // After an applied expiry, this is a new lease: etcd's clients choose ids. Otherwise the expiry was refused, for
      // example during a leadership transfer, and is retried.
      if (wasApplied) {
        this.restart(left);
      } else {
        this.deadlines.set(left, deadline);
        this.#nextBatchAt = clock.now() + RETRY_MS;
      }
    }
    this.#reportLag(expired);
    if (expired === 0) throttle?.onStalled();
    this.#advance();
  }

  async #checkpoint(nowMs: number): Promise<void> {
    const { clock, clusterVersion } = this.#options;
    this.#checkpointedAt = nowMs;
    const time = this.#time;
    if (time === null || !supports(clusterVersion(), "leaseClock")) return;
    const renewed = [...this.#renewals].slice(0, this.#maxRenewals);
    this.#isCheckpointing = true;
    const op: LeaderOp = [OpKind.checkpoint, this.term, time.leaseClockAt(nowMs), renewed];
    const stamp = this.#checkpointStamp(time);
    const { confirmed } = time;
    try {
      await this.#propose(stamp === undefined ? op : withStamp(op, stamp));
      this.#isDowntimeCommitted ||= stamp !== undefined && confirmed === time.confirmed;
      for (const id of renewed) this.#renewals.delete(id);
    } catch (error) {
      ignoreExpected(error);
      if (!this.#isClosed) await clock.sleep(RETRY_MS);
    }
    this.#isCheckpointing = false;
    for (const resolve of this.#renewalWaiters.splice(0)) resolve();
    this.#advance();
  }
}
