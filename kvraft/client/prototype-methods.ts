// Lets a program's test spy on all Clerks at once, as in `vi.spyOn(Object.getPrototypeOf(kv), "get")`.
//
// A Clerk's methods are own properties (facade.ts), so its prototype needs none. But a spy can only replace a method
// that exists. So the prototype gets all methods too, and the facade calls any of them that has been replaced.

import { METHOD_NAMES, type Method } from "./call-table.js";
import { PlainClerk } from "./clerk.js";
import type { Clerk } from "./contract.js";

/** Returns the `PlainClerk` behind the object that a program holds. */
type PlainClerkOf = (clerk: Clerk) => PlainClerk;

/** Gives `prototype` the methods of `Clerk`, and returns them by name. */
export function addPrototypeMethods(prototype: object, plainOf: PlainClerkOf): ReadonlyMap<keyof Clerk, unknown> {
  const methods = new Map<keyof Clerk, unknown>();
  for (const name of METHOD_NAMES) {
    const method = forwardingMethod(name, plainOf);
    Object.defineProperty(prototype, name, { value: method, writable: true, configurable: true });
    methods.set(name, method);
  }
  return methods;
}

/** Returns a method that calls the `PlainClerk`'s, and has the same name and number of parameters. */
function forwardingMethod(name: keyof Clerk, plainOf: PlainClerkOf): unknown {
  function method(this: Clerk, ...args: unknown[]): unknown {
    return (plainOf(this)[name] as Method)(...args);
  }
  const plain = PlainClerk.prototype[name] as Method;
  Object.defineProperties(method, { name: { value: plain.name }, length: { value: plain.length } });
  return method;
}
