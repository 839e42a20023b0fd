import type { CallOptions } from "../../runtime/index.js";
import type { Clerk } from "./contract.js";
import { coreOf, type ClerkCore } from "./core.js";

/**
 * Adds an interceptor to `clerk` that gives a timeout to the program's calls that have none, and returns the same
 * `clerk`. The calls that locks and jobs make stay unlimited.
 */
export function withDefaultTimeout(clerk: Clerk, timeoutMs: number): Clerk {
  if (timeoutMs === Infinity) return clerk;
  const core = coreOf(clerk) as ClerkCore;
  // This is for waits that do not pass the interceptors, such as `awaitEntry` in shortcuts.ts.
  core.defaultTimeoutMs = timeoutMs;

  core.intercept((call, next) => {
    const { optionsAt, waits } = call.facts;
    if (call.caller === "internal" || waits || optionsAt === null) return next(call);

    const options = (call.args[optionsAt] ?? {}) as CallOptions;
    if (options.timeoutMs === undefined) {
      // The program's own object must not be modified, so the call gets a copy.
      call.args[optionsAt] = { ...inheritedBy(options), ...options, timeoutMs };
    }
    return next(call);
  });
  return clerk;
}

/** Returns the options that a spread would drop: inherited values, and the getters of a class. */
function inheritedBy(options: object): Record<string, unknown> {
  const inherited: Record<string, unknown> = {};
  let prototype = Reflect.getPrototypeOf(options);
  while (prototype !== null && prototype !== Object.prototype) {
    for (const [name, { enumerable, get }] of Object.entries(Object.getOwnPropertyDescriptors(prototype))) {
      const isValueOrGetter = enumerable === true || get !== undefined;
      if (isValueOrGetter && name !== "__proto__") inherited[name] = Reflect.get(options, name);
    }
    prototype = Reflect.getPrototypeOf(prototype);
  }
  return inherited;
}
