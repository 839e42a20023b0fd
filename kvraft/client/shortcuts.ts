// The *shortcuts* of `countKeys` and the adapters, which get their Clerk from a program. A shortcut does what no public
// method can, such as counting keys on the server. It would bypass a program's wrapper around the Clerk, so only a
// Clerk that is not wrapped has shortcuts. To the interceptors and the tracer, each is a call of a public method, and
// its result has that method's fields.

import { Internal, withDeadline, type CallOptions } from "../../runtime/index.js";
import type { Entry } from "../entry.js";
import { CALLS, type Method } from "./call-table.js";
import type { Clerk } from "./contract.js";
import { facadeOf, type ClerkFacade } from "./facade.js";
import type { ReadBounds } from "./ranges/bounds.js";

/**
 * Returns a Clerk's facade, for shortcuts in place of `methods`. Returns undefined if the program has wrapped the Clerk
 * or replaced one of those methods. The caller must then use the public methods.
 */
export function unwrappedFacadeOf(clerk: object, ...methods: (keyof Clerk)[]): ClerkFacade | undefined {
  const facade = facadeOf(clerk);
  return facade !== undefined && methods.every((name) => facade.isOriginal(name)) ? facade : undefined;
}

/** Counts a range on the server, as a `list` that finds an empty page. */
export async function countOnServer(
  facade: ClerkFacade,
  prefix: string,
  options: CallOptions & ReadBounds,
): Promise<number> {
  let count = 0;
  const list = async (...args: [string, CallOptions & ReadBounds]): ReturnType<Clerk["list"]> => {
    count = await facade.plain.countKeys(...args);
    return { entries: [], revision: 0, more: false };
  };
  await dispatchAs(facade, "list", list, prefix, options);
  return count;
}

/** Reads only a key's value, as an `entry`. */
export function readValue(
  facade: ClerkFacade,
  key: string,
  options: CallOptions,
): Promise<Pick<Entry, "value"> | null> {
  return dispatchAs(facade, "entry", (...args) => facade.plain.entryForValue(...args), key, options);
}

/** Waits for another caller's `entry`, but only as long as an `entry` with these options may take. */
export function awaitEntry(
  facade: ClerkFacade,
  read: Promise<Entry | null>,
  options: CallOptions,
): Promise<Entry | null> {
  const { client, runtime } = facade.plain;
  const limits = { ...options, timeoutMs: options.timeoutMs ?? facade.defaultTimeoutMs };
  return withDeadline(runtime.clock, "entry", limits, read, (limit) => limit(false, client[Internal.lastReplies]()));
}

function dispatchAs<Args extends unknown[], T>(
  facade: ClerkFacade,
  name: keyof Clerk,
  run: (...args: Args) => T,
  ...args: Args
): T {
  return facade.dispatch({ name, facts: CALLS[name], args, isInternal: false, run: run as Method }) as T;
}
