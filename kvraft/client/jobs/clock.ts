// The time of day by which a periodic job (`Clerk.every`) runs. It is derived from the wall clock in two steps:
//
//   filtered clock  The wall clock without its latest jump, which the process detects with the monotonic clock. A jump
//                   is on *probation* for two minutes (`SETTLE_MS`), and is followed only if it lasts that long.
//   job's time      The filtered clock, unless a poll has *overruled* it. The process that runs the job polls the
//                   others (poll.ts), and follows the majority.
//
// These clocks are kept as offsets from this process's monotonic clock, so a reading stays valid as time passes.
//
// For example, at 12:00 one machine's wall clock jumps to 13:00. Its process reports the jump, and its filtered clock
// still shows 12:00. At 12:02 the filtered clock moves to 13:02. If the process is alone, the job follows. If two other
// processes still show 12:02, the next poll overrules it.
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
/** A time of day is trusted once it has lasted this long, so a jump that is undone within two minutes never is. */
export const SETTLE_MS = 125_000;
/** The time that has overruled a process stays in force for this long after the last poll. */
const OVERRULED_MS = 24 * 3_600_000;

/** One process's filtered clock and wall clock, as offsets from the monotonic clock. */
export interface Reading {
  readonly filtered: number;
  readonly wall: number;
}

/** A time that a poll has chosen against this process's filtered clock. `since` and `polledAt` are monotonic times. */
interface Overruling {
  readonly offset: number;
  readonly since: number;
  readonly polledAt: number;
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
  /** The total of the suspends that the offsets include. */
  suspendedMs: number;

  readonly #runtime: Runtime;
  readonly #listener: ClockListener;
  /** The monotonic time of the call to `every`, moved back by all later suspends. */
  #startedAt: number;
  #wall: number;
  /** The monotonic time of the wall clock's last jump, or of the call to `every`. */
  #wallSince: number;
  #filtered: number;
  /** The monotonic times between which the wall clock has been seen to match the filtered one. */
  #filteredSince: number;
  #matchedAt: number;
  #overruled: Overruling | undefined;
  #isEstablished = false;
  /** The skew that was last reported, so that the same skew is not reported again. */
  #reportedMs = 0;

  constructor(runtime: Runtime, listener: ClockListener) {
    this.#runtime = runtime;
    this.#listener = listener;
    this.suspendedMs = this.#readSuspended();
    this.#wall = this.#filtered = this.#readWall();
    this.#startedAt = this.#wallSince = this.#filteredSince = this.#matchedAt = runtime.clock.now();
  }

  /** Whether a test controls the time. The job then keeps to the calendar that it began with, and never doubts it. */
  get isFake(): boolean {
    return this.#runtime.clock[Internal.fake]?.hasEverFollowed() === true;
  }

