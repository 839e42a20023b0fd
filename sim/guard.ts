import nodeCrypto from "node:crypto";
import { syncBuiltinESMExports } from "node:module";
import nodeTimers from "node:timers";
import timersPromises from "node:timers/promises";

import { KvraftError } from "../runtime/index.js";

/** Thrown when code in a simulation uses the real clock, timers or randomness. Code `NOT_DETERMINISTIC`. */
export class SimulationGuardError extends KvraftError {
  constructor(name: string, instead: string) {
    super("NOT_DETERMINISTIC", `${name} inside a simulation would make its run unrepeatable; use ${instead} instead`);
  }
}

type Callable = (...args: unknown[]) => unknown;

const CLOCK = "runtime.clock.now()";
const TIMER = "runtime.clock.setTimeout(fn, ms) or runtime.clock.sleep(ms)";
const RANDOM = "runtime.random.next() or runtime.random.int(lo, hi)";
const DEADLINE = "an AbortController and runtime.clock.setTimeout(fn, ms)";

const RealDate = Date;

/** Each entry has the object, its forbidden property, the name shown in the error, and what to use instead. */
const FORBIDDEN: readonly (readonly [holder: object, key: string, name: string, instead: string])[] = [
  [RealDate, "now", "Date.now()", CLOCK],
  [performance, "now", "performance.now()", CLOCK],
  [process, "hrtime", "process.hrtime()", CLOCK],
  [process, "uptime", "process.uptime()", CLOCK],
  [Math, "random", "Math.random()", RANDOM],
  [globalThis.crypto, "randomUUID", "crypto.randomUUID()", RANDOM],
  [globalThis.crypto, "getRandomValues", "crypto.getRandomValues()", RANDOM],
  ...["randomUUID", "randomBytes", "randomInt", "randomFill", "randomFillSync", "getRandomValues"].map(
    (key) => [nodeCrypto, key, `crypto.${key}()`, RANDOM] as const,
  ),
  ...["setTimeout", "setInterval", "setImmediate"].flatMap((key) =>
    [globalThis, nodeTimers, timersPromises].map((holder) => [holder, key, `${key}()`, TIMER] as const),
  ),
  [timersPromises.scheduler, "wait", "scheduler.wait()", TIMER],
  [AbortSignal, "timeout", "AbortSignal.timeout()", DEADLINE],
];

/** vitest reads the clock and sets timers to report a console.log or the result of an expect. */
const TEST_RUNNER = /\/node_modules\/(?:vitest|@vitest\/[^/]+)\//;
/** p-retry reads the clock for its maxRetryTime option. That option is not set, so the reading has no effect. */
const TEST_RUNNER_OR_RETRY = /\/node_modules\/(?:vitest|@vitest\/[^/]+|p-retry)\//;

/** Replaces one forbidden property with a stub that throws, and restores the original. */
class Patch {
  readonly #holder: object;
  readonly #key: string;
  readonly #stub: Callable;
  #original: PropertyDescriptor | undefined;
  #fallback: Callable;

