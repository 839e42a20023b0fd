// Faster paths for library code that is handed a Clerk by a program, such as `countKeys` and the session and cache
// stores in adapters/.
//
// A *shortcut* does something that no public method of the Clerk can do, such as counting keys on the server. It calls
// `facade.plain`, the object that implements the Clerk (clerk.ts). That would bypass a program's wrapper around the
// Clerk, so a wrapped Clerk has no shortcuts.
//
// A shortcut must still be traced, and get the default timeout. So it passes through the tracer and the interceptors
// under the name of a similar public method, and gives them a result with that method's fields.

import { withDeadline, type CallOptions } from "../../runtime/index.js";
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

/** Counts the keys of a range on the server. The interceptors see a call of `list`. */
export async function countOnServer(
  facade: ClerkFacade,
  prefix: string,
  options: CallOptions & ReadBounds,
): Promise<number> {
  // The interceptors expect a page as the result. They get an empty one, and the count is passed in this variable.
  let count = 0;
  const list = async (...args: [string, CallOptions & ReadBounds]): ReturnType<Clerk["list"]> => {
    count = await facade.plain.countKeys(...args);
    return { entries: [], revision: 0, more: false };
  };
  await dispatchAs(facade, "list", list, prefix, options);
  return count;
}

/** Reads only a key's value. The interceptors see a call of `entry`. */
export function readValue(
  facade: ClerkFacade,
  key: string,
  options: CallOptions,
): Promise<Pick<Entry, "value"> | null> {
  const read = (...args: [string, CallOptions]): Promise<Pick<Entry, "value"> | null> =>
    facade.plain.readValue(...args);
  return dispatchAs(facade, "entry", read, key, options);
}

/**
 * Waits for `read`, a call of `Clerk.entry` that several callers share. The wait times out or is aborted as if this
 * caller had made its own call with `options`.
 */
export function awaitEntry(
  facade: ClerkFacade,
  read: Promise<Entry | null>,
  options: CallOptions,
): Promise<Entry | null> {
  const { client, runtime } = facade.plain;
  const limits = { ...options, timeoutMs: options.timeoutMs ?? facade.defaultTimeoutMs };
  // The error of a timeout includes the servers' last replies, to help with the diagnosis.
  return withDeadline(runtime.clock, "entry", limits, read, (makeError) =>
    makeError(/* maybeApplied: */ false, client.lastReplies()),
  );
}

/** Passes a call of the method `name` through the tracer and the interceptors, and then calls `run` in its place. */
function dispatchAs<Args extends unknown[], T>(
  facade: ClerkFacade,
  name: keyof Clerk,
  run: (...args: Args) => T,
  ...args: Args
): T {
  return facade.dispatch({ name, facts: CALLS[name], args, isInternal: false, run: run as Method }) as T;
}
