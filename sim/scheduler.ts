// Runs the events of one simulation in order, and decides how it ends.
//
// Each event runs in a real setImmediate callback of its own. Between two of those, Node drains its microtasks and its
// nextTick queue, and reports unhandled rejections, so all effects of an event happen before virtual time moves on. The
// callbacks are queued in batches. Node runs a batch without any foreign callback in between, so the guard (guard.ts),
// which replaces Node's clocks, timers and randomness, stays installed for all of it. Between batches the event loop
// turns, which keeps real timers, sockets and the test runner alive.
//
// With virtual globals, a rejection needs its handler before the next event, as in Node. Strict mode looks for
// unhandled rejections only every 2,000 events, and at the end.

import type { AsyncHook } from "node:async_hooks";

import { AbortError, emitWarning, heldWarnings, KvraftError, realFunction } from "../runtime/index.js";
import type { SimEvent, VirtualClock } from "./clock.js";
import { SimulationDeadlock, SimulationTimeout, type SimulationGuardError } from "./errors.js";
import { realWorkHook } from "./globals/real-io.js";
import type { Scopes } from "./globals/scope.js";
import { installGuard, uninstallGuard, type GuardedRun } from "./guard.js";
import type { Trace } from "./trace.js";

/**
 * Pauses a simulation at regular intervals, so that the caller can display or abort it.
 * @inline
 */
export interface Pace {
  /** Milliseconds of virtual time between two pauses. */
  everyMs: number;
  /**
   * Called every `everyMs` of virtual time. The simulation is paused until the promise resolves, and ends with the
   * error if it rejects. The callback runs outside the simulation, so it may use the real clock and timers. It may read
   * the simulated state, but must not change it.
   */
  pause: (virtualMs: number) => Promise<void>;
}

export type Outcome = { ok: true; value: unknown } | { ok: false; error: unknown };

export interface SchedulerOptions {
  readonly seed: number;
  readonly clock: VirtualClock;
  readonly trace: Trace;
  /**
   * The run's virtual globals, with which Node's timers and clocks follow the simulation. Null in strict mode, in which
   * they throw.
   */
  readonly scopes: Scopes | null;
  readonly limitMs: number;
  readonly pace: Pace | undefined;
  readonly signal: AbortSignal | undefined;
  readonly main: () => Promise<unknown>;
  /** Describes the operations that wait. */
  readonly waiting: () => string[];
  /** Describes the last calls that a simulated network could not serve. */
  readonly unservedCalls?: () => string[];
  readonly checkStall: ((nowMs: number) => void) | undefined;
  readonly onEnd: (outcome: Outcome) => void;
}

/** This is captured before a test runner can install fake timers. Jest's jsdom has no such global. */
const realSetImmediate = realFunction(
  typeof setImmediate === "function" ? setImmediate : process.getBuiltinModule("node:timers").setImmediate,
);

/**
 * Batches start small and grow, because the callbacks that a short run leaves unused still cost time. After a full
 * batch, the next is 8 times as large. After a pause or real work, the next has twice the steps that were used.
 */
const FIRST_BATCH = 256;
const MIN_BATCH = 16;
const MAX_BATCH = 2000;
/**
 * Each batch queues this many extra callbacks, which run no event. They end the batch, or let the remaining ticks of a
 * failed run finish.
 */
const SPARE_STEPS = 8;

/**
 * Strict mode looks for unhandled rejections only after this many events, so a program may attach its handler a little
 * late.
 */
const REJECTION_CHECK_EVENTS = 2000;

const WOKEN_FROM_OUTSIDE =
  "a real timer or real I/O has woken the program, so this run cannot be replayed; look for vi.waitFor, expect.poll, import(), a " +
  "promise from outside the run, or a timer function that was saved before it";

export class Scheduler implements GuardedRun {
  readonly clock: VirtualClock;
  readonly scopes: Scopes | null;
  readonly rejections = new Map<unknown, unknown>();
  firstStubError: SimulationGuardError | undefined;
  readonly #options: SchedulerOptions;
  readonly #isStrict: boolean;
  /** With virtual globals, this hook fails the run if simulated code starts real asynchronous work, such as I/O. */
  readonly #realIoHook: AsyncHook | null;
  /** Undefined until the run has passed or failed. */
  #outcome: Outcome | undefined;
  #hasStarted = false;
  /** False from a failure until the next step, because Node's tick queue may still hold callbacks of the run. */
  #areTicksDrained = true;
  /** Whether the run's first failure was the rejection of `main`. */
  #mainHasFailed = false;
  #isInBatch = false;
  #batchSize = 0;
  #stepsTaken = 0;
  #nextPauseMs: number;
  #nextRejectionCheck = REJECTION_CHECK_EVENTS;
  /** How many timers had been set when the last batch was queued. */
  #timerCountAtQueueing = 0;
  /** Set in strict mode, in which a wake-up from outside the run causes only a warning at the end. */
  #wasWokenFromOutside = false;
  /** Whether `#onNoTimerLeft` has given the real event loop its turn, and no event has run since. */
  #hasWaitedForTimer = false;

