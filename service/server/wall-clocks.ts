// The wall-clock time, as far as a majority of a group's voters confirms it. The leader polls their clocks, so that one
// wrong clock cannot make a key's TTL expire early.
//
// A poll gives two bounds. A majority's clocks show at least the lower one, and a majority's clocks show at most the
// upper one. If most clocks are right, every majority includes a right one, so the true time lies between the bounds.
// The time from an upper bound to a later lower bound has therefore certainly passed. Between polls, the bounds advance
// with this server's monotonic and wall clocks: the lower bound with the slower, and the upper with the faster.
//
// For example, three voters answer 12:00, 12:00 and 13:00. Both bounds are 12:00, so the wrong clock has no effect. If
// one of the right voters is down, the bounds are 12:00 and 13:00. A key may then expire late, but not early.

import { isCount, timeOfDay, type Runtime, type TimerHandle } from "../../runtime/index.js";
import type { ClientEnd } from "../../labrpc/internal.js";
import { OkReplyAt, Status, type Reply } from "../messages.js";

export interface WallClockOptions {
  readonly runtime: Runtime;
  /** The endpoints of the other voters, or undefined for one that cannot be reached. */
  readonly voters: () => readonly (ClientEnd | undefined)[];
  /** The RPC method that answers with a server's wall-clock time. */
  readonly method: string;
  /** The term in which this server leads, or 0. */
  readonly leadingTerm: () => number;
}

/**
 * A moment on both clocks of this server. The monotonic one stands still during a suspend, and the wall clock may be
 * set.
 */
interface Moment {
  readonly monotonicMs: number;
  readonly wallMs: number;
}

/**
 * The result of a poll. When it `began`, the true time was at most `latestMs`. When it `ended`, the true time was at
 * least `earliestMs`. Both are 0 if too few voters have a clock.
 */
interface Bounds {
  readonly term: number;
  readonly began: Moment;
  readonly latestMs: number;
  readonly ended: Moment;
  readonly earliestMs: number;
}

/**
 * The length of one round of a poll. If no majority has answered by then, the next round asks again. If a majority has
 * answered but its clocks differ, the poll waits for the remaining voters until the round ends.
 */
const ROUND_MS = 200;
/** Clocks agree if they differ by at most this. */
const TOLERANCE_MS = 100;
/**
 * The wall clock has jumped if it has moved more than this against the monotonic clock. The threshold must exceed the
 * duration of a poll. Otherwise a frozen wall clock, which falls behind by that duration, would seem to jump during
 * every poll.
 */
const JUMP_MS = 1000;
/** Bounds that are in use are refreshed in the background after `REFRESH_MS`, and expire after `MAX_AGE_MS`. */
const REFRESH_MS = 1000;
const MAX_AGE_MS = 60_000;

/** A time is a whole number of milliseconds. A voter without a wall clock answers null instead. */
const isTime = (answer: unknown): answer is number => isCount(answer);

export class WallClocks {
  readonly #options: WallClockOptions;
  #bounds: Bounds | undefined;
  #poll: { readonly done: Promise<void>; readonly resolve: () => void } | undefined;
  /** The best bounds of that poll so far. */
  #candidate: Bounds | undefined;
  #timer: TimerHandle | undefined;

  constructor(options: WallClockOptions) {
    this.#options = options;
  }

