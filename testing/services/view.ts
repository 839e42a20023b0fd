// Helpers that build views. A view is the copy of a module, such as `node:fs`, that one start of a simulated service
// imports, with some functions replaced or refused. A program that patches its view affects no other program.

import { promisify } from "node:util";

import type { Endpoint } from "../network/index.js";

export type Callable = (...args: unknown[]) => unknown;
export type View = Record<string, unknown>;

/** Copies a module, with `own` in place of some members. `adapt` may replace each of its other functions. */
export function viewOf(real: object, own: View = {}, adapt?: (name: string, original: Callable) => unknown): View {
  const view: View = {};
  for (const [name, { value, get, enumerable = false }] of Object.entries(Object.getOwnPropertyDescriptors(real))) {
    if (name in own) continue;
    const adapted = (member: unknown): unknown =>
      adapt !== undefined && typeof member === "function" ? adapt(name, member as Callable) : member;
    const keep = (member: unknown): unknown =>
      Object.defineProperty(view, name, { value: member, enumerable, writable: true, configurable: true });
    // A getter stays lazy, because calling it may load a further module, or warn of a deprecation.
    if (get === undefined) {
      keep(adapted(value));
    } else {
      Object.defineProperty(view, name, {
        get: () => adapted(get.call(real)),
        set: keep,
        enumerable,
        configurable: true,
      });
    }
  }
  return Object.defineProperties(view, Object.getOwnPropertyDescriptors(own));
}

/** Like `viewOf`, but the other functions fail the seed when they are called, unless `allowed` matches their names. */
export function refusingView(endpoint: Endpoint, id: string, real: object, own: View, allowed = /^$/): View {
  return viewOf(real, own, (name, original) => {
    const refuse = (): never => endpoint.refuse(`${name} of ${id}`, id);
    return allowed.test(name) ? original : new Proxy(original, { apply: refuse, construct: refuse });
  });
}

/** Returns the callback form of a synchronous function. `resultsOf` may give the callback more than the one result. */
export function deferred(
  call: Callable,
  resultsOf: (result: unknown, args: unknown[]) => unknown[] = (result) => (result === undefined ? [] : [result]),
): Callable {
  const withCallback = (...args: unknown[]): void => {
    const callback = typeof args.at(-1) === "function" ? (args.pop() as Callable) : () => {};
    try {
      setImmediate(callback, null, ...resultsOf(call(...args), args));
    } catch (error) {
      setImmediate(callback, error);
    }
  };
  return Object.defineProperty(withCallback, promisify.custom, { value: promised(call), configurable: true });
}

/** Returns the promise form of a synchronous function. */
export function promised(call: Callable): (...args: unknown[]) => Promise<unknown> {
  return (...args) =>
    new Promise((resolve, reject) => {
      try {
        setImmediate(resolve, call(...args));
      } catch (error) {
        setImmediate(reject, error);
      }
    });
}

const readings = new Map<string, unknown>();

/**
 * Returns a function for a figure such as the memory in use. It always returns its first reading, so that all runs are
 * equal.
 */
export function constant(name: string, read: () => unknown): Callable {
  return () => {
    if (!readings.has(name)) readings.set(name, read());
    const reading = readings.get(name);
    return JSON.parse(JSON.stringify(reading));
  };
}
