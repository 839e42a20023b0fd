// `simulate`, the entry point of the deterministic simulator. It gives a program a virtual clock and a seeded random
// source, and lets the scheduler (scheduler.ts) run the program's timers in order.

import {
  argument,
  checkOptions,
  emitWarning,
  InvalidArgumentError,
  mustBe,
  SeededRandom,
  withArguments,
  type Random,
  type Runtime,
  type WaitReporter,
} from "../runtime/index.js";
import { VIRTUAL_GLOBALS_RAMP, VirtualClock } from "./clock.js";
import { nameSeed } from "./errors.js";
import { Scopes, VIRTUAL_EPOCH_MS } from "./globals/scope.js";
import { fenceOffRealWorld } from "./guard.js";
import { Scheduler, type Outcome, type Pace } from "./scheduler.js";
import { refusalsOf, stallCheck } from "./stall.js";
import { Trace } from "./trace.js";

/** The runtime of a simulation: a virtual clock and a seeded random source. */
export interface SimRuntime extends Runtime {
  readonly trace: {
    /** Hash of everything that has happened so far: 16 hexadecimal digits, equal for equal runs. */
    hash(): string;
    /** How many events have happened. */
    readonly events: number;
  };
  /**
   * Registers a function that describes the operations that wait for something other than a timer. The simulation calls
   * it only if the run is stuck, to explain why. Returns a function that unregisters it.
   */
  describeWaiting(reporter: () => string[]): () => void;
  /** Mixes a number into the trace's hash, so that runs that note different numbers get different hashes. */
  note(value: number): void;
}

/**
 * The statistics of a finished simulation.
 * @inline
 */
export interface SimReport {
  readonly traceHash: string;
  readonly events: number;
  readonly virtualMs: number;
}

/** The options of `simulate`: the seed of the run, its time limit and its hooks. */
export interface SimulateOptions {
  /** Any safe integer. The same seed gives the same run. */
  seed: number;
  /**
   * What Node's timers, clocks and random functions do during the run. With "strict", the default, they throw. With
   * "virtual", they belong to the simulated machine whose code calls them, so they pause, drift and die with it.
   */
  globals?: "strict" | "virtual" | undefined;
  /**
   * Ends the run with an AbortError. Pass your test's signal, so that a run does not go on after its test has timed
   * out.
   */
  signal?: AbortSignal | undefined;
  /**
   * Rejects with SimulationTimeout if `main` has not settled by this virtual time, in ms. By default there is no limit,
   * but one warning if a call has waited for ten virtual minutes. `Infinity` turns that off.
   */
  limitMs?: number;
  /** Pauses the run at regular intervals so that it can be observed. Pausing does not change the run. */
  pace?: Pace;
  /**
   * Called once when the run ends for any reason, before the promise settles. If it throws, `simulate` rejects with
   * that error.
   */
  onEnd?: (report: SimReport) => void;
}

/**
 * Runs `main` in a deterministic simulation with virtual time: when nothing is runnable, the clock jumps to the next
 * timer. The run depends only on `seed`, provided that `main` takes time and randomness from its `runtime`. During the
 * run the globals that would break that (Date.now, Math.random, setTimeout, randomUUID and the like) throw a
 * SimulationGuardError, unless `globals` is "virtual".
 *
 * - Resolves with the value of `main`, or rejects with its error. An uncaught exception or an unhandled rejection
 *   ends the run too, and does not reach the process. The error gets a `seed` property. Remaining timers never run.
 * - Rejects with SimulationDeadlock if `main` waits and no timer is left, and with SimulationTimeout at `limitMs`.
 * - Timers due at the same time run in the order in which they were set; between two events all promises settle and all
 *   `process.nextTick` callbacks run.
 * - Code takes no time, so an endless chain of events without delay would stop the clock. To prevent that, each event
 *   after the first 1,000 of such a chain takes a millisecond. With virtual globals, that cost starts near zero and
 *   grows slowly to a millisecond, so 20,000 turns of `setImmediate` take half a second.
 * - Several simulations may run at once in a process; they do not affect each other.
 *
 * @example
 * const nowMs = await simulate({ seed: 1 }, async ({ clock }) => {
 *   await clock.sleep(60_000); // takes no real time
 *   return clock.now();
 * });
 */
