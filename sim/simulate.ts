import {
  checkOptions,
  InvalidArgumentError,
  KvraftError,
  SeededRandom,
  type Random,
  type Runtime,
} from "../runtime/index.js";
import { VirtualClock } from "./clock.js";
import type { SimEvent } from "./heap.js";
import { installGuard, uninstallGuard } from "./guard.js";
import { Trace } from "./trace.js";

/** The runtime of a simulation: a virtual clock and a seeded random source. */
export interface SimRuntime extends Runtime {
  readonly trace: {
    /** Hash of everything that has happened so far: 16 hexadecimal digits, equal for equal runs. */
    hash(): string;
    /** How many events have happened. */
    readonly events: number;
  };
  describeWaiting(reporter: () => string[]): () => void;
  note(value: number): void;
}

/** The statistics of a finished simulation. */
export interface SimReport {
  readonly traceHash: string;
  readonly events: number;
  readonly virtualMs: number;
}

/** The options of `simulate`: the seed of the run, its time limit and its hooks. */
export interface SimulateOptions {
  /** Any safe integer. The same seed gives the same run. */
  seed: number;
  /** Rejects with SimulationTimeout if `main` has not settled by this virtual time, in ms. Default: no limit. */
  limitMs?: number;
  /** Pauses the run at regular intervals so that it can be observed. Pausing does not change the run. */
  pace?: Pace;
  /** Called once when the run ends for any reason, before the promise settles. If it throws, `simulate` rejects with that error. */
  onEnd?: (report: SimReport) => void;
}

/** Pauses a simulation at regular intervals, so that the caller can display or abort it. */
export interface Pace {
  /** Milliseconds of virtual time between two pauses. */
  everyMs: number;
  /**
   * Called every `everyMs` of virtual time. The simulation is paused until the promise resolves, and ends with the error if it
   * rejects. The callback runs outside the simulation, so it may use the real clock and timers. It may read the simulated state,
   * but must not change it.
   */
  pause: (virtualMs: number) => Promise<void>;
}

/** Thrown when `main` is waiting and no timer is left to wake it. Code `SIMULATION_DEADLOCK`; the message lists the waiters. */
export class SimulationDeadlock extends KvraftError {
  constructor(virtualMs: number, waiting: readonly string[]) {
    super(
      "SIMULATION_DEADLOCK",
      `at ${virtualMs} ms main still waits, but no timer is left that could ever wake it (a simulation cannot wait ` +
        `for real timers or real input and output)${listWaiting(waiting)}`,
    );
  }
}

/** Thrown when virtual time passes `limitMs` before `main` settles. Code `SIMULATION_TIMEOUT`; the message lists the waiters. */
export class SimulationTimeout extends KvraftError {
  constructor(limitMs: number, waiting: readonly string[]) {
    super("SIMULATION_TIMEOUT", `main had not settled after ${limitMs} ms of virtual time${listWaiting(waiting)}`);
  }
}

const MAX_LISTED = 20;

function listWaiting(waiting: readonly string[]): string {
  if (waiting.length === 0) return "";
  const listed = waiting.slice(0, MAX_LISTED).map((line) => `\n  - ${line}`);
  const rest = waiting.length > MAX_LISTED ? `\n  - and ${waiting.length - MAX_LISTED} more` : "";
  return `; waiting:${listed.join("")}${rest}`;
}

/**
 * Runs `main` in a deterministic simulation with virtual time: when nothing is runnable, the clock jumps to the next timer. The run
 * depends only on `seed`, provided that `main` takes time and randomness from its `runtime`. During the run the globals
 * that would break that (Date.now, Math.random, setTimeout, randomUUID and the like) throw a SimulationGuardError.
 *
 * - Resolves with the value of `main`, or rejects with its error. An error thrown by a timer callback
 *   ends the run too. Remaining timers are then dropped and never run.
 * - Rejects with SimulationDeadlock if `main` waits and no timer is left, and with SimulationTimeout at `limitMs`.
 * - Timers due at the same time run in the order in which they were set; between two events all promises settle.
 * - Code takes no time. So that a loop over a network without delay cannot keep time from passing, chains of more than
 *   1,000 events without delay, each set off by the one before, go on at one event a millisecond.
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
    checkOptions("simulate", options, ["seed", "limitMs", "pace", "onEnd"]);
    checkOptions("the pace of simulate", options.pace || undefined, ["everyMs", "pause"]);
    const { limitMs = Infinity } = options;
    if (!(limitMs > 0)) throw new InvalidArgumentError(`limitMs must be a positive number, not ${String(limitMs)}`);
    if (options.pace && !(options.pace.everyMs > 0)) {
      throw new InvalidArgumentError(`pace.everyMs must be a positive number, not ${String(options.pace.everyMs)}`);
    }
    const simulation = new Simulation(options, limitMs, main, (outcome) => {
      if (outcome.ok) resolve(outcome.value as T);
      else reject(outcome.error);
    });
    simulation.start();
  });
}

/** The original setImmediate, captured before any guard is installed. */
const realSetImmediate = setImmediate;