  get reading(): Reading {
    return { filtered: this.#filtered, wall: this.#wall };
  }

  get isOnProbation(): boolean {
    return this.#wall !== this.#filtered;
  }

  /** The difference between `now` and the monotonic clock. */
  get offset(): number {
    return this.#overruled?.offset ?? this.#filtered;
  }

  /** Returns the current time on the job's clock, in milliseconds since the Unix epoch. */
  now(): number {
    return this.#runtime.clock.now() + this.offset;
  }

  /** The moment of the call to `every`, on the job's clock. */
  get startMs(): number {
    return this.#startedAt + this.offset;
  }

  /** How long this process has seen the job's time last. */
  get lastedMs(): number {
    if (this.#overruled === undefined) return this.#matchedAt - this.#filteredSince;
    return this.#runtime.clock.now() - this.#overruled.since;
  }

  /**
   * Notes that the job has begun to go by this clock. From now on, a poll without a majority leaves the time as it is,
   * unless that time is behind the job's last run.
   */
  establish(): void {
    this.#isEstablished = true;
  }

  /** Reads the wall clock: follows its drift, reports a jump, and follows a jump that has lasted. */
  check(): void {
    if (this.isFake) return;
    this.#followSuspend();

    const now = this.#runtime.clock.now();
    const wall = this.#readWall();
    const jumpMs = wall - this.#wall;
    const hasJumped = Math.abs(jumpMs) > MAX_DRIFT_MS;
    this.#wall = wall;
    if (hasJumped) this.#wallSince = now;

    const isDrift = Math.abs(wall - this.#filtered) <= MAX_DRIFT_MS;
    if (isDrift || now - this.#wallSince >= SETTLE_MS) this.#followWall();

    if (this.#overruled !== undefined && now - this.#overruled.polledAt > OVERRULED_MS) {
      this.#overruled = undefined;
      this.disruptions++;
    }

    if (!hasJumped) return;
    this.disruptions++;
    const jump = `the wall clock of this machine jumped ${describeMs(jumpMs)} ${jumpMs > 0 ? "forward" : "back"}`;
    this.#listener.onSkew(isDrift ? jump : `${jump}, which the job ignores for ${describeMs(SETTLE_MS)}`);
  }

  /**
   * Ends a poll: picks the time from this process's clock and the readings of the others, and adopts it. `lastMs` is
   * the start of the last period that is done, or undefined for a new job. Returns whether a majority has that time.
   */
  decide(others: readonly Reading[], lastMs: number | undefined): boolean {
    // The filtered clocks vote first. If they have no majority, the raw wall clocks may have one.
    const votes = [this.#filtered, ...others.map(({ filtered }) => filtered)];
    const majority = majorityOf(votes) ?? majorityOf([this.#wall, ...others.map(({ wall }) => wall)]);
    this.adopt(majority ?? this.#chooseWithoutMajority(votes, lastMs), votes.slice(1));
    return majority !== undefined;
  }

  /**
   * Returns the offset to go by if the clocks disagree. A clock is plausible unless it is behind the job's last run. An
   * established time is kept if it is plausible. Otherwise the earliest plausible clock wins, because running late is
   * safer than running early.
   */
  #chooseWithoutMajority(votes: readonly number[], lastMs = -Infinity): number {
    const isPlausible = (offset: number): boolean => this.#runtime.clock.now() + offset >= lastMs - TOLERANCE_MS;
    if (this.#isEstablished && isPlausible(this.offset)) return this.offset;

    const plausible = votes.filter(isPlausible);
    return plausible.length > 0 ? Math.min(...plausible) : this.offset;
  }

  /**
   * Adopts the time that a clock poll chose. Reports skew if this process's clock, or else one of `otherVotes`,
   * disagrees with it.
   */
  adopt(offset: number, otherVotes: readonly number[] = []): void {
    // If the poll agrees with the wall clock, a jump that is on probation was a correction.
    if (agree(offset, this.#wall)) this.#followWall();

    const polledAt = this.#runtime.clock.now();
    const earlier = this.#overruled;
    const since = earlier !== undefined && agree(offset, earlier.offset) ? earlier.since : polledAt;
    const isOwnTime = agree(offset, this.#filtered);
    this.#overruled = isOwnTime ? undefined : { offset, since, polledAt };
    this.establish();

    if (!isOwnTime) return this.#reportSkew("this machine", this.#filtered - offset);
    const dissenting = otherVotes.find((vote) => !agree(vote, offset));
    if (dissenting !== undefined) return this.#reportSkew("another process", dissenting - offset);

    // All clocks agree, so the next skew is news again.
    this.#reportedMs = 0;
  }

  /** Whether the last poll has found a clock that differs from the job's time. */
  get isDisputed(): boolean {
    return this.#reportedMs !== 0;
  }

  /** Reports how far a clock is from the job's time, unless about the same skew was reported last time. */
  #reportSkew(owner: string, skewMs: number): void {
    if (agree(skewMs, this.#reportedMs)) return;
    this.#reportedMs = skewMs;

    const skew = `${describeMs(skewMs)} ${skewMs > 0 ? "ahead of" : "behind"}`;
    this.#listener.onSkew(`the clock of ${owner} is ${skew} the time by which the job runs`);
  }

  /** Accounts for the time that has passed while the monotonic clock stood still. */
  #followSuspend(): void {
    const sleptMs = this.#readSuspended() - this.suspendedMs;
    if (sleptMs === 0) return;

    this.suspendedMs += sleptMs;
    this.#startedAt -= sleptMs;
    this.#wall += sleptMs;
    this.#filtered += sleptMs;
    this.#overruled &&= { ...this.#overruled, offset: this.#overruled.offset + sleptMs };
    this.#listener.onSuspend(sleptMs);
    this.disruptions++;
  }

  /** Without a wall clock, the job runs by the monotonic one, for which a suspend takes no time. */
  #readSuspended(): number {
    return this.#runtime.timeOfDay === undefined ? 0 : (this.#runtime.suspendedMs?.() ?? 0);
  }

  /** Sets the filtered clock to the wall clock. After a jump, no poll has judged the new time. */
  #followWall(): void {
    if (Math.abs(this.#wall - this.#filtered) > MAX_DRIFT_MS) {
      this.disruptions++;
      this.#filteredSince = this.#wallSince;
      this.#overruled = undefined;
      this.#isEstablished = false;
    }
    this.#filtered = this.#wall;
    this.#matchedAt = this.#runtime.clock.now();
  }

  #readWall(): number {
    const timeMs = this.#runtime.timeOfDay?.();
    return timeMs === undefined ? 0 : timeMs - this.#runtime.clock.now();
  }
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
