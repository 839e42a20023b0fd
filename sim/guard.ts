// The guard replaces Node's clocks, timers and randomness with stubs while a simulation's code runs.
//
// In strict mode a stub throws. With virtual globals it serves the call from the calling machine (globals/table.ts).
// The guard also diverts unhandled errors from the process to the run. It is installed only during a batch of events,
// in which no foreign code runs, so other simulations, the test runner and the rest of the process are unaffected.
//
// The scheduler calls `installGuard` and `uninstallGuard` around each batch. Three functions make permanent changes:
// - `keepGuard` leaves the stubs in place between batches, for speed.
// - `installStubsEarly` wraps the globals, for libraries that save a global when they load.
// - `fenceOffRealWorld` installs the "fence": wrappers that keep simulated code from real I/O (globals/fence.ts).
//
// A run's `Scopes` (globals/scope.ts) track which simulated machine is calling. Only a run with virtual globals has
// them.

import { syncBuiltinESMExports } from "node:module";
import { promisify } from "node:util";
import { runInThisContext } from "node:vm";

import { isFakeDate, isFakeTimer, REAL_FUNCTION, simulatorFence, realFunction, type Clock } from "../runtime/index.js";
import { SimulationGuardError } from "./errors.js";
import { callerOf, framesBelow, isCalledByErrorHandler, TEST_RUNNER, type AnyFunction } from "./globals/callers.js";
import { CLOCK_PATCHES } from "./globals/clocks.js";
import { claimFence, installFence } from "./globals/fence.js";
import { Patch } from "./globals/patch.js";
import { installVirtualProcess } from "./globals/process.js";
import { REAL_STORE, refusalOf } from "./globals/real-io.js";
import { enteredScopes, isUnwinding, type Scopes } from "./globals/scope.js";
import { CLOCK, GLOBAL_FUNCTIONS, USE_REAL, VIRTUAL_TIME_ORIGIN, type GlobalFunction } from "./globals/table.js";

export { intercept } from "./globals/fence.js";
export { HARMLESS_SIGNALS } from "./globals/process.js";

/** A simulation, as the guard sees it. */
export interface GuardedRun {
  readonly clock: Clock;
  /** Null in strict mode. */
  readonly scopes: Scopes | null;
  /** Maps each rejected promise that still has no handler to its reason, oldest first. The guard maintains it. */
  readonly rejections: Map<unknown, unknown>;
  /** The first error that a stub has thrown. */
  refusal: SimulationGuardError | undefined;
  /** Receives an uncaught exception. */
  fail(error: unknown): void;
}

type Callable = (...args: unknown[]) => unknown;

/** The simulation whose code is running. */
let running: GuardedRun | null = null;

/**
 * A stub's property that is true while the stub serves virtual globals. Jest loads this module once for each test file,
 * and `Symbol.for` gives all those copies the same symbol.
 */
const IS_VIRTUAL = Symbol.for("kvraft.isVirtual");

/**
 * p-retry reads the clock even if it has no time limit, so strict mode gives it the virtual time instead of an error.
 */
const P_RETRY = /[\\/]node_modules[\\/]p-retry[\\/]/;

/** Returns the scopes of the running simulation, or null unless it has virtual globals. */
export function runningScopes(): Scopes | null {
  return running?.scopes ?? null;
}

/** Returns the file of each of the innermost frames of the stack. For evaluated code, that is its `sourceURL`. */
export function callingFiles(depth: number): string[] {
  return framesBelow(callingFiles, depth).map((frame) => frame.getScriptNameOrSourceURL() ?? "");
}

/**
 * Returns the scopes of the run that the calling code belongs to. Unlike `runningScopes`, this also finds the run if
 * its code executes between batches or after the run's end.
 */
function callingRun(): Scopes | null {
  return running === null ? enteredScopes() : running.scopes;
}

/** Returns the error for simulated code that starts a node or client on the real runtime. Other code gets undefined. */
function refuseRealStore(): Error | undefined {
  const scopes = callingRun();
  return scopes === null ? undefined : refusalOf(scopes, REAL_STORE, refuseRealStore);
}

/**
 * Keeps simulated code from real I/O, and from the real process. The wrappers are permanent, and leave all other code
 * alone.
 */
export function fenceOffRealWorld(): void {
  installFence(callingRun);

  // During a run, `process.emit` is this file's function `emit`. A test's spy that is set up in a run and restored
  // after it puts that function back for good. Undo this first, or the wrapper of `installVirtualProcess` and `emit`
  // would call each other in a loop.
  const isLeftOver = running === null && keepsStubs !== "yes" && Reflect.get(process, "emit") === emit;
  if (isLeftOver) Reflect.set(process, "emit", emitPatch.original);
  installVirtualProcess(callingRun);

  // The production runtime calls this hook to find out whether simulated code is using it.
  simulatorFence.refusal = refuseRealStore;
}

