// The time of day for a periodic job (`Clerk.every`), which stays right if one machine's wall clock is wrong.
//
// The job's time is derived in four steps:
//
//   wall clock      What the machine says. It may jump, which the process detects with the monotonic clock.
//   filtered clock  The wall clock without its recent jumps. A new jump is on *probation*, and is ignored until that
//                   ends: for a minute if the clock jumped by a minute, for an hour if by an hour, and a day at most.
//   verdict         The filtered clock, unless a poll has *overruled* it. The process that runs the job polls the
//                   others (poll.ts), and follows the majority. A time that a majority has is *confirmed*.
//   job's time      The verdict plus a *shift*, which is usually 0. If the job's last run is recorded for a future
//                   time, and no majority disputes that record, the shift moves the job's time up to that run.
//
// All these clocks are kept as offsets from this process's monotonic clock, so a reading stays valid as time passes.
//
// For example, at 12:00 one machine's wall clock jumps to 13:00. Its process reports the jump, and its filtered clock
// still shows 12:00. A jump of an hour is ignored for an hour, so at 13:00 the filtered clock moves to 14:00. If the
// process is alone, the job follows. If two other processes still show 13:00, the next poll overrules it.
//
// A machine without a clock battery boots with the time of its last shutdown, and its clock is set a little later. So a
// jump soon after the boot is a *correction*. It gets no probation, and the clock begins again as in a new process.
//
// A suspend that the runtime reports is no jump: the monotonic clock has stood still, so all offsets move with it.

import { errorWithCode, Internal, type Runtime } from "../../../runtime/index.js";

/** Passed to `onError` of a job that has seen a wrong wall clock. The job keeps running. Code `CLOCK_SKEW`. */
export class ClockSkewError extends errorWithCode("CLOCK_SKEW") {
  static kvraftName = "ClockSkewError";
}

/** Clocks that differ by no more than this agree. */
export const TOLERANCE_MS = 5000;
/**
 * If the wall clock moves more than this against the monotonic clock between two checks, that is a jump and not drift.
 */
const MAX_DRIFT_MS = 2000;
/** The longest time for which a jump of the wall clock is ignored. */
const MAX_PROBATION_MS = 24 * 3_600_000;
/** A jump can be a correction until the machine has been up for this long. */
const BOOT_MS = 600_000;
/** A clock has earned its trust once the job has gone by it for a period, or for this long if that is longer. */
const MIN_TRUST_MS = 30_000;
/** The process that runs the job polls the clocks of the others at least this often. */
export const POLL_INTERVAL_MS = 600_000;

/** One process's filtered clock and wall clock, as offsets from the monotonic clock. */
export interface Reading {
  readonly filtered: number;
  readonly wall: number;
}

/** The time that a poll of the processes' clocks chose. */
export interface Verdict {
  readonly offset: number;
  /** Whether a majority of at least two processes has this time. */
  readonly isConfirmed: boolean;
}

/** The callbacks through which a `JobClock` reports to its owner. */
interface ClockListener {
  /** Called with the description of a jump, or of a clock that is wrong. */
  onSkew(what: string): void;
  /** Called after the monotonic clock has stood still for this time. */
  onSuspend(sleptMs: number): void;
}

const agree = (one: number, other: number): boolean => Math.abs(one - other) <= TOLERANCE_MS;

/** Returns a clock offset with which more than half of the offsets agree, if there is one. */
const majorityOf = (votes: readonly number[]): number | undefined =>
  votes.find((vote) => 2 * votes.filter((other) => agree(vote, other)).length > votes.length);

export class JobClock {
  /**
   * Counts the events after which the clocks must be polled again: a jump of the wall clock or of the filtered clock, a
   * suspend, and the expiry of a poll's result.
   */
  disruptions = 0;
  /** Whether a majority has confirmed the time that `now` returns. */
  isConfirmed = false;
  /** Whether this process has adopted the result of any poll. */
  hasPolled = false;
  /** Counts the corrections. */
  corrections = 0;
  /** The total of the suspends that the offsets include. */
  suspendedMs: number;

  #isEstablished = false;
  readonly #runtime: Runtime;
  readonly #listener: ClockListener;
  /** How long the job must go by a clock before a jump is no correction any more. */
  readonly #trustMs: number;
  /** The monotonic time at which the job began to go by this clock: at its start, or at the last correction. */
  #begunAt: number;
  #wall: number;
  #filtered: number;
  /** The monotonic time at which the wall clock was last seen to match the filtered one. */
  #matchedAt: number;
  /** The time that the last clock poll chose, if it disagreed with this process's filtered clock. */
  #overruled: { readonly offset: number; readonly at: number } | undefined;
  /** A correction, in whole periods, that is added to this clock if it is behind the job's last recorded run. */
  #shiftMs = 0;
  /** The skew that was last reported, so that the same skew is not reported again. */
  #reportedMs = 0;

