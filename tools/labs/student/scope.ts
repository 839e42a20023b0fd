// The globals and the modules of Node that a hand-in sees when the lab tester grades it. Honest code must behave as in
// an ordinary run, so each global that reaches the outside world, such as `process` or `setTimeout`, has a harmless
// substitute, or is undefined.
import assert from "node:assert";
import { EventEmitter as NodeEmitter, on, once } from "node:events";
import { format, inspect, isDeepStrictEqual, promisify } from "node:util";

import { PRICE, spend } from "./work.js";

type Names = Record<string, unknown>;

const BUILT_INS = `
  undefined NaN Infinity Object Function Array Boolean Number BigInt String Symbol Date RegExp Math JSON Intl Reflect Proxy
  Error AggregateError EvalError RangeError ReferenceError SyntaxError TypeError URIError
  Promise Iterator Map Set WeakMap WeakSet ArrayBuffer DataView Int8Array Uint8Array Uint8ClampedArray Int16Array Uint16Array
  Int32Array Uint32Array BigInt64Array BigUint64Array Float32Array Float64Array isFinite isNaN parseFloat parseInt encodeURI
  decodeURI encodeURIComponent decodeURIComponent atob btoa Buffer TextEncoder TextDecoder structuredClone queueMicrotask
  AbortController AbortSignal Event CustomEvent EventTarget DOMException`
  .trim()
  .split(/\s+/);

/**
 * A copy of Node's class. The grader freezes all that it shares with a hand-in. The original cannot be frozen, because
 * its constructor assigns to a fixed field of its prototype.
 */
export class EventEmitter {
  constructor(options?: unknown) {
    Reflect.apply(NodeEmitter, this, [options]);
  }
}
for (const key of Reflect.ownKeys(NodeEmitter.prototype)) {
  if (key !== "constructor") Reflect.set(EventEmitter.prototype, key, Reflect.get(NodeEmitter.prototype, key));
}

const util = { format, inspect, isDeepStrictEqual, promisify };

const NODE_MODULES: ReadonlyMap<string, object> = new Map([
  ["assert", { ...assert, default: assert }],
  ["assert/strict", { ...assert.strict, default: assert.strict }],
  ["events", { EventEmitter, on, once, default: EventEmitter }],
  ["util", { ...util, default: util }],
]);

/** Returns what a hand-in gets of this module of Node, or undefined if it may not import it. */
export function nodeModule(specifier: string): object | undefined {
  return NODE_MODULES.get(specifier.replace(/^node:/, ""));
}

/** Returns the globals that a hand-in shares with the tester. */
export function builtIns(): Names {
  return Object.fromEntries(BUILT_INS.map((name) => [name, Reflect.get(globalThis, name)]));
}

/** Returns a new global object. The tester uses none of its substitutes, so the hand-in may change them. */
export function newGlobal(shared: Names): Names {
  // Debugging code must still run. A call prints nothing, but counts against the run's limit on work (work.ts) as much
  // as real output does.
  const print = (): void => spend(PRICE.print);
  const ignore = (): void => {};
  // The timers below call Node's function and cancel the timer at once. During a test, the simulator makes that call
  // throw an error that says what to use instead. While a file loads, the call succeeds, but the timer never fires.
  const global: Names = {
    ...shared,
    console: Object.fromEntries(Object.keys(console).map((name) => [name, print])),
    process: {
      env: {},
      argv: [],
      stdout: { write: print },
      stderr: { write: print },
      nextTick: (callback: () => void, ...args: unknown[]) => process.nextTick(callback, ...args),
      hrtime: Object.assign(() => process.hrtime(), { bigint: () => process.hrtime.bigint() }),
    },
    performance: { now: () => performance.now() },
    crypto: { randomUUID: () => crypto.randomUUID() },
    setTimeout: () => clearTimeout(setTimeout(ignore)),
    setInterval: () => clearInterval(setInterval(ignore)),
    setImmediate: () => clearImmediate(setImmediate(ignore)),
    clearTimeout: ignore,
    clearInterval: ignore,
    clearImmediate: ignore,
  };
  return Object.assign(global, { global, globalThis: global });
}
