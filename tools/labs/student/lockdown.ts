// Confines a hand-in that the lab tester is grading, in the manner of Hardened JavaScript (SES). The hand-in shares its
// process with the tester. So everything that both can reach is frozen, and the hand-in's scope hides each global that
// reaches the outside world, such as `process`. The process is started without code generation from strings, which
// would get around that scope.
import { Channel } from "../channel.js";
import { EventEmitter } from "./scope.js";

const ERRORS = [Error, AggregateError, EvalError, RangeError, ReferenceError, SyntaxError, TypeError, URIError];

/** The simulation's guard and the limits on work set these two while they read the stack. */
const STACK_SETTINGS: readonly (string | symbol)[] = ["stackTraceLimit", "prepareStackTrace"];

/**
 * Freezes `shared` and all that is reachable from it, and the built-ins that code can reach without a global, such as
 * the prototype of generators.
 */
export function lockDown(shared: readonly unknown[]): void {
  const inherited = [
    ...[Object, EventEmitter, Channel].flatMap(({ prototype }) =>
      allowOverrides(prototype, Reflect.ownKeys(prototype)),
    ),
    ...ERRORS.flatMap(({ prototype }) => allowOverrides(prototype, ["name", "message", "constructor", "toString"])),
    ...[Array, Function].flatMap(({ prototype }) => allowOverrides(prototype, ["toString"])),
  ];
  freezeDeeply([...shared, ...inherited, ...unnamedBuiltIns()]);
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

/**
 * A frozen prototype would forbid `this.name = ...` on the objects that inherit from it. A setter permits that again.
 * Returns the values that are now behind getters, where `freezeDeeply` does not find them.
 */
function allowOverrides(prototype: object, keys: readonly (string | symbol)[]): unknown[] {
  return keys.map((key) => {
    const descriptor = Object.getOwnPropertyDescriptor(prototype, key);
    if (!descriptor?.writable || !descriptor.configurable) return undefined;
    const inherited: unknown = descriptor.value;
    Object.defineProperty(prototype, key, {
      get: () => inherited,
      set(this: object, value: unknown) {
        Object.defineProperty(this, key, { value, writable: true, enumerable: true, configurable: true });
      },
    });
    return inherited;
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
    if (object === Error) {
      Object.seal(object);
    } else {
      Object.freeze(object);
    }
  }
}