export function simulate<T>(options: SimulateOptions, main: (runtime: SimRuntime) => Promise<T>): Promise<T> {
  return new Promise<T>((resolve, reject) => {
    const random = checkArgumentsAndSeed(options, main);
    const { seed, limitMs = Infinity, pace, signal } = options;
    const eventsUntilFullCost = options.globals === "virtual" ? VIRTUAL_GLOBALS_RAMP : 1;
    const clock = new VirtualClock(eventsUntilFullCost);
    const trace = new Trace();
    const waitReporters = new Set<WaitReporter>();
    const runtime: SimRuntime = new Simulation(clock, random, trace, waitReporters);

    let scopes: Scopes | null = null;
    if (options.globals === "virtual") {
      fenceOffRealWorld();
      const timeOfDay = (): number => Math.floor(VIRTUAL_EPOCH_MS + clock.now());
      runtime.timeOfDay = timeOfDay;
      scopes = new Scopes({ clock, random: random.fork("globals"), timeOfDay });
    }

    const fail = (error: unknown): void => {
      // `nameSeed` adds the seed to the error. It returns false if the thrown value cannot carry it, as with a string.
      if (!nameSeed(error, seed)) emitWarning(`the simulation with seed ${seed} has failed`);
      reject(error);
    };
    const onEnd = (outcome: Outcome): void => {
      try {
        options.onEnd?.({ traceHash: trace.hash(), events: trace.events, virtualMs: clock.now() });
      } catch (error) {
        return fail(error);
      }
      if (outcome.ok) {
        resolve(outcome.value as T);
      } else {
        fail(outcome.error);
      }
    };
    const waiting = (): string[] => [...waitReporters].flatMap((reporter) => reporter());
    new Scheduler({
      seed,
      clock,
      trace,
      scopes,
      limitMs,
      pace,
      signal,
      main: () => main(runtime),
      waiting,
      // A simulated network registers a reporter too, and attaches to it the last calls that it could not serve.
      unservedCalls: () => refusalsOf(waitReporters),
      checkStall: options.limitMs === undefined ? stallCheck(seed, waitReporters) : undefined,
      onEnd,
    }).start();
  });
}

/** Checks the arguments of `simulate`, and returns the seeded random source, whose constructor checks the seed. */
function checkArgumentsAndSeed(options: SimulateOptions, main: unknown): SeededRandom {
  const args = {
    seed: argument(options?.seed, "a safe integer", Number.isSafeInteger(options?.seed)),
    main: argument(main, "a function", typeof main === "function"),
  };
  // If one of `args` is wrong, `withArguments` adds the right usage to the error that its callback throws.
  return withArguments("simulate({ seed }, async (runtime) => { ... })", args, () => {
    checkSimulateOptions(options);
    if (!args.main.isValid) throw mustBe("main", args.main.expected, main);
    return new SeededRandom(options.seed);
  });
}

function checkSimulateOptions(options: SimulateOptions): void {
  checkOptions("simulate", options, ["seed", "globals", "limitMs", "signal", "pace", "onEnd"]);
  checkOptions("the pace of simulate", options.pace || undefined, ["everyMs", "pause"]);
  const { limitMs = Infinity, globals = "strict", pace } = options;
  if (!(limitMs > 0)) throw new InvalidArgumentError(`limitMs must be a positive number, not ${String(limitMs)}`);
  if (pace && !(pace.everyMs > 0)) {
    throw new InvalidArgumentError(`pace.everyMs must be a positive number, not ${String(pace.everyMs)}`);
  }
  if (globals !== "strict" && globals !== "virtual") {
    throw new InvalidArgumentError(`globals must be "strict" or "virtual", not ${String(globals)}`);
  }
}

class Simulation implements SimRuntime {
  readonly clock: VirtualClock;
  readonly random: Random;
  readonly trace: Trace;
  readonly #reporters: Set<WaitReporter>;

  constructor(clock: VirtualClock, random: Random, trace: Trace, waitReporters: Set<WaitReporter>) {
    this.clock = clock;
    this.random = random;
    this.trace = trace;
    this.#reporters = waitReporters;
  }

  describeWaiting(reporter: WaitReporter): () => void {
    this.#reporters.add(reporter);
    return () => void this.#reporters.delete(reporter);
  }

  note(value: number): void {
    this.trace.note(value);
  }
}