  constructor(options: SchedulerOptions) {
    this.#options = options;
    this.clock = options.clock;
    this.scopes = options.scopes;
    this.#isStrict = options.scopes === null;
    this.#nextPauseMs = options.pace?.everyMs ?? Infinity;
    this.#realIoHook = this.scopes && realWorkHook(this.scopes);
    if (this.scopes !== null) this.scopes.fail = (error) => this.#failOrWarn(error);
  }

  /**
   * Fails the run for what virtual globals have noticed, such as real I/O or a `process.exit`. A promise from outside
   * can wake a program after its run has passed. It is then too late to reject, so the first such error gets a warning.
   */
  #failOrWarn(error: Error): void {
    const isLate = this.scopes?.hasEnded === true && this.#outcome?.ok === true;
    if (isLate) emitWarning(`seed ${this.#options.seed} had already passed, but then ${error.message}`);
    this.fail(error);
  }

  start(): void {
    this.#queueBatch(FIRST_BATCH);
  }

  /** Fails the run. The first failure counts, even if `main` has returned in the same event. */
  fail(error: unknown): void {
    this.#areTicksDrained = false;
    if (this.#outcome?.ok !== false) this.#outcome = { ok: false, error };
  }

  #queueBatch(size: number): void {
    this.#batchSize = Math.min(Math.max(size, MIN_BATCH), MAX_BATCH);
    this.#timerCountAtQueueing = this.clock.timerCount;
    realSetImmediate(this.#enterBatch);
    for (let i = 0; i < this.#batchSize + SPARE_STEPS; i++) realSetImmediate(this.#step);
  }

  readonly #enterBatch = (): void => {
    const { signal } = this.#options;
    if (signal?.aborted === true) {
      this.fail(new AbortError("the simulation was aborted", false, signal.reason));
    } else if (this.clock.timerCount !== this.#timerCountAtQueueing) {
      // No event runs between batches, so something outside the run must have woken the code that set this timer.
      this.#onWokenFromOutside();
    }

    this.#isInBatch = true;
    this.#stepsTaken = 0;
    // Warnings wait until the batch ends, because a listener that reads the clock could change the run.
    heldWarnings.queue = [];
    installGuard(this);
    this.#realIoHook?.enable();
    if (!this.#hasStarted && this.#outcome === undefined) this.#startMain();
  };

  #leaveBatch(): void {
    this.#isInBatch = false;
    this.#realIoHook?.disable();
    uninstallGuard();
    const warnings = heldWarnings.queue ?? [];
    heldWarnings.queue = null;
    for (const warning of warnings) emitWarning(warning);
  }

  #startMain(): void {
    this.#hasStarted = true;
    const onReturn = (value: unknown): void => {
      if (!this.#isInBatch) this.#onWokenFromOutside();
      this.#outcome ??= { ok: true, value };
    };
    const onError = (error: unknown): void => {
      if (this.#outcome === undefined) this.#mainHasFailed = true;
      this.fail(error);
    };

    let result: Promise<unknown> | undefined;
    // `enter` does not pass on a return value.
    const start = (): void => {
      result = this.#options.main();
    };
    try {
      if (this.scopes === null) {
        start();
      } else {
        this.scopes.enter(this.scopes.main, start);
      }
      Promise.resolve(result).then(onReturn, onError);
    } catch (error) {
      this.fail(error);
    }
  }

  /** One callback of a batch. It runs the next event, unless the run or the batch must end first. */
  readonly #step = (): void => {
    if (!this.#isInBatch) return;
    const { trace, limitMs, pace, waiting } = this.#options;

    // End the run if it has passed or failed.
    const isCheckDue = !this.#isStrict || trace.events === this.#nextRejectionCheck;
    if (isCheckDue && this.#outcome === undefined) this.#checkRejections();
    this.#stepsTaken++;
    if (this.#outcome !== undefined) return this.#finishOnceDrained();

    // Leave the batch if real work is waiting, the batch is used up, or a pause is due.
    if (this.scopes !== null && this.scopes.realWork.length > 0) return this.#awaitRealWork(this.scopes);
    if (this.#stepsTaken > this.#batchSize) {
      this.#leaveBatch();
      return this.#queueBatch(8 * this.#batchSize);
    }
    this.#options.checkStall?.(this.clock.now());
    const { nextTime } = this.clock;
    if (nextTime !== undefined && nextTime >= this.#nextPauseMs) return this.#pause(pace as Pace);

    // Run the next event.
    const event = this.clock.takeNext();
    if (event === undefined) return this.#onNoTimerLeft();
    this.#hasWaitedForTimer = false;
    if (event.time <= limitMs) return this.#run(event);

    // The event is past the time limit. An unhandled rejection takes precedence over the timeout.
    this.#checkRejections();
    this.fail(new SimulationTimeout(limitMs, waiting(), this.#options.unservedCalls?.()));
  };

  #run(event: SimEvent): void {
    this.clock.advance(event);
    this.#options.trace.event(event.time, event.seq);
    const fn = event.fn as () => void;
    event.fn = null;
    try {
      fn();
    } catch (error) {
      this.fail(error);
    }
  }

  #checkRejections(): void {
    this.#nextRejectionCheck = this.#options.trace.events + REJECTION_CHECK_EVENTS;
    if (this.rejections.size === 0) return;
    const [error] = this.rejections.values();
    this.fail(error);
    // In strict mode the run has gone on after the rejection. If `main` has failed meanwhile, the rejection came first
    // and is the likely cause, so it replaces main's error.
    if (this.#isStrict && this.#mainHasFailed) this.#outcome = { ok: false, error };
  }

  #pause(pace: Pace): void {
    this.#checkRejections();
    if (this.#outcome !== undefined) return;
    this.#leaveBatch();
    const virtualMs = this.#nextPauseMs;
    this.#nextPauseMs += pace.everyMs;
    void new Promise<void>((resolve) => resolve(pace.pause(virtualMs)))
      .catch((error: unknown) => this.fail(error))
      .then(() => this.#queueBatch(2 * this.#stepsTaken));
  }

  /**
   * Runs the jobs that the simulator must do outside the run, such as loading modules. Virtual time stands still until
   * they have settled.
   */
  #awaitRealWork({ realWork }: Scopes): void {
    this.#leaveBatch();
    const started = realWork.splice(0).map(async (start) => start());
    void Promise.allSettled(started).then(() => this.#queueBatch(2 * this.#stepsTaken));
  }

  /** No timer is left. The program gets one turn of the real event loop before that counts as a deadlock. */
  #onNoTimerLeft(): void {
    this.#checkRejections();
    if (this.#hasWaitedForTimer) return this.fail(new SimulationDeadlock(this.clock.now(), this.#options.waiting()));
    this.#hasWaitedForTimer = true;
    this.#leaveBatch();
    this.#queueBatch(MIN_BATCH);
  }

  #onWokenFromOutside(): void {
    if (this.#isStrict) {
      this.#wasWokenFromOutside = true;
    } else {
      this.fail(new KvraftError("NOT_DETERMINISTIC", WOKEN_FROM_OUTSIDE));
    }
  }

  /**
   * Finishes the run, unless it has failed since the previous step and the batch has another step. An uncaught
   * exception interrupts Node's tick queue, and the remaining ticks may throw too, so they must still run under the
   * guard.
   */
  #finishOnceDrained(): void {
    const isLastStep = this.#stepsTaken === this.#batchSize + SPARE_STEPS;
    if (this.#areTicksDrained || isLastStep) return this.#finish();
    // Node runs the remaining ticks before the next step.
    this.#areTicksDrained = true;
  }

  #finish(): void {
    this.#checkRejections();
    this.#leaveBatch();
    this.clock.stop();
    if (this.scopes !== null) this.scopes.hasEnded = true;

    const { seed, onEnd } = this.#options;
    const outcome = this.#outcome as Outcome;
    if (this.#wasWokenFromOutside) emitWarning(`seed ${seed}: ${WOKEN_FROM_OUTSIDE}`);
    // If a stub of the guard has thrown, but the run has not failed with that error, the program has swallowed it.
    const stubError = this.firstStubError;
    if (stubError !== undefined && (outcome.ok || outcome.error !== stubError)) {
      const advice = 'or pass { globals: "virtual" } to simulate';
      emitWarning(
        `seed ${seed}: the program has caught this error, and may have skipped its work: ${stubError.message}, ${advice}`,
      );
    }
    onEnd(outcome);
  }
}
