// Expires leases, and keys with a TTL, during one term of leadership. lease-expiry.ts creates a `TermExpiry` for each
// term. It has three jobs, which share one timer.
//
// **Expiring.** The leader keeps each lease's deadline on its monotonic clock. When leases are due, it proposes a log
// entry that deletes them. expiry-batches.ts paces those entries.
//
// **Checkpoints.** The next leader must learn how much time each lease has left. So the
// store has a replicated *lease clock*, the time for which the cluster has had a leader, and this leader advances it
// with *checkpoint* entries. A checkpoint also logs *renewals*: each lease's first keep-alive in this term. The next
// leader gives a renewed lease its full TTL.
//
// **Catching up.** A key's TTL must also run during *downtime*, while there is no leader. So
// it counts by a second replicated clock, the *TTL clock* (leader-time.ts). Before a new leader serves reads and
// writes, it
//   1. asks a majority's wall clocks how long the downtime was, and sets the deadlines by that (`#areDeadlinesSet`),
//   2. commits a checkpoint with a *stamp*, which is its reading of the TTL clock (`#isDowntimeCommitted`),
//   3. and expires the keys that are overdue by that reading (`isCaughtUp`).
// It goes back to step 1 whenever it finds more downtime, as after a suspend of its machine. After a
// *pause*, in which its process was frozen, it repeats only step 3.
//
// For example, a key is due at 10 s. The timer fires then and proposes its expiry, which deletes the key one sync
// later.
// - If the disks stall, the timer is still on time, so calls go on. From 12 s on, reads of that key wait (`isOverdue`).
// - If the process is frozen from 9 s to 15 s, the timer is late. The leader then catches up: all calls wait until the
//   keys that were due by 15 s are gone.

import { ignoreExpected, Internal, type TimerHandle } from "../../runtime/index.js";
import type { WallClocks } from "../../service/internal.js";
import { OpKind, type LeaderOp } from "../commands.js";
import type { Int64 } from "../etcd-commands.js";
import { withStamp, type Stamp } from "../stamps.js";
import { DeadlineScans, type Scan } from "./deadline-scans.js";
import { Deadlines } from "./deadlines.js";
import { BATCH_KEYS, ExpiryBatches, maxIdsIn } from "./expiry-batches.js";
import type { LeaseExpiryOptions } from "./expiry-options.js";
import { LeaderTime } from "./leader-time.js";
import { endOrphanLeases } from "./orphan-leases.js";
import { LATE_MS } from "./ttl-throttle.js";
import type { Granted } from "../store/leases/leases.js";

const BATCH_DELAY_MS = 5;
/** The delay after the log has refused an entry. */
const RETRY_MS = 100;
/** A scan sets the deadlines of this many leases in one turn of the event loop. */
const SLICE_LEASES = 16_384;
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
/** The wall-clock time of a leader that has not asked for it. */
const UNKNOWN_WALL_MS = 0;

export class TermExpiry {
  readonly term: number;
  /**
   * The deadline of each lease, on the monotonic clock. `deadlines.ending` has the leases whose expiry has been
   * proposed. The store queues the TTLs of keys itself (`packed`), by the TTL clock, and `#ttlOrigin` converts those
   * times.
   */
  readonly deadlines = new Deadlines(
    () => this.#options.leases().packed,
    () => this.#ttlOrigin,
  );
  readonly #options: LeaseExpiryOptions;
  readonly #scans: DeadlineScans;
  /** Null until this leader has applied all entries of earlier terms. */
  #time: LeaderTime | null = null;
  #isClosed = false;
  readonly #closing = new AbortController();
  #timer: TimerHandle | undefined;
  /** When the timer is due, or Infinity if it is not armed. */
  #timerAt = Infinity;

  // Expiring.
  readonly #batches = new ExpiryBatches();
  /** How often `restart` has set a deadline. Its rate determines the size of batches. */
  #deadlinesSet = 0;

  // Checkpoints.
  /**
   * Only one checkpoint may be in flight. The store relies on that: it starts a new lease's TTL at the second
   * checkpoint after the grant, which must therefore have read the clock after the grant.
   */
  #isCheckpointing = false;
  #checkpointedAt = -Infinity;
  /**
   * Whether this leader has been *fenced* from the start, which means that no expiry proposed by an earlier leader can
   * still end its leases. With Raft it always has. With Paxos it may be fenced only by its first checkpoint.
   */
  readonly #beganFenced: boolean;
  /** The leases whose renewal is not applied yet, oldest first. Each checkpoint carries the first `#maxRenewals`. */
  readonly #renewals = new Set<Int64>();
  /** The keep-alives that wait for the next checkpoint to finish. */
  readonly #renewalWaiters: (() => void)[] = [];

