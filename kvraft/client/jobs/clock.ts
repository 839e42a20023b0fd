// The time of day by which a periodic job (`Clerk.every`) runs. It is the wall clock, unless there is evidence against
// that clock. Each kind of evidence counts for two minutes (`PROBATION_MS`):
//
//   a jump  The process has seen its wall clock jump against the monotonic clock. The *filtered clock* ignores the jump
//           during its *probation*, and follows it if it lasts.
//   a vote  The job's live processes have compared their clocks (poll.ts), and have *overruled* this one. They vote
//           again every minute while they disagree.
//
// For example, at 12:00 one machine's wall clock jumps to 13:00. Its process reports the jump, and its filtered clock
// still shows 12:00. At 12:02 the filtered clock moves to 13:02. If the process is alone, the job follows. If two other
// processes still show 12:02, they overrule it.
//
// All clocks are kept as offsets from `elapsed`, so a reading stays valid as time passes.

import { errorWithCode, Internal, type Runtime } from "../../../runtime/index.js";

/** Passed to `onError` of a job that has seen a wrong wall clock. The job keeps running. Code `CLOCK_SKEW`. */
export class ClockSkewError extends errorWithCode("CLOCK_SKEW") {
  static kvraftName = "ClockSkewError";
}

/** Clocks that differ by no more than this agree. */
export const TOLERANCE_MS = 5000;
/** If the wall clock moves more than this against the monotonic clock between two readings, it has jumped. */
const MAX_DRIFT_MS = 2000;
/** A jump that is undone within two minutes is never followed. */
export const PROBATION_MS = 125_000;

/** One process's filtered clock, which a poll's reply calls `steady`, and its wall clock. */
export interface Reading {
  readonly steady: number;
  readonly wall: number;
}

export const agree = (one: number, other: number): boolean => Math.abs(one - other) <= TOLERANCE_MS;

/** Returns a clock offset with which more than half of the offsets agree, if there is one. */
const majorityOf = (votes: readonly number[]): number | undefined =>
  votes.find((vote) => 2 * votes.filter((other) => agree(vote, other)).length > votes.length);

export class JobClock {
  /** Counts the jumps of the wall clock and of the job's time. After each, the job votes and plans again. */
  jumps = 0;

  readonly #runtime: Runtime;
  /** Called with the description of a jump, or of a clock that is wrong. */
  readonly #onSkew: (what: string) => void;
  readonly #startedAt: number;
  #wall: number;
  #filtered: number;
  /** Further jumps do not lengthen a probation, or a machine that is often paused would never follow its clock. */
  #probationEndsAt: number | undefined;
  /** The result of a vote that differs from the wall clock. */
  #overruling: { readonly offset: number; readonly endsAt: number } | undefined;
  /** The skew that was last reported, so that the same skew is not reported again. */
  #reportedMs = 0;

  constructor(runtime: Runtime, onSkew: (what: string) => void) {
    this.#runtime = runtime;
    this.#onSkew = onSkew;
    this.#wall = this.#filtered = this.#readWall();
    this.#startedAt = this.elapsed();
  }

  /** Whether a test controls the time. The job then keeps to the date that it began with, and never doubts it. */
  get isFake(): boolean {
    return this.#runtime.clock[Internal.fake]?.hasEverFollowed() === true;
  }