function refuse(run: GuardedRun, name: string, instead: string): never {
  const error = new SimulationGuardError(name, instead);
  run.refusal ??= error;
  throw error;
}

/**
 * Returns the patch that replaces one global function with its stub. `instead` is the advice in strict mode's error, or
 * null if strict mode allows the function.
 */
function stubPatch({ holder, key, name, instead, virtual }: GlobalFunction): Patch {
  const stub = (...args: unknown[]): unknown => {
    if (running?.scopes) {
      const result = virtual(running.scopes, ...(args as never[]));
      if (result !== USE_REAL) return result;
    } else if (running !== null && instead !== null) {
      const caller = callerOf(stub);
      if (holder === performance && P_RETRY.test(caller)) return running.clock.now();
      // Node's own handler of uncaught exceptions calls `setImmediate`, and the process would exit if that threw.
      if (!TEST_RUNNER.test(caller) && !isCalledByErrorHandler(stub)) refuse(running, name, instead);
    }
    return Reflect.apply(real(), holder, args);
  };

  const patch = new Patch(holder, key, stub);
  const real = (): Callable => realFunction(patch.original as Callable);
  Object.defineProperties(stub, {
    [IS_VIRTUAL]: { get: () => runningScopes() !== null },
    // With virtual globals, this lets `realFunction(stub)` find the real function. `standIn` tells the stub from a spy
    // that has copied its properties.
    [REAL_FUNCTION]: { get: () => (runningScopes() === null ? undefined : { standIn: stub, real: real() }) },
    // `promisify(setTimeout)` and `process.hrtime.bigint` must still work on a stub. Both lead to functions that have
    // stubs of their own.
    [promisify.custom]: { get: (): unknown => Reflect.get(real(), promisify.custom), configurable: true },
    bigint: { get: (): unknown => Reflect.get(real(), "bigint") },
  });
  return patch;
}

/**
 * Returns a stand-in for `Date`, which calls `argumentsForNow` when a program asks for the current date. That callback
 * returns the constructor's arguments: `[ms]` for a virtual time, or `[]` for the real time. It gets the call's name
 * for an error message, and the proxy's trap, below which the stack shows the caller.
 */
function makeDateStandIn(argumentsForNow: (name: string, trap: AnyFunction) => number[]): DateConstructor {
  const construct = (target: DateConstructor, args: unknown[], newTarget: unknown): Date => {
    const time = args.length > 0 ? args : argumentsForNow("new Date()", construct);
    return Reflect.construct(target, time, newTarget === standIn ? target : (newTarget as Callable)) as Date;
  };
  const apply = (target: DateConstructor): string =>
    String(Reflect.construct(target, argumentsForNow("Date()", apply)));
  const standIn = new Proxy(Date, { construct, apply });
  return standIn;
}

/** Shows the virtual time in a run with virtual globals, and otherwise the real time. */
const VirtualDate = makeDateStandIn(() => (running?.scopes ? [running.scopes.current.timeOfDay()] : []));

/** Like `VirtualDate`, but throws in a strict run. */
const StrictDate = makeDateStandIn((name, trap) => {
  if (running?.scopes) return [running.scopes.current.timeOfDay()];
  if (running !== null && !TEST_RUNNER.test(callerOf(trap))) refuse(running, name, CLOCK);
  return [];
});

/** Libraries recognize a date by `value.constructor === Date`. */
const virtualDatePatches = (): Patch[] => [
  new Patch(globalThis, "Date", VirtualDate),
  new Patch(Date.prototype, "constructor", VirtualDate),
];

/**
 * Stands in for `process.emit`. A listener would not do, because the test runner's own listeners would hear the error
 * too.
 */
function emit(this: unknown, event: string, ...args: unknown[]): unknown {
  if (running !== null && divert(running, event, args)) return true;
  return Reflect.apply(emitPatch.original as Callable, this, [event, ...args]);
}

/** Hands an event about an unhandled error to the run. Returns false if the process should get the event instead. */
function divert(run: GuardedRun, event: string, args: unknown[]): boolean {
  // `program` is set if the calling machine runs a whole Node program, which receives its own uncaught errors.
  const program = run.scopes?.current.program;
  switch (event) {
    case "unhandledRejection": {
      const [reason, promise] = args;
      if (program !== undefined) {
        program.onUncaught(reason, promise);
      } else if (!isCausedByExit(run, reason)) {
        run.rejections.set(promise, reason);
      }
      return true;
    }
    case "rejectionHandled":
      return run.rejections.delete(args[0]);
    case "uncaughtException": {
      const [error, origin] = args;
      // With --unhandled-rejections=strict, Node reports a rejection as both events.
      if (origin === "unhandledRejection") return true;
      if (program !== undefined) {
        program.onUncaught(error);
      } else if (!isCausedByExit(run, error)) {
        run.fail(error);
      }
      return true;
    }
    default:
      return false;
  }
}

