// A Clerk's internal operations ("shortcuts"), for the package's own code that gets a Clerk from a program: `countKeys`
// and the adapters. That code has no other way into the Clerk.
//
// A shortcut does what no public method can, such as counting keys on the server. It would bypass a program's wrapper
// around the Clerk, so `KVClerk.shortcutsOf` gives the shortcuts only for a Clerk that is not wrapped. Each request
// still passes the Clerk's interceptors (call-table.ts).

import { ignoreExpected, Internal, withDeadline, type CallOptions, type Runtime } from "../../runtime/index.js";
import { ClosedError } from "../../service/internal.js";
import { QueryKind, type Value } from "../commands.js";
import { entryWithLease, type Entry } from "../entry.js";
import { checkKey } from "./arguments.js";
import { spanOfBounds, warnOfBounds, type ReadBounds } from "./ranges/bounds.js";
import { CALLS, methodsOf, type MethodCall, type Dispatch, type Method } from "./call-table.js";
import { query, readOf, type StoreClient } from "./calls.js";
import type { Clerk } from "./contract.js";
import { countSpan } from "./ranges/count.js";

export interface ShortcutHost {
  readonly clerk: Clerk;
  readonly client: StoreClient;
  readonly runtime: Runtime;
  readonly dispatch: Dispatch;
  /** Whether the program has replaced a method neither on the Clerk nor on its prototype. */
  readonly isOriginal: (name: keyof Clerk) => boolean;
  readonly defaultTimeoutMs: () => number;
}

export class Shortcuts {
  readonly #host: ShortcutHost;
  /** The Clerk that `keepOpen` passes on. */
  #admitted: Clerk | undefined;
  /** The number of operations that are running in `keepOpen`. */
  #keptOpen = 0;

  constructor(host: ShortcutHost) {
    this.#host = host;
  }

  /** Counts a range on the server. Interceptors treat it as a `list`. */
  countKeys(prefix: string, options: CallOptions & ReadBounds): Promise<number> {
    return this.#dispatch("list", this.#countKeys, prefix, options);
  }

  readonly #countKeys = async (prefix: string, options: CallOptions & ReadBounds): Promise<number> => {
    const { client, runtime } = this.#host;
    const span = spanOfBounds(prefix, options);
    warnOfBounds(runtime, "countKeys", prefix, options);
    return await countSpan(client, runtime.clock, span, options);
  };

  /**
   * Reads only a key's value, so the Clerk may answer from the results of its own writes, as it does for a `get`.
   * Interceptors treat it as an `entry`.
   */
  value(key: string, options: CallOptions): Promise<Pick<Entry, "value"> | null> {
    return this.#dispatch("entry", this.#value, key, options);
  }

  readonly #value = async (key: string, options: CallOptions): Promise<{ value: Value } | null> => {
    checkKey(key);
    const result = await query(this.#host.client, [QueryKind.entry, key, 0], readOf("entry", options, key, "value"));
    const entry = entryWithLease(result);
    return entry && { value: entry.value };
  };

  #dispatch<Args extends unknown[], T>(name: keyof Clerk, run: (...args: Args) => T, ...args: Args): T {
    return this.#host.dispatch({ name, facts: CALLS[name], args, isInternal: false, run: run as Method }) as T;
  }

  /** Waits for another caller's `entry`, but only as long as an `entry` with these options may take. */
  awaitEntry(read: Promise<Entry | null>, options: CallOptions): Promise<Entry | null> {
    const { client, runtime, defaultTimeoutMs } = this.#host;
    const limits = { ...options, timeoutMs: options.timeoutMs ?? defaultTimeoutMs() };
    return withDeadline(runtime.clock, "entry", limits, read, (limit) => limit(false, client[Internal.lastReplies]()));
  }

  /** Runs an operation of several calls. `close` waits for it, and meanwhile admits only the calls of `admitted`. */
  keepOpen<T>(work: (admitted: Clerk) => Promise<T>): Promise<T> {
    const result = work((this.#admitted ??= methodsOf(this.#admit, false)));
    this.#keptOpen++;
    const end = (): void => void this.#keptOpen--;
    this.#host.client.track(() => result.then(end, end)).catch(ignoreExpected);
    return result;
  }

  readonly #admit: Dispatch = (call) => {
    const { clerk, dispatch, isOriginal } = this.#host;
    if (isOriginal(call.name)) return dispatch({ ...call, isAdmitted: true });
    return (clerk[call.name] as Method)(...call.args);
  };

  /** Whether the Clerk is closing, but its client must still accept calls. */
  get isDraining(): boolean {
    return this.#keptOpen > 0 && this.#host.client[Internal.isClosing];
  }

  /** Returns the result of a call that comes too late while the Clerk drains, or undefined if the call may run. */
  refuse({ facts, isInternal, isAdmitted }: MethodCall): unknown {
    if (!this.isDraining || isInternal || isAdmitted || facts.closes) return undefined;
    const fail = (): Promise<never> => Promise.reject(new ClosedError());
    if (facts.returns === undefined) return fail();
    // A watch or a job notices by itself that the Clerk is closing.
    return facts.waits ? undefined : { [Symbol.asyncIterator]: () => ({ next: fail }) };
  }
}