  constructor(holder: object, key: string, name: string, instead: string) {
    this.#holder = holder;
    this.#key = key;
    this.#fallback = Reflect.get(holder, key) as Callable;
    const allowed = holder === performance ? TEST_RUNNER_OR_RETRY : TEST_RUNNER;
    const stub = (...args: unknown[]): unknown => {
      if (isUp && !isCalledBy(allowed, stub)) throw new SimulationGuardError(name, instead);
      return Reflect.apply(this.#fallback, holder, args);
    };
    this.#stub = stub;
    if (key === "hrtime") {
      const bigint = (): unknown => {
        if (isUp && !isCalledBy(TEST_RUNNER, bigint)) {
          throw new SimulationGuardError("process.hrtime.bigint()", instead);
        }
        return (this.#fallback as unknown as { bigint: Callable }).bigint();
      };
      Object.assign(stub, { bigint });
    }
  }

  install(): void {
    this.#original = Reflect.getOwnPropertyDescriptor(this.#holder, this.#key);
    this.#fallback = Reflect.get(this.#holder, this.#key) as Callable;
    const enumerable = this.#original?.enumerable ?? false;
    Reflect.defineProperty(this.#holder, this.#key, {
      value: this.#stub,
      configurable: true,
      writable: true,
      enumerable,
    });
  }

  uninstall(): void {
    if (this.#original) Reflect.defineProperty(this.#holder, this.#key, this.#original);
    else Reflect.deleteProperty(this.#holder, this.#key);
  }
}

const patches = FORBIDDEN.map((entry) => new Patch(...entry));

function constructDate(target: DateConstructor, args: unknown[], newTarget: Callable): Date {
  if (isUp && args.length === 0 && !isCalledBy(TEST_RUNNER, constructDate)) {
    throw new SimulationGuardError("new Date()", CLOCK);
  }
  return Reflect.construct(target, args, newTarget === (GuardedDate as unknown) ? target : newTarget) as Date;
}

function callDate(target: DateConstructor): string {
  if (isUp && !isCalledBy(TEST_RUNNER, callDate)) throw new SimulationGuardError("Date()", CLOCK);
  return target();
}

/** A Date that cannot read the wall clock: `new Date(0)` works, but `new Date()` and `Date()` throw. */
const GuardedDate: DateConstructor = new Proxy(RealDate, { construct: constructDate, apply: callDate });

let dateBefore: DateConstructor = RealDate;

/** Whether a simulation's code is running. */
let isUp = false;
/** Whether the stubs are installed. */
let isInPlace = false;
let isKept = false;

/**
 * Makes the nondeterministic globals throw until `uninstallGuard` is called. A simulation installs the guard around each slice
 * of its run, in which only its own code runs, so other simulations, the test runner and the rest of the process are unaffected.
 */
export function installGuard(): void {
  isUp = true;
  if (isInPlace) return;
  isInPlace = true;
  for (const patch of patches) patch.install();
  dateBefore = globalThis.Date;
  globalThis.Date = GuardedDate;
  // `import { randomUUID } from "node:crypto"` sees the change as well.
  syncBuiltinESMExports();
}

export function uninstallGuard(): void {
  isUp = false;
  if (isKept) return;
  isInPlace = false;
  for (const patch of patches) patch.uninstall();
  globalThis.Date = dateBefore;
  syncBuiltinESMExports();
}

/**
 * Leaves the stubs for the nondeterministic globals installed for the rest of this thread; outside a simulation they call the
 * originals. Use it in a thread that only runs simulations: installing the stubs for each slice costs as much as 100 events.
 */
export function keepGuard(): void {
  isKept = true;
}

/** Whether code from `paths` called `stub`, ignoring Node's own frames. Returns false if there is no caller. */
function isCalledBy(paths: RegExp, stub: (...args: never[]) => unknown): boolean {
  // The first frame nearly always decides, and capturing the others costs ten times as much.
  const caller = callerOf(stub, 1) ?? callerOf(stub, Error.stackTraceLimit);
  return caller !== undefined && paths.test(caller);
}

/** The file of the nearest frame that is not of Node or of V8 itself. */
function callerOf(stub: (...args: never[]) => unknown, depth: number): string | undefined {
  const holder: { stack?: unknown } = {};
  const { stackTraceLimit, prepareStackTrace } = Error;
  Error.stackTraceLimit = depth;
  // Capture only file names: resolving and formatting lines and columns takes most of the time.
  Error.prepareStackTrace = filesOf;
  Error.captureStackTrace(holder, stub);
  const files = holder.stack as (string | undefined)[];
  Error.stackTraceLimit = stackTraceLimit;
  Error.prepareStackTrace = prepareStackTrace;
  return files.find((file) => file !== undefined);
}

function filesOf(_error: Error, frames: readonly NodeJS.CallSite[]): (string | undefined)[] {
  return frames.map((frame) => {
    // Evaluated code is attributed to the code that created it, so the guard never exempts it.
    const file = frame.isEval() ? frame.getEvalOrigin() : frame.getFileName();
    return file === null || file === undefined || file.startsWith("node:") ? undefined : file;
  });
}
