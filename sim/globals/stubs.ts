// Builds the stubs that the guard (../guard.ts) puts in place of Node's clocks, timers and randomness. What a stub does
// depends on the simulation that is running:
//
//   none              it calls the real function
//   strict mode       it throws
//   virtual globals   it serves the call from the calling machine (table.ts)

import { promisify } from "node:util";

import { isFakeTimer, REAL_FUNCTION, realFunction } from "../../runtime/index.js";
import { SimulationGuardError } from "../errors.js";
import { callerOf, fileOf, framesBelow, isCalledByErrorHandler, TEST_RUNNER, type AnyFunction } from "./callers.js";
import { Patch } from "./patch.js";
import { getRunning, runningScopes, type GuardedRun } from "./running.js";
import { CLOCK_ADVICE, GLOBAL_FUNCTIONS, USE_REAL, type GlobalFunction } from "./table.js";

type Callable = (...args: unknown[]) => unknown;

/**
 * A stub's property that is true while the stub serves virtual globals. Jest loads this module once for each test file,
 * and `Symbol.for` gives all those copies the same symbol.
 */
const IS_VIRTUAL = Symbol.for("kvraft.isVirtual");

const P_RETRY = /[\\/]node_modules[\\/]p-retry[\\/]/;

/**
 * Whether p-retry has called `stub`. It reads the clock even if it has no time limit, as in the Clerk's retries. In a
 * bundle, such as kvraft's CommonJS build, only the name of its function identifies it.
 */
function isCalledByPRetry(stub: AnyFunction): boolean {
  const [frame] = framesBelow(stub, 1);
  return frame !== undefined && (frame.getFunctionName() === "pRetry" || P_RETRY.test(fileOf(frame)));
}

/** Whether a job's calendar has called `stub` through croner, which reads the current date but does not use it. */
function isCalledByCalendar(stub: AnyFunction): boolean {
  return framesBelow(stub, 3).some((frame) => frame.getFunctionName() === "askCroner");
}

/** Throws strict mode's error for a call of the global `name`. */
function refuse(run: GuardedRun, name: string, advice: string): never {
  const error = new SimulationGuardError(name, advice);
  run.firstStubError ??= error;
  throw error;
}

/**
 * Returns the patch that replaces one global function with its stub. `instead` is the advice in strict mode's error, or
 * null if strict mode allows the function.
 */
export function stubPatch({ holder, key, name, instead, virtual }: GlobalFunction): Patch {
  const serveStrictly = (run: GuardedRun, advice: string): unknown => {
    if (holder === performance && isCalledByPRetry(stub)) return run.clock.now();
    // Node's own handler of uncaught exceptions calls `setImmediate`, and the process would exit if that threw.
    if (TEST_RUNNER.test(callerOf(stub)) || isCalledByErrorHandler(stub)) return USE_REAL;
    return refuse(run, name, advice);
  };

  const stub = (...args: unknown[]): unknown => {
    const running = getRunning();
    let result: unknown = USE_REAL;
    if (running?.scopes) {
      result = virtual(running.scopes, ...(args as never[]));
    } else if (running !== null && instead !== null) {
      result = serveStrictly(running, instead);
    }
    return result === USE_REAL ? Reflect.apply(real(), holder, args) : result;
  };

  const patch = new Patch(holder, key, stub);
  const real = (): Callable => realFunction(patch.original as Callable);
  Object.defineProperties(stub, {
    [IS_VIRTUAL]: { get: () => runningScopes() !== null },
    // With virtual globals, kvraft's real runtime must stay real, so it calls `realFunction(stub)`, which reads this
    // mark. The mark names its stub as `standIn`, so that a spy that has copied it is not taken for the stub.
    [REAL_FUNCTION]: { get: () => (runningScopes() === null ? undefined : { standIn: stub, real: real() }) },
    // `promisify(setTimeout)` and `process.hrtime.bigint` must still work on a stub. Both lead to functions that have
    // stubs of their own.
    [promisify.custom]: { get: (): unknown => Reflect.get(real(), promisify.custom), configurable: true },
    bigint: { get: (): unknown => Reflect.get(real(), "bigint") },
  });
  return patch;
}

// ---- Date ------------------------------------------------------------------------------------------------------------

/**
 * Returns a stub for `Date`. In strict mode, asking it for the current date throws if `isStrict` is set, and otherwise
 * gives the real date.
 */
function makeDateStub({ isStrict }: { isStrict: boolean }): DateConstructor {
  // Returns the constructor's arguments for the current date: the virtual time, or none for the real time.
  const argumentsForNow = (name: string, callee: AnyFunction): number[] => {
    const running = getRunning();
    if (running?.scopes) return [running.scopes.current.timeOfDay()];
    if (!isStrict || running === null || TEST_RUNNER.test(callerOf(callee))) return [];
    return isCalledByCalendar(callee) ? [running.clock.now()] : refuse(running, name, CLOCK_ADVICE);
  };

  const construct = (target: DateConstructor, args: unknown[], newTarget: unknown): Date => {
    const time = args.length > 0 ? args : argumentsForNow("new Date()", construct);
    return Reflect.construct(target, time, newTarget === stub ? target : (newTarget as Callable)) as Date;
  };
  const apply = (target: DateConstructor): string =>
    String(Reflect.construct(target, argumentsForNow("Date()", apply)));
  const stub = new Proxy(Date, { construct, apply });
  return stub;
}

export const VirtualDate = makeDateStub({ isStrict: false });
export const StrictDate = makeDateStub({ isStrict: true });

/** Libraries recognize a date by `value.constructor === Date`. */
export const virtualDatePatches = (): Patch[] => [
  new Patch(globalThis, "Date", VirtualDate),
  new Patch(Date.prototype, "constructor", VirtualDate),
];

// ---- forwarders ------------------------------------------------------------------------------------------------------

/**
 * Returns the patches that put a permanent forwarder in place of each global function, except for those that are
 * replaced already. A library that saves such a global when it loads then still reaches the stub.
 */
export function forwarderPatches(): Patch[] {
  return GLOBAL_FUNCTIONS.flatMap(({ holder, key }) => {
    const original = Reflect.get(holder, key) as Callable;
    if (REAL_FUNCTION in original || isFakeTimer(original)) return [];
    return [new Patch(holder, key, makeForwarder(holder, key, original))];
  });
}

/** Returns a function that calls the stub at `holder[key]` while virtual globals are on, and otherwise `original`. */
function makeForwarder(holder: object, key: string, original: Callable): Callable {
  // A test may put a spy on the forwarder. The stub takes that spy for the real function, so a call can go round in a
  // cycle: forwarder -> stub -> spy -> forwarder. With this flag, the second visit goes to `original`.
  let isForwarding = false;
  const forwarder = function (this: unknown, ...args: unknown[]): unknown {
    const currentGlobal = Reflect.get(holder, key) as Callable & { [IS_VIRTUAL]?: boolean };
    if (currentGlobal[IS_VIRTUAL] !== true || isForwarding) return Reflect.apply(original, this, args);
    isForwarding = true;
    try {
      return Reflect.apply(currentGlobal, this, args);
    } finally {
      isForwarding = false;
    }
  };

  Object.setPrototypeOf(forwarder, original);
  Object.defineProperties(forwarder, {
    name: { value: original.name },
    [REAL_FUNCTION]: { value: { standIn: forwarder, real: original } },
  });
  return forwarder;
}