  constructor(runtime: Runtime, periodMs: number, listener: ClockListener) {
    this.#runtime = runtime;
    this.#listener = listener;
    this.suspendedMs = this.#readSuspended();
    this.#wall = this.#filtered = this.#readWall();
    this.#matchedAt = runtime.clock.now();
    this.#begunAt = this.#matchedAt;
    this.#trustMs = Math.max(periodMs, MIN_TRUST_MS);
  }

  /** Whether a test controls the time. The job then keeps to the calendar that it began with, and never doubts it. */
  get isFake(): boolean {
    return this.#runtime.clock[Internal.fake]?.hasEverFollowed() === true;
  }

  /** Whether a poll or `establish` has settled the job's time. */
  get isEstablished(): boolean {
    return this.#isEstablished;
  }

  /**
   * Notes that the job has begun to go by this clock. From now on, a poll without a majority leaves the time as it is,
   * unless that time is behind the job's last run.
   */
  establish(): void {
    this.#isEstablished = true;
  }

  get reading(): Reading {
    return { filtered: this.#filtered, wall: this.#wall };
  }

  get verdict(): Verdict {
    return { offset: this.#overruled?.offset ?? this.#filtered, isConfirmed: this.isConfirmed };
  }

  /** The difference between `now` and the monotonic clock. */
  get offset(): number {
    return this.verdict.offset + this.#shiftMs;
  }

  /** Returns the current time on the job's clock, in milliseconds since the Unix epoch. */
  now(): number {
    return this.#runtime.clock.now() + this.offset;
  }

  /** Reads the wall clock: follows its drift, and reports a jump. */
  check(): void {
    if (this.isFake) return;
    this.#followSuspend();

    const now = this.#runtime.clock.now();
    const wall = this.#readWall();
    const jumpMs = wall - this.#wall;
    const hasJumped = Math.abs(jumpMs) > MAX_DRIFT_MS;
    this.#wall = wall;
    if (hasJumped && this.#mayBeUnset) return this.#followCorrection(jumpMs);

    const gapMs = Math.abs(wall - this.#filtered);
    const isDrift = gapMs <= MAX_DRIFT_MS;
    // The probation lasts as long as the gap is wide, and began when the two clocks last matched.
    const probationMs = Math.min(gapMs, MAX_PROBATION_MS);
    const isProbationOver = now - this.#matchedAt >= probationMs;
    // A filtered clock that needs a shift is behind the job's last run. It is then no more credible than the wall
    // clock, so a jump is accepted at once.
    const isShifted = this.#shiftMs > 0;
    if (isDrift || isProbationOver || isShifted) this.#followWall();

    this.#expireVerdict(now);

    if (!hasJumped) return;
    this.disruptions++;
    const isIgnored = this.#filtered !== wall;
    const leftMs = this.#matchedAt + probationMs - now;
    const wait = `; the job ignores that for up to ${describeMs(leftMs)}, or until its processes restart`;
    this.#listener.onSkew(describeJump(jumpMs) + (isIgnored ? wait : ""));
  }

  /** Whether the wall clock may not have been set since the boot. Only the real runtime knows the time of the boot. */
  get #mayBeUnset(): boolean {
    const uptimeMs = this.#runtime[Internal.uptimeMs]?.() ?? Infinity;
    return uptimeMs < BOOT_MS && this.#matchedAt - this.#begunAt < this.#trustMs;
  }

  /** Follows the wall clock, and forgets all that earlier polls have found out about the wrong one. */
  #followCorrection(jumpMs: number): void {
    this.#followWall();
    this.#begunAt = this.#matchedAt;
    this.#overruled = undefined;
    this.#shiftMs = 0;
    this.isConfirmed = false;
    this.hasPolled = false;
    this.#isEstablished = false;
    this.corrections++;
    this.disruptions++;
    this.#listener.onSkew(`${describeJump(jumpMs)} soon after the boot, and the job follows it`);
  }

  /**
   * Ends a poll: picks the time from this process's clock and the readings of the others, and adopts it. `lastMs` is
   * the start of the last period that is done, or undefined for a new job.
   */
  decide(others: readonly Reading[], lastMs: number | undefined): void {
    if (others.length === 0) return;

    // The filtered clocks vote first. If they have no majority, the raw wall clocks may have one.
    const votes = [this.#filtered, ...others.map(({ filtered }) => filtered)];
    const majority = majorityOf(votes) ?? majorityOf([this.#wall, ...others.map(({ wall }) => wall)]);

    const current = this.verdict.offset;
    const offset = majority ?? this.#chooseWithoutMajority(votes, lastMs);
    const isConfirmed = majority !== undefined || (this.isConfirmed && offset === current);
    this.adopt({ offset, isConfirmed }, votes.slice(1));
  }

  /**
   * Returns the offset to go by if the clocks disagree. A clock is plausible unless it is behind the job's last run. An
   * established time is kept if it is plausible. Otherwise the earliest plausible clock wins, because running late is
   * safer than running early.
   */
  #chooseWithoutMajority(votes: readonly number[], lastMs: number | undefined): number {
    const earliestTimeMs = lastMs === undefined ? -Infinity : lastMs - TOLERANCE_MS;
    const lowestOffset = earliestTimeMs - this.#runtime.clock.now();
    const isPlausible = (offset: number): boolean => offset >= lowestOffset;

    const current = this.verdict.offset;
    if (this.isEstablished && isPlausible(current)) return current;

    const plausible = votes.filter(isPlausible);
    return plausible.length > 0 ? Math.min(...plausible) : current;
  }

  /**
   * Adopts the time that a clock poll chose. Reports skew if this process's clock, or else one of `otherVotes`,
   * disagrees with it.
   */
  adopt({ offset, isConfirmed }: Verdict, otherVotes: readonly number[] = []): void {
    // The shift corrected the previous verdict, so it does not apply to another time. A confirmed time needs none.
    if (isConfirmed || !agree(offset, this.verdict.offset)) this.#shiftMs = 0;
    // If the poll agrees with the wall clock, a jump that is on probation was a correction.
    if (agree(offset, this.#wall)) this.#followWall();

    const isOwnTime = agree(offset, this.#filtered);
    this.#overruled = isOwnTime ? undefined : { offset, at: this.#runtime.clock.now() };
    this.isConfirmed = isConfirmed;
    this.hasPolled = true;
    this.establish();

    if (!isOwnTime) return this.#reportSkew("this machine", this.#filtered - offset);
    const dissenting = otherVotes.find((vote) => !agree(vote, offset));
    if (dissenting !== undefined) return this.#reportSkew("another process", dissenting - offset);

    // All clocks agree, so the next skew is news again.
    this.#reportedMs = 0;
  }

  /** Reports how far a clock is from the verdict, unless about the same skew was reported last time. */
  #reportSkew(owner: string, skewMs: number): void {
    if (agree(skewMs, this.#reportedMs)) return;
    this.#reportedMs = skewMs;

    const skew = `${describeMs(skewMs)} ${skewMs > 0 ? "ahead of" : "behind"}`;
    const reference = this.isConfirmed ? "that of most processes" : "the time by which the job runs";
    this.#listener.onSkew(`the clock of ${owner} is ${skew} ${reference}`);
  }

  /**
   * Advances the job's clock to at least `timeMs`: adopts the wall clock if it has reached that time, or else adds
   * whole periods.
   */
  advanceTo(timeMs: number, periodMs: number): void {
    if (this.#runtime.clock.now() + this.#wall >= timeMs) {
      this.#followWall();
      this.#overruled = undefined;
    }
    this.#shiftMs += Math.max(0, Math.ceil((timeMs - this.now()) / periodMs)) * periodMs;
  }

  dropShift(): void {
    this.#shiftMs = 0;
  }

  /**
   * Returns to the filtered clock if no poll has renewed the time that overruled it. The wait begins when the next poll
   * was due, and lasts as long as the longest probation of a jump.
   */
  #expireVerdict(now: number): void {
    if (this.#overruled === undefined) return;
    const isExpired = now - this.#overruled.at > POLL_INTERVAL_MS + MAX_PROBATION_MS;
    if (!isExpired) return;

    this.#overruled = undefined;
    this.isConfirmed = false;
    this.disruptions++;
  }

  /** Accounts for the time that has passed while the monotonic clock stood still. */
  #followSuspend(): void {
    const sleptMs = this.#readSuspended() - this.suspendedMs;
    if (sleptMs === 0) return;

    this.suspendedMs += sleptMs;
    this.#wall += sleptMs;
    this.#filtered += sleptMs;
    this.#overruled &&= { offset: this.#overruled.offset + sleptMs, at: this.#overruled.at - sleptMs };
    this.#listener.onSuspend(sleptMs);
    this.disruptions++;
  }

  /** Without a wall clock, the job runs by the monotonic one, for which a suspend takes no time. */
  #readSuspended(): number {
    return this.#runtime.timeOfDay === undefined ? 0 : (this.#runtime.suspendedMs?.() ?? 0);
  }

  /** Sets the filtered clock to the wall clock. */
  #followWall(): void {
    if (Math.abs(this.#wall - this.#filtered) > MAX_DRIFT_MS) {
      this.disruptions++;
      this.#shiftMs = 0;
      // If the job goes by the filtered clock, its time jumps too, and no majority has confirmed the new time.
      if (this.#overruled === undefined) this.isConfirmed = false;
    }
    this.#filtered = this.#wall;
    this.#matchedAt = this.#runtime.clock.now();
  }

  #readWall(): number {
    const timeMs = this.#runtime.timeOfDay?.();
    return timeMs === undefined ? 0 : timeMs - this.#runtime.clock.now();
  }
}

function describeJump(jumpMs: number): string {
  return `the wall clock of this machine jumped ${describeMs(jumpMs)} ${jumpMs > 0 ? "forward" : "back"}`;
}

/** Formats the size of a duration. */
export function describeMs(durationMs: number): string {
  const seconds = Math.abs(durationMs) / 1000;
  const units = [
    ["days", 86_400],
    ["hours", 3600],
    ["minutes", 60],
  ] as const;
  const [unit, size] = units.find(([, each]) => seconds >= 2 * each) ?? ["seconds", 1];
  return `${Math.round(seconds / size)} ${unit}`;
}
