// Confines a hand-in that is being graded, in the manner of Hardened JavaScript (SES). The hand-in shares its process with the
// tester. So everything that both can reach is frozen, and the hand-in's scope hides each global that leads out of the language.
// The process is started without code generation from strings, which would get around that scope.
import { PRICE, spend } from "./work.js";

const ERRORS = [Error, AggregateError, EvalError, RangeError, ReferenceError, SyntaxError, TypeError, URIError];

const SHARED_GLOBALS = `
  undefined NaN Infinity Object Function Array Boolean Number BigInt String Symbol Date RegExp Math JSON Intl Reflect Proxy
  Promise Iterator Map Set WeakMap WeakSet ArrayBuffer DataView Int8Array Uint8Array Uint8ClampedArray Int16Array Uint16Array
  Int32Array Uint32Array BigInt64Array BigUint64Array Float32Array Float64Array isFinite isNaN parseFloat parseInt encodeURI
  decodeURI encodeURIComponent decodeURIComponent atob btoa Buffer TextEncoder TextDecoder structuredClone queueMicrotask
  AbortController AbortSignal Event EventTarget DOMException`
  .trim()
  .split(/\s+/);

/** The simulation's guard and the limits on work set these two while they read the stack. */
const STACK_SETTINGS: readonly (string | symbol)[] = ["stackTraceLimit", "prepareStackTrace"];

/** Freezes the built-ins and `shared`, and returns the hand-in's value for each global name. */
export function lockDown(shared: readonly unknown[]): Record<string, unknown> {
  const global = globalThis as Record<string, unknown>;
  const visible: Record<string, unknown> = {
    ...Object.fromEntries([...SHARED_GLOBALS, ...ERRORS.map(({ name }) => name)].map((name) => [name, global[name]])),
    ...silentOutput(),
  };
  for (const name of Object.getOwnPropertyNames(Object.prototype)) {
    if (name !== "constructor" && name !== "__proto__") allowOverride(Object.prototype, name);
  }
  for (const { prototype } of ERRORS) for (const name of ["name", "message"]) allowOverride(prototype, name);
  freezeDeeply([...Object.values(visible), ...unnamedBuiltIns(), ...shared]);
  const hidden = Object.getOwnPropertyNames(globalThis).filter((name) => /^[\w$]+$/.test(name) && name !== "eval");
  return { ...Object.fromEntries(hidden.map((name) => [name, undefined])), ...visible, globalThis: { ...visible } };
}

/** Debugging code such as `if (process.env.DEBUG) console.log(...)` must still run. It prints nothing, at the usual price. */
function silentOutput(): Record<string, unknown> {
  const print = (): void => spend(PRICE.print);
  const stream = { write: print };
  return {
    console: Object.fromEntries(Object.keys(console).map((name) => [name, print])),
    process: { env: {}, argv: [], stdout: stream, stderr: stream },
  };
}

/** Returns values whose prototypes no global leads to. */
function unnamedBuiltIns(): unknown[] {
  const iterables = [[], "", new Map(), new Set()];
  return [
    ...iterables.map((iterable) => iterable[Symbol.iterator]()),
    "".matchAll(/./g),
    function* () {},
    async function () {},
    async function* () {},
  ];
}

/** A frozen prototype would forbid `this.name = ...` on the objects that inherit from it. A setter permits that again. */
function allowOverride(prototype: object, name: string): void {
  const inherited: unknown = Reflect.get(prototype, name);
  Object.freeze(inherited);
  Object.defineProperty(prototype, name, {
    get: () => inherited,
    set(this: object, value: unknown) {
      Object.defineProperty(this, name, { value, writable: true, enumerable: true, configurable: true });
    },
  });
}

function freezeDeeply(roots: readonly unknown[]): void {
  const found = new Set(roots);
  for (const value of found) {
    if (Object(value) !== value) continue;
    const object = value as object;
    found.add(Object.getPrototypeOf(object));
    for (const key of Reflect.ownKeys(object)) {
      const descriptor = Object.getOwnPropertyDescriptor(object, key)!;
      if (object === Error && STACK_SETTINGS.includes(key)) continue;
      for (const part of Object.values(descriptor)) found.add(part);
      if (object === Error && "value" in descriptor) Object.defineProperty(object, key, { writable: false });
    }
    if (object === Error) Object.seal(object);
    else Object.freeze(object);
  }
}