  /**
   * Whether the last poll is recent enough for `latestMs`. A poll from an earlier term never counts as recent: that
   * term may have ended because the machine was paused, and a pause stops both of its clocks.
   */
  get isFresh(): boolean {
    const bounds = this.#bounds;
    const term = this.#options.leadingTerm();
    if (bounds === undefined || bounds.term !== term) return false;

    const ageMs = Math.max(...this.#elapsedSince(bounds.ended));
    return ageMs < MAX_AGE_MS;
  }

  /** Returns a lower bound of the present time, or 0 if there is none. Call `poll` first. */
  earliestMs(): number {
    const bounds = this.#bounds;
    if (bounds === undefined || bounds.earliestMs === 0) return 0;

    // The slower clock shows a negative time if the wall clock has been set back.
    const slowerMs = Math.min(...this.#elapsedSince(bounds.ended));
    return bounds.earliestMs + Math.floor(Math.max(0, slowerMs));
  }

  /**
   * Whether this server's wall clock has jumped since the last poll began. Only another poll can tell if the others
   * have too.
   */
  get hasJumped(): boolean {
    if (this.#bounds === undefined) return false;
    const [monotonicMs, wallMs] = this.#elapsedSince(this.#bounds.began);
    return Math.abs(wallMs - monotonicMs) > JUMP_MS;
  }

  /**
   * The total time for which this server's machine has been suspended. The monotonic clock misses that time, so the
   * expiry of leases counts its downtime anew when this grows.
   */
  get suspendedMs(): number {
    return this.#options.runtime.suspendedMs?.() ?? 0;
  }

  /**
   * Starts a poll if the last one is old, or if this server's two clocks have moved apart since it ended. This reacts
   * to much smaller differences than `hasJumped`, because a needless poll does no harm.
   */
  refresh(): void {
    if (this.#needsPoll()) void this.poll();
  }

  #needsPoll(): boolean {
    if (this.#bounds === undefined) return true;

    const [monotonicMs, wallMs] = this.#elapsedSince(this.#bounds.ended);
    const isOld = !this.isFresh || monotonicMs > REFRESH_MS;
    const haveClocksMovedApart = Math.abs(wallMs - monotonicMs) > TOLERANCE_MS;
    return isOld || haveClocksMovedApart;
  }

  /** Returns an upper bound of the present time, or 0 if there is none. It calls `refresh`. */
  latestMs(): number {
    this.refresh();
    const bounds = this.#bounds;
    if (bounds === undefined || bounds.latestMs === 0 || !this.isFresh) return 0;

    const fasterMs = Math.max(...this.#elapsedSince(bounds.began));
    return bounds.latestMs + Math.ceil(fasterMs);
  }

  /** Resolves once a majority has answered, or this server no longer leads. Concurrent callers share one poll. */
  poll(): Promise<void> {
    if (this.#poll !== undefined) return this.#poll.done;
    let resolve = (): void => {};
    const done = new Promise<void>((settle) => (resolve = settle));
    this.#poll = { done, resolve };
    this.#round();
    return done;
  }

  /** Call this when the server stops. It ends the poll in progress, so that no timer is left. */
  close(): void {
    this.#endPoll();
  }

  /** Adopts the poll's best bounds so far, if any, clears its timer, and resolves its promise. */
  #endPoll(): void {
    if (this.#timer !== undefined) this.#options.runtime.clock.clearTimeout(this.#timer);
    this.#bounds = this.#candidate ?? this.#bounds;
    this.#poll?.resolve();
    this.#poll = this.#candidate = this.#timer = undefined;
  }

  /**
   * Asks all voters. The replies to an earlier round still count, because a round trip may take longer than a round.
   */
  readonly #round = (): void => {
    const { leadingTerm, method, runtime, voters } = this.#options;
    const term = leadingTerm();
    // A candidate means that a majority has answered, and the other voters have had the rest of a round to do so.
    if (this.#candidate !== undefined || term === 0) return this.#endPoll();

    const poll = this.#poll;
    const others = voters();
    const voterCount = others.length + 1;
    const majority = Math.floor(voterCount / 2) + 1;
    const began = this.#now();
    const answers: unknown[] = [];
    const onAnswer = (answer: unknown): void => {
      if (this.#poll !== poll) return;
      answers.push(answer);
      if (answers.length < majority) return;

      // The majority with the lowest times shows at most `latestMs`, and the
      // majority with the highest times shows at least `earliestMs`.
      const times = answers.filter(isTime).sort((a, b) => a - b);
      const latestMs = times[majority - 1] ?? 0;
      const earliestMs = times.at(-majority) ?? 0;
      this.#candidate = { term, began, latestMs, ended: this.#now(), earliestMs };

      const haveAllAnswered = answers.length >= voterCount;
      const doClocksAgree = latestMs > 0 && latestMs - earliestMs <= TOLERANCE_MS;
      if (haveAllAnswered || doClocksAgree) this.#endPoll();
    };

    if (others.length > 0) this.#timer = runtime.clock.setTimeout(this.#round, ROUND_MS);
    onAnswer(began.wallMs);
    for (const voter of others) {
      const onReply = (reply: Reply | null): void => {
        if (reply?.[0] === Status.ok) onAnswer(reply[OkReplyAt.answers][0]);
      };
      // A voter that fails is one that does not answer.
      voter?.call<Reply>(method, []).then(onReply, () => {});
    }
  };

  #now(): Moment {
    const { runtime } = this.#options;
    return { monotonicMs: runtime.clock.now(), wallMs: timeOfDay(runtime) };
  }

  /** Returns how far each of this server's two clocks has advanced since `then`. */
  #elapsedSince(then: Moment): [monotonicMs: number, wallMs: number] {
    const { monotonicMs, wallMs } = this.#now();
    return [monotonicMs - then.monotonicMs, wallMs - then.wallMs];
  }
}
