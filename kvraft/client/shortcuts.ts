// Faster paths for library code that is handed a Clerk by a program, such as `countKeys` and the session and cache
// stores in adapters/.
//
// A *shortcut* does something that no public method of the Clerk can do, such as counting keys on the server. It uses
// the Clerk's core (core.ts). That would bypass a program's wrapper around the Clerk, so a wrapped Clerk has no
// shortcuts.
//
// A shortcut must still be traced, and get the default timeout. So it passes through the tracer and the interceptors
// under the name of a similar public method, and gives them a result with that method's fields.

import { withDeadline, type CallOptions } from "../../runtime/index.js";
import type { Entry } from "../entry.js";
import { CALLS, type Method } from "./call-table.js";
import { readEntry } from "./calls.js";
import type { Clerk } from "./contract.js";
import { coreOf, type ClerkCore } from "./core.js";
import { spanOfBounds, type ReadBounds } from "./ranges/bounds.js";
import { countSpan } from "./ranges/count.js";

/**
 * Returns a Clerk's core, for shortcuts in place of `methods`. Returns undefined if the program has wrapped the Clerk
 * or replaced one of those methods. The caller must then use the public methods.
 */
export function unwrappedCoreOf(clerk: object, ...methods: (keyof Clerk)[]): ClerkCore | undefined {
  const core = coreOf(clerk);
  return core !== undefined && !methods.some((name) => core.isReplaced(name)) ? core : undefined;
}

/** Counts the keys of a range on the server. The interceptors see a call of `list`. */
export async function countOnServer(
  core: ClerkCore,
  prefix: string,
  options: CallOptions & ReadBounds,
): Promise<number> {
  // The interceptors expect a page as the result. They get an empty one, and the count is passed in this variable.
  let count = 0;
  const list = async (_prefix: string, intercepted: CallOptions & ReadBounds): ReturnType<Clerk["list"]> => {
    count = await countSpan(core.client, core.runtime.clock, spanOfBounds(prefix, intercepted), intercepted);
    return { entries: [], revision: 0, more: false };
  };
  await dispatchAs(core, "list", list, prefix, options);
  return count;
}

/**
 * Reads only a key's value. While the Clerk has writes of the key in flight, the read can be answered from their
 * results, as a `get` can. The entry's other fields are then not reliable. The interceptors see a call of `entry`.
 */
export function readValue(core: ClerkCore, key: string, options: CallOptions): Promise<Pick<Entry, "value"> | null> {
  const read = (_key: string, intercepted: CallOptions): Promise<Entry | null> =>
    readEntry(core.client, "entry", key, intercepted, "value");
  return dispatchAs(core, "entry", read, key, options);
}

/**
 * Waits for `read`, a call of `Clerk.entry` that several callers share. The wait times out or is aborted as if this
 * caller had made its own call with `options`.
 */
export function awaitEntry(core: ClerkCore, read: Promise<Entry | null>, options: CallOptions): Promise<Entry | null> {
  const { client, runtime } = core;
  const limits = { ...options, timeoutMs: options.timeoutMs ?? core.defaultTimeoutMs };
  // The error of a timeout includes the servers' last replies, to help with the diagnosis.
  return withDeadline(runtime.clock, "entry", limits, read, (makeError) =>
    makeError(/* maybeApplied: */ false, client.lastReplies()),
  );
}

/** Passes a call of the method `name` through the tracer and the interceptors, and then calls `run` in its place. */
function dispatchAs<Args extends unknown[], T>(
  core: ClerkCore,
  name: keyof Clerk,
  run: (...args: Args) => T,
  ...args: Args
): T {
  return core.dispatch({ name, facts: CALLS[name], args, caller: "program", run: run as Method }) as T;
}
