// The guard replaces Node's clocks, timers and randomness with stubs while a simulation's code runs.
//
// In strict mode a stub throws. With virtual globals it serves the call from the calling machine (globals/table.ts).
// The guard also diverts unhandled errors from the process to the run. It is installed only during a batch of events,
// in which no foreign code runs, so other simulations, the test runner and the rest of the process are unaffected.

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
  /** The guard keeps the reasons of the promises that have no handler here, oldest first. */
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
 * Marks a stub that serves virtual globals at the moment. Jest loads this module once for each test file, so it is
 * process-wide.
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

function callingRun(): Scopes | null {
  return running === null ? enteredScopes() : running.scopes;
}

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
  // A spy from an earlier run may have put the guard's `emit` back. A wrapper around that would call it in a loop.
  const isLeftOver = running === null && keeping !== "yes" && Reflect.get(process, "emit") === emit;
  if (isLeftOver) Reflect.set(process, "emit", emitPatch.original);
  installVirtualProcess(callingRun);
  simulatorFence.refusal = refuseRealStore;
}

function refuse(run: GuardedRun, name: string, instead: string): never {
  const error = new SimulationGuardError(name, instead);
  run.refusal ??= error;
  throw error;
}

function stubPatch({ holder, key, name, instead, virtual }: GlobalFunction): Patch {
  const stub = (...args: unknown[]): unknown => {
    if (running?.scopes) {
      const result = virtual(running.scopes, ...(args as never[]));
      if (result !== USE_REAL) return result;
    } else if (running !== null && instead !== null) {
      const caller = callerOf(stub);
      if (holder === performance && P_RETRY.test(caller)) return running.clock.now();
      if (!TEST_RUNNER.test(caller) && !isCalledByErrorHandler(stub)) refuse(running, name, instead);
    }
    return Reflect.apply(real(), holder, args);
  };
  const patch = new Patch(holder, key, stub);
  const real = (): Callable => realFunction(patch.original as Callable);
  Object.defineProperties(stub, {
    [IS_VIRTUAL]: { get: () => runningScopes() !== null },
    [REAL_FUNCTION]: { get: () => (runningScopes() === null ? undefined : { standIn: stub, real: real() }) },
    // `promisify(setTimeout)` and `process.hrtime.bigint` must still work on a stub. Both lead to functions that have
    // stubs of their own.
    [promisify.custom]: { get: (): unknown => Reflect.get(real(), promisify.custom), configurable: true },
    bigint: { get: (): unknown => Reflect.get(real(), "bigint") },
  });
  return patch;
}

/** Returns a stand-in for `Date`. `present` returns the arguments that make a date show the present time. */
function dateWith(present: (name: string, trap: AnyFunction) => number[]): DateConstructor {
  const construct = (target: DateConstructor, args: unknown[], newTarget: unknown): Date => {
    const time = args.length > 0 ? args : present("new Date()", construct);
    return Reflect.construct(target, time, newTarget === standIn ? target : (newTarget as Callable)) as Date;
  };
  const apply = (target: DateConstructor): string => String(Reflect.construct(target, present("Date()", apply)));
  const standIn = new Proxy(Date, { construct, apply });
  return standIn;
}

const VirtualDate = dateWith(() => (running?.scopes ? [running.scopes.current.timeOfDay()] : []));

const StrictDate = dateWith((name, trap) => {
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

/** Returns whether the event is the run's own. */
function divert(run: GuardedRun, event: string, args: unknown[]): boolean {
  const program = run.scopes?.current.program;
  switch (event) {
    case "unhandledRejection": {
      const [reason, promise] = args;
      if (program !== undefined) {
        program.onUncaught(reason, promise);
      } else if (!followsExit(run, reason)) {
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
      } else if (!followsExit(run, error)) {
        run.fail(error);
      }
      return true;
    }
    default:
      return false;
  }
}

function followsExit({ scopes }: GuardedRun, error: unknown): boolean {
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

let installed: Patch[] = [];
/** Whether the stubs stay installed between batches: see `keepGuard`. */
let keeping: "no" | "from the next run" | "yes" = "no";

/** Hands the globals and all unhandled errors to `run`, until `uninstallGuard` is called. */
export function installGuard(run: GuardedRun): void {
  running = run;
  if (keeping === "from the next run") {
    install(PATCHES);
    keeping = "yes";
  }
  installed = keeping === "yes" ? [] : [...PATCHES];
  if (run.scopes !== null) {
    claimFence(callingRun);
    installed.push(...VIRTUAL_PATCHES);
  }
  install(installed);
}

function install(patches: readonly Patch[]): void {
  for (const patch of patches) patch.install();
  // `import { randomUUID } from "node:crypto"` sees the change as well.
  if (patches.length > 0) syncBuiltinESMExports();
}

export function uninstallGuard(): void {
  running = null;
  for (const patch of installed.toReversed()) patch.uninstall();
  if (installed.length > 0) syncBuiltinESMExports();
  installed = [];
}

/**
 * Leaves the stubs for the nondeterministic globals installed for the rest of this thread; outside a simulation they
 * call the originals. Use it in a thread that only runs simulations: installing the stubs for each batch costs as much
 * as 100 events.
 */
export function keepGuard(): void {
  if (keeping === "no") keeping = "from the next run";
}

/**
 * Wraps the globals permanently, so that a library that saves one from now on follows virtual globals too. At all other
 * times, also in a strict simulation, a wrapper behaves as the function that it wraps.
 */
export function installStubsEarly(): void {
  const patches = GLOBAL_FUNCTIONS.flatMap(({ holder, key }) => {
    const original = Reflect.get(holder, key) as Callable;
    if (REAL_FUNCTION in original || isFakeTimer(original)) return [];
    // A spy on the wrapper can lead from the stub back to it.
    let isForwarding = false;
    const wrapper = function (this: unknown, ...args: unknown[]): unknown {
      const present = Reflect.get(holder, key) as Callable & { [IS_VIRTUAL]?: boolean };
      if (present[IS_VIRTUAL] !== true || isForwarding) return Reflect.apply(original, this, args);
      isForwarding = true;
      try {
        return Reflect.apply(present, this, args);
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

function keepVirtualDate(): void {
  const original = Date;
  if (original === VirtualDate) return;
  install(virtualDatePatches());
  // After `setSystemTime`, vitest puts back the Date that it saved at its own start. Other runners cannot cope with a
  // setter here.
  if (!("__vitest_worker__" in globalThis)) return;
  let present = VirtualDate;
  const set = (date: DateConstructor): void => void (present = date === original ? VirtualDate : date);
  Object.defineProperty(globalThis, "Date", { get: () => present, set, configurable: true });
}