/**
 * A simulated `process.exit` cannot stop its caller, so it throws. That error, and any error of code that runs on after
 * the exit, would not occur in a real process, and must not fail the run.
 */
function isCausedByExit({ scopes }: GuardedRun, error: unknown): boolean {
  return isUnwinding(error) || scopes?.hasExited === true;
}

/** Jest gives each test file a copy of `process`, on which Node emits nothing. */
const emitPatch = new Patch(runInThisContext("process") as object, "emit", emit);

const PATCHES = [
  ...GLOBAL_FUNCTIONS.filter(({ instead }) => instead !== null).map(stubPatch),
  new Patch(globalThis, "Date", StrictDate),
  emitPatch,
];

/** Virtual globals need these too. */
const VIRTUAL_PATCHES = [
  ...GLOBAL_FUNCTIONS.filter(({ instead }) => instead === null).map(stubPatch),
  ...virtualDatePatches(),
  ...CLOCK_PATCHES,
  new Patch(performance, "timeOrigin", VIRTUAL_TIME_ORIGIN),
];

/** The patches that `uninstallGuard` removes at the end of this batch. Those that `keepGuard` keeps are not listed. */
let batchPatches: Patch[] = [];
/**
 * Whether `PATCHES` stay installed between batches. `keepGuard` sets "from the next run", and the next `installGuard`
 * then installs them for good and sets "yes".
 */
let keepsStubs: "no" | "from the next run" | "yes" = "no";

/** Hands the globals and all unhandled errors to `run`, until `uninstallGuard` is called. */
export function installGuard(run: GuardedRun): void {
  running = run;
  if (keepsStubs === "from the next run") {
    install(PATCHES);
    keepsStubs = "yes";
  }

  batchPatches = keepsStubs === "yes" ? [] : [...PATCHES];
  if (run.scopes !== null) {
    claimFence(callingRun);
    batchPatches.push(...VIRTUAL_PATCHES);
  }
  install(batchPatches);
}

function install(patches: readonly Patch[]): void {
  for (const patch of patches) patch.install();
  // `import { randomUUID } from "node:crypto"` sees the change as well.
  if (patches.length > 0) syncBuiltinESMExports();
}

export function uninstallGuard(): void {
  running = null;
  for (const patch of batchPatches.toReversed()) patch.uninstall();
  if (batchPatches.length > 0) syncBuiltinESMExports();
  batchPatches = [];
}

/**
 * Leaves the stubs for the nondeterministic globals installed for the rest of this thread; outside a simulation they
 * call the originals. Use it in a thread that only runs simulations: installing the stubs for each batch costs as much
 * as 100 events.
 */
export function keepGuard(): void {
  if (keepsStubs === "no") keepsStubs = "from the next run";
}

/**
 * Wraps the globals permanently, so that a library that saves one from now on follows virtual globals too. At all other
 * times, also in a strict simulation, a wrapper behaves as the function that it wraps.
 */
export function installStubsEarly(): void {
  const patches = GLOBAL_FUNCTIONS.flatMap(({ holder, key }) => {
    const original = Reflect.get(holder, key) as Callable;
    if (REAL_FUNCTION in original || isFakeTimer(original)) return [];

    // With virtual globals, the wrapper forwards to the stub. If a test has put a spy on the wrapper, the stub takes
    // that spy for the real function, so a call can go wrapper -> stub -> spy -> wrapper. This flag ends the cycle.
    let isForwarding = false;
    const wrapper = function (this: unknown, ...args: unknown[]): unknown {
      const currentGlobal = Reflect.get(holder, key) as Callable & { [IS_VIRTUAL]?: boolean };
      if (currentGlobal[IS_VIRTUAL] !== true || isForwarding) return Reflect.apply(original, this, args);
      isForwarding = true;
      try {
        return Reflect.apply(currentGlobal, this, args);
      } finally {
        isForwarding = false;
      }
    };
    Object.setPrototypeOf(wrapper, original);
    Object.defineProperties(wrapper, {
      name: { value: original.name },
      [REAL_FUNCTION]: { value: { standIn: wrapper, real: original } },
    });
    return [new Patch(holder, key, wrapper)];
  });
  install(patches);
  if (!isFakeDate(Date)) keepVirtualDate();
  fenceOffRealWorld();
}

/** Makes `VirtualDate` the global `Date` permanently. */
function keepVirtualDate(): void {
  const original = Date;
  if (original === VirtualDate) return;
  install(virtualDatePatches());

  // After `setSystemTime`, vitest restores the original Date, which it saved at its own start. So the global gets a
  // setter that stores `VirtualDate` in place of the original. Other test runners cannot cope with a setter here.
  if (!("__vitest_worker__" in globalThis)) return;
  let currentDate = VirtualDate;
  const set = (date: DateConstructor): void => void (currentDate = date === original ? VirtualDate : date);
  Object.defineProperty(globalThis, "Date", { get: () => currentDate, set, configurable: true });
}
