// Creates the adapters that a program calls, on its Clerk or on a wrapper of it.

import { EventEmitter } from "node:events";

import type { Clerk } from "../../../kvraft/index.js";
import type { Build } from "../build.js";
import { ADAPTERS, DAY_MS, isMarker, type Targets } from "./methods/method.js";
import { TIMEOUT_MS, type Program } from "./program.js";

const ENTRY_FIELDS = ["key", "value", "version", "created", "modified"];
const ADAPTER_FOLDER = new RegExp(`^(${ADAPTERS.join("|")})/`);

/**
 * The wrapper changes the adapters' keys, so a call that bypasses it gets a different result. It adds to
 * `missingFields` the fields that an entry lacks.
 */
export function wrap(clerk: Clerk, wrapper: Program["wrapper"], missingFields: Set<string>): Clerk | Promise<Clerk> {
  if (wrapper === "none") return clerk;
  if (wrapper === "promise") return Promise.resolve(clerk);
  const methods = {};
  for (const name of ["get", "read", "entry", "put", "delete", "touch", "increment"]) {
    const original = clerk[name].bind(clerk);
    methods[name] = async (key: string, ...rest: unknown[]) => {
      // On a wrapped Clerk a marker takes a write of its own, which would shift all later revisions.
      if (name === "put" && isMarker(key)) return undefined;
      // The Clerk's own keys stay, because `list` and the other methods are not wrapped.
      const result = await original(key.replace(ADAPTER_FOLDER, "$1/tenant-"), ...rest);
      if (name !== "entry" || result === null) return result;
      for (const field of ENTRY_FIELDS) if (result[field] === undefined) missingFields.add(field);
      return { ...result, key };
    };
  }
  if (wrapper === "proxy") return new Proxy(clerk, { get: (target, name) => methods[name] ?? target[name] });
  return Object.assign(wrapper === "heir" ? Object.create(clerk) : clerk, methods);
}

export function adaptersOf(build: Build, clerk: Clerk | Promise<Clerk>): Pick<Targets, (typeof ADAPTERS)[number]> {
  const optionsOf = (prefix: string) => ({ prefix, timeoutMs: TIMEOUT_MS });
  const { KeyvKvraft } = build.load("kvraft/keyv");
  const { kvraftDriver } = build.load("kvraft/unstorage");
  const { sessionStore } = build.load("kvraft/express-session");
  const { RateLimitStore } = build.load("kvraft/express-rate-limit");
  const limiter = new RateLimitStore(clerk, optionsOf("limiter/"));
  limiter.init({ windowMs: DAY_MS });
  return {
    keyv: new KeyvKvraft(clerk, optionsOf("keyv/")),
    unstorage: kvraftDriver(clerk, optionsOf("unstorage/")),
    sessions: sessionStore({ Store: EventEmitter }, clerk, optionsOf("sessions/")),
    limiter,
  };
}

/** Returns the names of an object's own and inherited methods, apart from those of its base class in Node. */
export function methodNamesOf(object: object | null): string[] {
  if (object === null || object === Object.prototype || object === EventEmitter.prototype) return [];
  const own = Reflect.ownKeys(object).filter(
    (name) => name !== "constructor" && typeof Object.getOwnPropertyDescriptor(object, name)!.value === "function",
  );
  return [...new Set([...own.map(nameOf), ...methodNamesOf(Object.getPrototypeOf(object))])];
}

/** Node 20 describes `Symbol.asyncDispose` as "nodejs.asyncDispose". */
export const nameOf = (key: string | symbol): string =>
  typeof key === "string" ? key : key.description!.split(".").at(-1)!;