  // Catching up, in the three steps that the header describes.
  /** Step 1: whether the deadlines of all inherited leases are set, and include all downtime found so far. */
  #areDeadlinesSet = false;
  /** Step 2: whether a checkpoint has committed all downtime found so far. */
  #isDowntimeCommitted = false;
  /** Step 3: whether the overdue keys are gone too, so that reads and writes need not wait. */
  isCaughtUp = false;
  /** The number of leases and TTLs that this term has expired. */
  expiredCount = 0;
  /** The promise on which calls wait for `isCaughtUp`. Catching up is lazy, and goes on only while this is set. */
  #catchUpWait: { readonly done: Promise<void>; readonly resolve: () => void } | undefined;
  /** The machine's total suspended time when this leader last began to count downtime. */
  #suspendedMs: number;
  /** When the last pause of this process ended. */
  #resumedAt = -Infinity;

  // Only for fake timers; see the last section.
  readonly #createdAt: number;
  readonly #removeAlarm: (() => void) | undefined;

  constructor(options: LeaseExpiryOptions, term: number) {
    this.#options = options;
    this.term = term;
    this.#scans = new DeadlineScans(options, this.deadlines);
    this.#suspendedMs = options.wallClocks?.suspendedMs ?? 0;
    this.#createdAt = options.clock.now();
    this.#beganFenced = options.isFenced?.() === true;
    this.#removeAlarm = this.#addFakeAlarm();

    // Expiry begins after a read barrier. Before it, the state may lack checkpoints and expiries that are already in
    // the log.
    options.readBarrier().then(() => this.#begin(), ignoreExpected);
  }

  /** Starts the work of this term. `hasPolled` says whether the leader has just asked for the wall clocks. */
  #begin(hasPolled = false): void {
    const { replica, wallClocks } = this.#options;
    if (this.#isClosed) return;
    if (!replica.isReadable) {
      replica.whenReadable(() => this.#begin(hasPolled));
      return;
    }

    // If any TTL counts downtime, first ask the other servers for their wall clocks, and then start over.
    if (this.#isTtlClockInUse && wallClocks !== undefined && !hasPolled) {
      void wallClocks.poll().then(() => this.#begin(true));
      return;
    }

    this.#startEndingOrphans();
    this.#inheritLeases(hasPolled ? (wallClocks as WallClocks).earliestMs() : UNKNOWN_WALL_MS);
  }

  /** For the rest of the term, a background task ends the leases without keys whose owners may no longer write. */
  #startEndingOrphans(): void {
    const { writers } = this.#options;
    if (writers === undefined) return;
    const maxIds = Math.min(BATCH_KEYS, this.#maxIds);
    void endOrphanLeases({ ...this.#options, writers, term: this.term, maxIds }, this.#closing.signal);
  }

  /** Starts this leader's clocks, and sets the deadlines. A majority's wall clocks have reached `majorityWallMs`. */
  #inheritLeases(majorityWallMs: number): void {
    const { wallClocks } = this.#options;
    const leases = this.#options.leases();
    const time = new LeaderTime(leases, wallClocks, this.#startTime(), majorityWallMs);
    this.#time = time;

    // This selects only the TTLs that start after the given reading. Normally there are none; see `DeadlineScans`.
    const ttlsStartingInFuture = leases.packed.all(time.ttlClockAtStart);
    this.#runScan(this.#scans.inherit(time, ttlsStartingInFuture, this.#renewals));
  }

  /** Runs a scan in slices, and then goes on catching up. */
  #runScan(scan: Scan): void {
    const { clock, replica } = this.#options;
    if (this.#isClosed) return;
    if (!replica.isReadable) return replica.whenReadable(() => this.#runScan(scan));

    let work = 0;
    for (let step = scan.next(); step.done !== true; step = scan.next()) {
      work += step.value;
      if (work >= SLICE_LEASES) {
        clock.setTimeout(() => this.#runScan(scan), 0);
        return;
      }
    }
    this.#areDeadlinesSet = true;
    this.#advance();
  }

  /** Resets a lease's deadline to its full TTL from now, after a grant or a keep-alive. */
  restart(lease: Granted): void {
    if (this.#time === null || this.deadlines.ending.has(lease.id)) return;
    this.#deadlinesSet++;

    // If the write was in flight during a suspend, that time has shortened its TTL. Otherwise this is Infinity.
    const shortenedDeadline = this.#time.shortenedDeadlineOf(lease);
    this.deadlines.set(lease, Math.min(this.#options.clock.now() + lease.ttlMs, shortenedDeadline));
    // If it even ran out before the process resumed, calls must wait until the key is deleted.
    if (shortenedDeadline <= this.#resumedAt) this.#holdIfOverdue();
    this.#armTimer();
  }

  /** Returns the stamp for a write that sets a TTL, or undefined if this leader has not read its clocks yet. */
  stamp(): Stamp | undefined {
    return this.#time?.stamp(this.term, this.#options.clock.now());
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

  /** Whether any lease counts by the TTL clock. */
  get #isTtlClockInUse(): boolean {
    const leaseCount = this.#options.leases().ttlClock.leaseCount;
    return leaseCount > 0;
  }

  /** When the TTL clock showed 0 on the monotonic clock, or Infinity while that is unknown. */
  get #ttlOrigin(): number {
    return this.#time === null ? Infinity : this.#time.ttlOrigin - this.#fakeRoundingMs;
  }

  get #lastCheckpointTerm(): number {
    return this.#options.leases().leaseClock.term;
  }

  /** The most lease ids that one log entry may name. */
  get #maxIds(): number {
    return maxIdsIn(this.#options.maxEntryBytes);
  }

  // ---- the timer ----------------------------------------------------------------------------------------------------

  /** Arms the single timer, which only ever moves earlier. If it fires too early, it is armed again. */
  #armTimer(): void {
    const { clock, leases, replica } = this.#options;
    // The store may only seem to have no leases, because an entry is half applied.
    if (leases().size === 0 && !replica.isReadable) return replica.whenReadable(() => this.#armTimer());

    const now = clock.now();
    const nextWorkAt = Math.min(this.#batchAt, this.#checkpointAt(now), this.#clockCheckAt(now));
    // Work may be long due because it has waited for the disk. A time in the past would look like a pause.
    const at = Math.max(now, nextWorkAt);
    if (this.#isClosed || at >= this.#timerAt) return;

    if (this.#timer !== undefined) clock.clearTimeout(this.#timer);
    this.#timerAt = at;
    this.#timer = clock.setTimeout(this.#onTimer, at - now);
  }

  readonly #onTimer = (): void => {
    const { clock, replica } = this.#options;
    this.#timer = undefined;
    if (this.#isClosed) return;
    if (!replica.isReadable) return replica.whenReadable(this.#onTimer);

    // This needs `#timerAt` to see whether the timer is late.
    this.checkClocks();
    this.#timerAt = Infinity;

    const now = clock.now();
    if (this.#checkpointAt(now) <= now) void this.#checkpoint(now);
    if (this.#batchAt <= now) void this.#expire(now);
    this.#reportLag();
    this.#armTimer();
  };

  // ---- expiring -----------------------------------------------------------------------------------------------------

  /** When the next batch is due, or Infinity if too many are in flight. */
  get #batchAt(): number {
    return this.#batches.hasRoom ? Math.max(this.deadlines.next, this.#batches.notBefore) : Infinity;
  }

  /** Proposes the expiry of one batch of due leases. */
  async #expire(nowMs: number): Promise<void> {
    const dueAt = this.deadlines.next;
    const ids = this.#spareLeasesHeldHere(this.deadlines.takeDue(nowMs, Math.min(this.#batches.maxKeys, this.#maxIds)));
    this.#batches.hasBacklog = this.deadlines.next <= nowMs;
    if (ids.length === 0) return this.#advance();

    this.#batches.add(dueAt);
    this.#batches.notBefore = nowMs + this.#batchDelayMs;
    const wasApplied = await this.#propose([OpKind.expire, this.term, ids]).then(() => true, ignoreExpected);
    this.#endBatch(ids, wasApplied === true, dueAt);
  }

  /**
   * Gives a new TTL to the due leases whose holder runs in this process, and returns the others. A blocked event loop
   * has delayed that holder's keep-alives just as it has delayed this leader.
   */
  #spareLeasesHeldHere(due: readonly Int64[]): Int64[] {
    const { isHeldHere, leases } = this.#options;
    const others: Int64[] = [];
    for (const id of due) {
      if (isHeldHere?.(id) === true) {
        this.deadlines.release(id);
        this.restart(leases().get(id) as Granted);
      } else {
        others.push(id);
      }
    }
    return others;
  }

  /** Finishes a batch after its entry was applied or refused. */
  #endBatch(ids: readonly Int64[], wasExpireApplied: boolean, dueAt: number): void {
    const { clock, leases, replica, throttle } = this.#options;
    if (this.#isClosed) return;
    if (!replica.isReadable) return replica.whenReadable(() => this.#endBatch(ids, wasExpireApplied, dueAt));

    this.#batches.remove(dueAt);
    let expired = 0;
    for (const id of ids) {
      const deadline = this.deadlines.ending.get(id) as number;
      this.deadlines.release(id);
      const lease = leases().get(id);
      if (lease === undefined) {
        expired++;
      } else if (wasExpireApplied) {
        // This is a new lease with the same id, which is possible because etcd's clients choose their ids.
        this.restart(lease);
      } else {
        // The expiry was refused, for example during a leadership transfer, and is retried.
        this.deadlines.set(lease, deadline);
        this.#batches.notBefore = clock.now() + RETRY_MS;
      }
    }

    this.expiredCount += expired;
    this.#reportLag(expired);
    if (expired === 0) throttle?.onStalled();
    this.#advance();
  }

  /**
   * Proposes an entry. It also measures how many deadlines are set during one commit, so that batches can keep pace.
   */
  #propose(op: LeaderOp): Promise<unknown> {
    const setBefore = this.#deadlinesSet;
    const applied = this.#options.propose(op);
    const growBatches = (): void => this.#batches.growFor(this.#deadlinesSet - setBefore);
    applied.then(growBatches, () => {});
    return applied;
  }

  // ---- how late expiry is -------------------------------------------------------------------------------------------

  /**
   * How long the earliest lease that still exists is overdue. The time before this leader could expire it does not
   * count.
   */
  get lagMs(): number {
    const dueAt = Math.max(this.#earliestDeadline, this.#time?.downtimeCountedAt ?? Infinity);
    return Math.max(0, this.#options.clock.now() - dueAt);
  }

  /** Includes the leases whose expiry is in flight. */
  get #earliestDeadline(): number {
    return Math.min(this.deadlines.next, this.#batches.earliestDeadline);
  }

  /**
   * Whether expiry is so late that reads must check `isOverdue`. During a mass expiry they need not, because one read
   * could have to wait for all the batches.
   */
  get holdsReads(): boolean {
    return !this.#batches.hasBacklog && this.lagMs > READ_GRACE_MS;
  }

  /** Whether a lease's deadline is so long past that its key must not be read. */
  isOverdue(lease: Granted): boolean {
    const deadline = this.deadlines.ending.get(lease.id) ?? this.deadlines.get(lease) ?? Infinity;
    return this.#options.clock.now() - deadline > READ_GRACE_MS;
  }

  /** Tells the throttle of new TTLs whether expiry is late, and how many leases it has just ended. */
  #reportLag(expired = 0): void {
    const { throttle } = this.#options;
    if (throttle === undefined) return;
    const isLate = !this.#isClosed && this.#batches.hasBacklog && this.lagMs > LATE_MS;
    throttle.report(this, isLate, expired);
  }

  // ---- checkpoints --------------------------------------------------------------------------------------------------

  /**
   * Queues renewals for the next checkpoint. Returns null if their keep-alives may be answered before that checkpoint
   * commits. Otherwise it resolves when the caller should check again.
   */
  renew(leases: readonly Granted[]): Promise<void> | null {
    for (const lease of leases) {
      this.#renewals.add(lease.id);
      this.restart(lease);
    }

    // A reply promises the full TTL, so it may go ahead of the log only if all of these hold.
    // - The next leader would give these leases their full TTL, even if the checkpoint in flight commits.
    const keepFullTtl = leases.every((lease) => this.#options.leases().leaseClock.keepsFullTtl(lease.epoch, this.term));
    // - No earlier leader's expiry can still end them. The store ignores those once it has a checkpoint of this term.
    const isFenced = this.#beganFenced || this.#lastCheckpointTerm === this.term;
    // - The next checkpoint has room for all waiting renewals.
    const fitNextCheckpoint = this.#renewals.size <= this.#maxRenewals;
    if (keepFullTtl && isFenced && fitNextCheckpoint) return null;
    return new Promise((resolve) => this.#renewalWaiters.push(resolve));
  }

  get #maxRenewals(): number {
    return Math.min(MAX_RENEWALS, this.#maxIds);
  }

  /** Returns when the next checkpoint is due, or Infinity if none is needed or possible now. */
  #checkpointAt(nowMs: number): number {
    const leases = this.#options.leases();
    if (this.#time === null || this.#isCheckpointing) return Infinity;
    if (this.#renewals.size > 0) return nowMs;
    if (leases.size === 0) return Infinity;

    const isFirstOfTerm = this.#lastCheckpointTerm < this.term;
    if (isFirstOfTerm) return nowMs;
    // If all leases are being renewed, the next leader gives them their full TTL, whatever the lease clock says.
    if (!leases.needsClock) return Infinity;
    return this.#checkpointedAt + this.#checkpointIntervalMs(this.#time);
  }

  #checkpointIntervalMs(time: LeaderTime): number {
    const shortestRemainingMs = this.deadlines.next - this.#checkpointedAt;
    // A new leader writes checkpoints more often, so that TTLs also run out in a cluster that keeps restarting.
    const leadingForMs = this.#checkpointedAt - time.startedAt;
    const intervalMs = Math.min(shortestRemainingMs, leadingForMs) * CHECKPOINT_FRACTION;
    return Math.min(Math.max(intervalMs, MIN_CHECKPOINT_MS), MAX_CHECKPOINT_MS);
  }

  async #checkpoint(nowMs: number): Promise<void> {
    const { clock } = this.#options;
    this.#checkpointedAt = nowMs;
    const time = this.#time;
    if (time === null) return;

    const renewed = [...this.#renewals].slice(0, this.#maxRenewals);
    this.#isCheckpointing = true;
    const op: LeaderOp = [OpKind.checkpoint, this.term, time.leaseClockAt(nowMs), renewed];
    const stamp = this.#checkpointStamp(time);
    const proposedOffset = time.wallOffset;
    try {
      await this.#propose(stamp === undefined ? op : withStamp(op, stamp));
      // If the leader has measured downtime again meanwhile, the new result needs another checkpoint.
      const isStillCurrent = proposedOffset === time.wallOffset;
      if (stamp !== undefined && isStillCurrent) this.#isDowntimeCommitted = true;
      for (const id of renewed) this.#renewals.delete(id);
    } catch (error) {
      ignoreExpected(error);
      if (!this.#isClosed) await clock.sleep(RETRY_MS);
    }

    this.#isCheckpointing = false;
    for (const resolve of this.#renewalWaiters.splice(0)) resolve();
    this.#advance();
  }

  /**
   * Returns the stamp of a checkpoint. It needs one if any TTL counts by the TTL clock, or if catching up waits for it.
   */
  #checkpointStamp(time: LeaderTime): Stamp | undefined {
    const { clock, wallClocks } = this.#options;
    const isAwaited = this.#catchUpWait !== undefined && !this.#isDowntimeCommitted;
    const isNeeded = this.#isTtlClockInUse || isAwaited;
    if (!isNeeded) return undefined;

    const stamp = time.stamp(this.term, clock.now());
    if (this.#isDowntimeCommitted) return stamp;

    const [term, clockMs, wallMs] = stamp;
    // Null tells the store that this leader ignores downtime.
    if (wallClocks === undefined) return [term, clockMs, wallMs, null];
    // If the wall clocks gave no result, there is nothing to report.
    if (time.wallOffset === undefined) return stamp;
    return [term, clockMs, wallMs, time.wallOffset];
  }

  // ---- catching up --------------------------------------------------------------------------------------------------

  /** Resolves once `isCaughtUp` is true, or the term has ended. */
  catchUp(): Promise<void> {
    if (this.#catchUpWait !== undefined) return this.#catchUpWait.done;
    let resolve = (): void => {};
    const done = new Promise<void>((settle) => (resolve = settle));
    this.#catchUpWait = { done, resolve };
    this.#advance();
    return done;
  }

  /** Takes the next step of catching up, if calls wait for that, and arms the timer. */
  #advance(): void {
    const isAwaited = this.#catchUpWait !== undefined && !this.isCaughtUp;
    if (isAwaited && this.#areDeadlinesSet && !this.#isClosed) {
      if (!this.#isDowntimeCommitted && !this.#isCheckpointing) void this.#checkpoint(this.#options.clock.now());
      this.isCaughtUp = this.#isDowntimeCommitted && !this.#hasOverdue;
      if (this.isCaughtUp) this.#catchUpWait?.resolve();
    }
    this.#armTimer();
  }

  /** Catching up must expire the leases that were due by this time: the end of the last pause or downtime. */
  get #catchUpTo(): number {
    return Math.max(this.#resumedAt, this.#time?.downtimeCountedAt ?? -Infinity);
  }

  get #hasOverdue(): boolean {
    return this.#earliestDeadline <= this.#catchUpTo;
  }

  /**
   * Starts to catch up again if any of these has happened:
   * - The process was paused, and leases became due meanwhile.
   * - The machine was suspended.
   * - Wall clocks that were behind have been corrected.
   */
  checkClocks(): void {
    this.#checkPause();

    const { clock, wallClocks } = this.#options;
    const time = this.#time;
    if (wallClocks === undefined || time === null || !this.#areDeadlinesSet) return;
    const { suspendedMs } = wallClocks;
    const wasSuspended = suspendedMs > this.#suspendedMs;
    const hasMoreDowntime = wasSuspended || time.isCorrected(clock.now());
    if (!hasMoreDowntime) return;
    this.#suspendedMs = suspendedMs;

    // Go back to step 1.
    this.#loseCaughtUp();
    this.#areDeadlinesSet = false;
    void this.catchUp();
    void this.#recount(time, wallClocks, wasSuspended);
  }

  /** Counts downtime again, and moves the deadlines by the result. */
  async #recount(time: LeaderTime, wallClocks: WallClocks, wasSuspended: boolean): Promise<void> {
    // Poll twice, because the first call may join a poll whose answers are from before the suspend.
    await wallClocks.poll();
    if (!this.#isClosed) await wallClocks.poll();
    if (this.#isClosed) return;

    time.recount(this.#options.clock.now(), wasSuspended);
    this.#isDowntimeCommitted = false;
    this.#runScan(this.#scans.applyDowntime(time));
  }

  /**
   * Detects a pause of this process by the timer being late. After a pause, a waiting call may run before the timer
   * does, so each call checks this too.
   */
  #checkPause(): void {
    const now = this.#options.clock.now();
    // The time up to `#resumedAt` belongs to a pause that was already detected.
    const timerLateMs = now - Math.max(this.#timerAt, this.#resumedAt);
    if (timerLateMs <= PAUSE_MS) return;
    this.#resumedAt = now;
    this.#holdIfOverdue();
  }

  /** Makes calls wait again if a lease was due by the end of the last pause or downtime. */
  #holdIfOverdue(): void {
    if (this.isCaughtUp && this.#hasOverdue) this.#loseCaughtUp();
  }

  /** If the leader was caught up, its promise has resolved, so further calls need a new one to wait on. */
  #loseCaughtUp(): void {
    if (this.isCaughtUp) this.#catchUpWait = undefined;
    this.isCaughtUp = false;
  }

  /** Returns when to look for a suspend or corrected wall clocks next, or Infinity if no TTL depends on that. */
  #clockCheckAt(nowMs: number): number {
    const isNeeded = this.#options.wallClocks !== undefined && this.#isTtlClockInUse;
    return isNeeded ? nowMs + CLOCK_CHECK_MS : Infinity;
  }

  // ---- fake timers --------------------------------------------------------------------------------------------------

  // A user's test may run the store on fake timers, which jump ahead when the test advances them. Only the members
  // below know about that.

  get #hasFakeTimers(): boolean {
    return this.#options.clock[Internal.fake]?.hasEverFollowed() === true;
  }

  /** Makes fake timers stop at the next deadline, and returns the function that undoes that. */
  #addFakeAlarm(): (() => void) | undefined {
    // They need not stop for a lease that is being renewed, because it will not expire.
    const willExpire = (lease: Granted): boolean =>
      !this.#options.leases().leaseClock.isRenewing(lease.epoch, this.term);
    return this.#options.clock[Internal.fake]?.addAlarm(() => this.deadlines.nextOf(willExpire));
  }

  /**
   * Returns when this leader's clocks start, which is normally now. But a test may have advanced its fake timers
   * between the first grant and the end of the read barrier, and that time must count.
   */
  #startTime(): number {
    return this.#hasFakeTimers ? this.#createdAt : this.#options.clock.now();
  }

  /**
   * A stamp is rounded up by a millisecond. This undoes that for a test, which expects a key to be gone once it has
   * advanced its fake timers by exactly the TTL.
   */
  get #fakeRoundingMs(): number {
    return this.#hasFakeTimers ? 1 : 0;
  }

  /** Fake time stands still during expiry, so it would never reach the end of a delay. */
  get #batchDelayMs(): number {
    return this.#hasFakeTimers ? 0 : BATCH_DELAY_MS;
  }
}
