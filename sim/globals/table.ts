// The functions of Node that would make a run unrepeatable, each with its virtual form, which uses the calling
// machine's simulated clock or seeded random source. stubs.ts builds the guard's stubs from this table.

import nodeCrypto from "node:crypto";
import nodeTimers from "node:timers";
import timersPromises from "node:timers/promises";

import { temporal, TEMPORAL_NOW } from "./clocks.js";
import {
  getRandomValues,
  randomBytes,
  randomFillSync,
  randomInt,
  randomUUID,
  randomUUIDv7,
  withCallback,
} from "./random.js";
import { VIRTUAL_EPOCH_MS, type Scopes } from "./scope.js";
import {
  clearTimer,
  immediatePromise,
  intervalIterator,
  timeoutPromise,
  timeoutSignal,
  VirtualTimer,
} from "./timers.js";

/** A virtual form returns this to leave the call to the real function. */
export const USE_REAL = Symbol("use the real function");

type Virtual = (scopes: Scopes, ...args: never[]) => unknown;

export interface GlobalFunction {
  readonly holder: object;
  readonly key: string;
  /** The call as an error shows it. */
  readonly name: string;
  /** What to use instead in strict mode, or null if that mode allows the function. */
  readonly instead: string | null;
  readonly virtual: Virtual;
}

export const CLOCK_ADVICE = "runtime.clock.now()";
const TIMER = "runtime.clock.setTimeout(fn, ms) or runtime.clock.sleep(ms)";
const RANDOM = "runtime.random.next() or runtime.random.int(lo, hi)";
const DEADLINE = "an AbortController and runtime.clock.setTimeout(fn, ms)";

/** A real program never reads an uptime of 0, and libraries such as lru-cache take that for "no time". */
const INITIAL_UPTIME_MS = 1000;
/** A module may have read `performance.now` before the run, and that clock must not go back. */
const INITIAL_PERFORMANCE_MS = 86_400_000;
export const VIRTUAL_TIME_ORIGIN = VIRTUAL_EPOCH_MS - INITIAL_PERFORMANCE_MS;

const uptimeMs = (scopes: Scopes): number => INITIAL_UPTIME_MS + scopes.current.clock.now();
const uptimeNs = (scopes: Scopes): bigint => BigInt(Math.round(uptimeMs(scopes) * 1e6));

const NS_PER_SECOND = 1_000_000_000n;

function hrtime(scopes: Scopes, [seconds, nanoseconds]: readonly [number, number] = [0, 0]): [number, number] {
  const elapsed = uptimeNs(scopes) - BigInt(seconds) * NS_PER_SECOND - BigInt(nanoseconds);
  return [Number(elapsed / NS_PER_SECOND), Number(elapsed % NS_PER_SECOND)];
}

const SET: Record<string, Virtual> = {
  setTimeout: (scopes, callback, delay, ...args) => new VirtualTimer(scopes, "Timeout", callback, delay, args),
  setInterval: (scopes, callback, delay, ...args) => new VirtualTimer(scopes, "Interval", callback, delay, args),
  setImmediate: (scopes, callback, ...args) => new VirtualTimer(scopes, "Immediate", callback, 0, args),
};

const clear =
  (isOfImmediates: boolean): Virtual =>
  (scopes, timer) =>
    clearTimer(scopes, timer, isOfImmediates) ? undefined : USE_REAL;
const CLEAR = { clearTimeout: clear(false), clearInterval: clear(false), clearImmediate: clear(true) };

/** Leaves out the functions that this version of Node lacks. */
function functionsOf(
  holder: object,
  prefix: string,
  instead: string | null,
  forms: Record<string, Virtual>,
): GlobalFunction[] {
  return Object.entries(forms)
    .filter(([key]) => key in holder)
    .map(([key, virtual]) => ({ holder, key, name: `${prefix}${key}()`, instead, virtual }));
}

export const GLOBAL_FUNCTIONS: readonly GlobalFunction[] = [
  functionsOf(Date, "Date.", CLOCK_ADVICE, { now: (scopes) => scopes.current.timeOfDay() }),
  functionsOf(performance, "performance.", CLOCK_ADVICE, {
    now: (scopes) => INITIAL_PERFORMANCE_MS + scopes.current.clock.now(),
  }),
  functionsOf(temporal?.Now ?? {}, "Temporal.Now.", null, TEMPORAL_NOW),
  functionsOf(process.hrtime, "process.hrtime.", CLOCK_ADVICE, { bigint: uptimeNs }),
  functionsOf(process, "process.", CLOCK_ADVICE, { hrtime, uptime: (scopes) => uptimeMs(scopes) / 1000 }),

  functionsOf(Math, "Math.", RANDOM, { random: (scopes) => scopes.current.random.next() }),
  // The getRandomValues of node:crypto calls this one.
  functionsOf(globalThis.crypto, "crypto.", RANDOM, { randomUUID, getRandomValues }),
  functionsOf(nodeCrypto, "crypto.", RANDOM, {
    randomUUID,
    randomFillSync,
    randomFill: withCallback(randomFillSync),
    randomBytes: withCallback(randomBytes),
    randomInt: withCallback(randomInt),
  }),
  functionsOf(nodeCrypto, "crypto.", null, { randomUUIDv7 }),

  functionsOf(globalThis, "", TIMER, SET),
  functionsOf(globalThis, "", null, CLEAR),
  functionsOf(nodeTimers, "", TIMER, SET),
  functionsOf(nodeTimers, "", null, CLEAR),
  functionsOf(timersPromises, "", TIMER, {
    setTimeout: timeoutPromise,
    setInterval: intervalIterator,
    setImmediate: immediatePromise,
  }),
  functionsOf(timersPromises.scheduler, "scheduler.", TIMER, {
    wait: (scopes, delay, options) => timeoutPromise(scopes, delay, undefined, options),
  }),
  functionsOf(timersPromises.scheduler, "scheduler.", null, { yield: (scopes) => immediatePromise(scopes, undefined) }),
  functionsOf(AbortSignal, "AbortSignal.", DEADLINE, { timeout: timeoutSignal }),
].flat();
