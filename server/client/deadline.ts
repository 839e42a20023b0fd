// The timeouts of a `KvClient`. A call makes one `Deadline` with `deadlineOf`, which decides whether pauses of this
// process count, and passes it on to its steps. Seeds are the addresses that the program has passed to `connect`.

import { pausesOf, poll, TimeoutError, type Clock } from "../../runtime/index.js";
import type { TcpEnd } from "../../transport/index.js";
import type { Link } from "./link.js";

export const DEFAULT_TIMEOUT_MS = 5000;
/** A resolver that never answers must not make a client wait forever. */
const MAX_CONNECT_MS = 30_000;

/** A timeout that has begun. It counts the time of `clock`, so the waits under it must use that clock too. */
export class Deadline {
  readonly clock: Clock;
  readonly timeoutMs: number;
  readonly #beganAtMs: number;

  constructor(clock: Clock, timeoutMs: number) {
    this.clock = clock;
    this.timeoutMs = timeoutMs;
    this.#beganAtMs = clock.now();
  }

  get elapsedMs(): number {
    return this.clock.now() - this.#beganAtMs;
  }

  leftMs(): number {
    return Math.max(0, this.timeoutMs - this.elapsedMs);
  }

  /** Starts a new timeout for one step of the call. It treats pauses as this one does. */
  step(timeoutMs: number = this.timeoutMs): Deadline {
    return new Deadline(this.clock, timeoutMs);
  }

  /** Repeats `attempt` while time is left. Resolves to its first result other than undefined or false, if any. */
  poll<T>(intervalMs: number, attempt: (leftMs: number) => Promise<T | undefined | false>): Promise<T | undefined> {
    return poll<T>(this.clock, { intervalMs, timeoutMs: this.leftMs() }, (leftMs) => leftMs > 0 && attempt(leftMs));
  }
}

/**
 * Returns the `timeoutMs` of an operator's call, or undefined if the call has none. Null and NaN count as none, because
 * programs pass them for a setting that is missing in a JSON file or in the environment.
 */
export function givenTimeout(timeoutMs: number | null | undefined): number | undefined {
  return timeoutMs === null || Number.isNaN(timeoutMs) ? undefined : timeoutMs;
}

/** Starts the timeout of a call. Pauses count towards one that the program has given, but not towards a default. */
export function deadlineOf(clock: Clock, timeoutMs: number | undefined, defaultMs = DEFAULT_TIMEOUT_MS): Deadline {
  const givenMs = givenTimeout(timeoutMs);
  return new Deadline(givenMs === undefined ? pausesOf(clock).runningClock : clock, givenMs ?? defaultMs);
}

/** The timeout for reaching a first node. Pauses never count, even if the program has given `connectTimeoutMs`. */
export class ConnectDeadline extends Deadline {
  readonly #base: Clock;
  /** The default timeout starts again when a slow first DNS lookup of one of these succeeds. */
  readonly #seeds: readonly Link[];

  constructor(clock: Clock, seeds: readonly Link[], givenMs?: number) {
    super(pausesOf(clock).runningClock, givenMs ?? DEFAULT_TIMEOUT_MS);
    this.#base = clock;
    this.#seeds = givenMs === undefined ? seeds : [];
  }

  override leftMs(): number {
    const usableMs = Math.min(...this.#seeds.map(({ end }) => end.dns?.usableForMs() ?? Infinity));
    const pausedMs = pausesOf(this.#base).pausedSince(this.#base.now() - usableMs);
    const restartedLeftMs = Math.min(this.timeoutMs - (usableMs - pausedMs), MAX_CONNECT_MS - this.elapsedMs);
    return Math.max(super.leftMs(), restartedLeftMs);
  }
}

/** Waits for a connection until the first of the deadlines has passed. */
export async function untilConnected(end: TcpEnd, deadlines: readonly Deadline[], signal?: AbortSignal): Promise<void> {
  const leftMs = (): number => Math.min(...deadlines.map((deadline) => deadline.leftMs()));
  try {
    await end.ready({ timeoutMs: Math.ceil(leftMs()), ...(signal && { signal }) });
  } catch (error) {
    // A real timer may fire a millisecond early.
    if (error instanceof TimeoutError && leftMs() >= 2) return untilConnected(end, deadlines, signal);
    throw error;
  }
}