  get reading(): Reading {
    return { steady: this.#filtered, wall: this.#wall };
  }

  get isOnProbation(): boolean {
    return this.#probationEndsAt !== undefined;
  }

  /** The difference between `now` and `elapsed`. */
  get offset(): number {
    return this.#overruling?.offset ?? this.#filtered;
  }

  /** The moment of the call to `every`, on the job's clock. */
  get startMs(): number {
    return this.#startedAt + this.offset;
  }

  /**
   * Returns the monotonic time plus the suspends that the runtime reports, so that a suspend is no jump. Without a wall
   * clock, the job runs by the monotonic one, for which a suspend takes no time.
   */
  elapsed(): number {
    const runtime = this.#runtime;
    return runtime.clock.now() + (runtime.timeOfDay === undefined ? 0 : (runtime.suspendedMs?.() ?? 0));
  }

  /** Checks the wall clock, and returns the job's time in milliseconds since the Unix epoch. */
  now(): number {
    this.check();
    return this.elapsed() + this.offset;
  }

  /** Reads the wall clock: follows its drift, reports a jump, and drops the evidence that is too old. */
  check(): void {
    if (this.isFake) return;
    const wall = this.#readWall();
    const jumpMs = wall - this.#wall;
    this.#wall = wall;
    this.#settle(this.offset);
    if (Math.abs(jumpMs) <= MAX_DRIFT_MS) return;

    this.jumps++;
    const jump = `the wall clock of this machine jumped ${describeMs(jumpMs)} ${jumpMs > 0 ? "forward" : "back"}`;
    this.#onSkew(this.isOnProbation ? `${jump}, which the job ignores for ${describeMs(PROBATION_MS)}` : jump);
  }

  /** Picks the time from this process's clocks and those of the others, and adopts it. */
  decide(others: readonly Reading[]): void {
    const readings = [this.reading, ...others];
    const votes = readings.map(({ steady }) => steady);
    // If the filtered clocks have no majority, the wall clocks may have one. Otherwise the time changes least.
    const distance = (vote: number): number => Math.abs(vote - this.offset);
    const nearest = votes.reduce((best, vote) => (distance(vote) < distance(best) ? vote : best));
    this.adopt(majorityOf(votes) ?? majorityOf(readings.map(({ wall }) => wall)) ?? nearest, votes.slice(1));
  }

  /** Adopts the result of a vote. Reports skew if this process's clock, or else one of `otherVotes`, disagrees. */
  adopt(offset: number, otherVotes: readonly number[] = []): void {
    const offsetBefore = this.offset;
    // A vote is inexact, so the process's own reading is better if the two agree.
    const exact = agree(offset, this.#filtered) ? this.#filtered : offset;
    this.#overruling = { offset: exact, endsAt: this.elapsed() + PROBATION_MS };
    this.#settle(offsetBefore);

    if (!agree(offset, this.#filtered)) return this.#reportSkew("this machine", this.#filtered - offset);
    const dissenting = otherVotes.find((vote) => !agree(vote, offset));
    if (dissenting !== undefined) return this.#reportSkew("another process", dissenting - offset);

    // All clocks agree, so the next skew is news again.
    this.#reportedMs = 0;
  }

  /** Returns to the wall clock as far as the evidence allows. `offsetBefore` is the job's time before the new facts. */
  #settle(offsetBefore: number): void {
    const at = this.elapsed();
    // A jump to the time of a vote is a correction, and needs no probation.
    const isConfirmed = this.#overruling !== undefined && agree(this.#overruling.offset, this.#wall);
    if (isConfirmed || at >= (this.#overruling?.endsAt ?? Infinity)) this.#overruling = undefined;

    const hasJumped = Math.abs(this.#wall - this.#filtered) > MAX_DRIFT_MS;
    const endsAt = this.#probationEndsAt ?? at + PROBATION_MS;
    const isOnProbation = hasJumped && !isConfirmed && at < endsAt;
    this.#probationEndsAt = isOnProbation ? endsAt : undefined;
    if (!isOnProbation) this.#filtered = this.#wall;

    const hasFollowed = hasJumped && !isOnProbation;
    if (hasFollowed || !agree(this.offset, offsetBefore)) this.jumps++;
  }

  /** Reports how far a clock is from the job's time, unless about the same skew was reported last time. */
  #reportSkew(owner: string, skewMs: number): void {
    if (agree(skewMs, this.#reportedMs)) return;
    this.#reportedMs = skewMs;

    const skew = `${describeMs(skewMs)} ${skewMs > 0 ? "ahead of" : "behind"}`;
    this.#onSkew(`the clock of ${owner} is ${skew} the time by which the job runs`);
  }

  #readWall(): number {
    const timeMs = this.#runtime.timeOfDay?.();
    return timeMs === undefined ? 0 : timeMs - this.elapsed();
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