/** Its `then` queues a microtask in half the time of queueMicrotask, which keeps a record for async_hooks. */
const settled = Promise.resolve();

/** The events per slice. Between slices Node's event loop runs, which keeps real timers, sockets and vitest alive. */
const SLICE_EVENTS = 2000;

type Outcome = { ok: true; value: unknown } | { ok: false; error: unknown };

class Simulation implements SimRuntime {
  readonly clock = new VirtualClock();
  readonly random: Random;
  readonly trace = new Trace();
  readonly #reporters = new Set<() => string[]>();
  readonly #main: (runtime: SimRuntime) => Promise<unknown>;
  readonly #options: SimulateOptions;
  readonly #limitMs: number;
  readonly #settle: (outcome: Outcome) => void;
  #outcome: Outcome | undefined;
  #sliceEnd = 0;
  #nextPauseMs: number;
  #heapWasEmpty = false;

  constructor(
    options: SimulateOptions,
    limitMs: number,
    main: (runtime: SimRuntime) => Promise<unknown>,
    settle: (outcome: Outcome) => void,
  ) {
    this.random = new SeededRandom(options.seed);
    this.#options = options;
    this.#limitMs = limitMs;
    this.#nextPauseMs = options.pace?.everyMs ?? Infinity;
    this.#main = main;
    this.#settle = settle;
  }

  describeWaiting(reporter: () => string[]): () => void {
    this.#reporters.add(reporter);
    return () => void this.#reporters.delete(reporter);
  }

  note(value: number): void {
    this.trace.note(value);
  }

  start(): void {
    realSetImmediate(() => {
      this.#enterSlice();
      try {
        Promise.resolve(this.#main(this)).then(
          (value) => this.#end({ ok: true, value }),
          (error: unknown) => this.#end({ ok: false, error }),
        );
      } catch (error) {
        this.#end({ ok: false, error });
      }
      void settled.then(this.#afterMicrotasks);
    });
  }

  /**
   * Slices of different simulations never overlap, and no foreign callback runs within one: a slice begins in a setImmediate
   * and stays within the ticks and microtasks that follow it.
   */
  #enterSlice(): void {
    installGuard();
    this.#sliceEnd = this.trace.events + SLICE_EVENTS;
  }

  #leaveSlice(): void {
    uninstallGuard();
    this.#goOn();
  }

  #goOn(): void {
    realSetImmediate(() => {
      this.#enterSlice();
      this.#step();
    });
  }

  /** Node runs a nextTick callback once the microtask queue is empty, so all promises have settled by then. */
  readonly #afterMicrotasks = (): void => process.nextTick(this.#step);

  readonly #step = (): void => {
    if (this.#outcome !== undefined) return this.#finish(this.#outcome);
    if (this.trace.events === this.#sliceEnd) return this.#leaveSlice();
    if (this.clock.heap.nextTime() >= this.#nextPauseMs) return this.#pause(this.#options.pace as Pace);
    const event = this.clock.heap.pop();
    if (event === undefined) return this.#standStill();
    this.#heapWasEmpty = false;
    if (event.time > this.#limitMs)
      this.#end({ ok: false, error: new SimulationTimeout(this.#limitMs, this.#waiting()) });
    else this.#run(event);
    void settled.then(this.#afterMicrotasks);
  };

  #pause(pace: Pace): void {
    uninstallGuard();
    const virtualMs = this.#nextPauseMs;
    this.#nextPauseMs += pace.everyMs;
    pace.pause(virtualMs).then(
      () => this.#goOn(),
      (error: unknown) => {
        this.#end({ ok: false, error });
        this.#goOn();
      },
    );
  }

  #run(event: SimEvent): void {
    this.clock.advance(event);
    this.trace.event(event.time, event.seq);
    const fn = event.fn as () => void;
    event.fn = null;
    try {
      fn();
    } catch (error) {
      this.#end({ ok: false, error });
    }
  }

  /** Code that uses process.nextTick may need one more event-loop iteration before it counts as idle. */
  #standStill(): void {
    if (this.#heapWasEmpty) {
      this.#end({ ok: false, error: new SimulationDeadlock(this.clock.now(), this.#waiting()) });
      this.#finish(this.#outcome as unknown as Outcome);
    } else {
      this.#heapWasEmpty = true;
      this.#leaveSlice();
    }
  }

  #waiting(): string[] {
    return [...this.#reporters].flatMap((reporter) => reporter());
  }

  #end(outcome: Outcome): void {
    this.#outcome ??= outcome;
  }

  #finish(outcome: Outcome): void {
    uninstallGuard();
    this.clock.stop();
    const { trace, clock } = this;
    try {
      this.#options.onEnd?.({ traceHash: trace.hash(), events: trace.events, virtualMs: clock.now() });
      this.#settle(outcome);
    } catch (error) {
      this.#settle({ ok: false, error });
    }
  }
}
