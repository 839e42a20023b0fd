// The clerk that an application holds, if its calls need more than `KVClerk` does: a default timeout, or waiting for a store that
// follows fake timers. The calls that locks and jobs make themselves go to the clerk behind it, and so have neither.

import type { FakeTime } from "../../runtime/index.js";
import type { Clerk } from "./contract.js";

/**
 * The position of the options of each call that takes the default timeout. The other calls wait for a lock or for changes, which
 * takes as long as another program likes.
 */
const OPTIONS_AT: Readonly<Record<Exclude<keyof Clerk, symbol>, number | "waits" | "returnsAtOnce">> = {
  get: 1,
  getJSON: 1,
  read: 1,
  entry: 1,
  list: 1,
  scan: 1,
  put: 2,
  putJSON: 2,
  putIf: 3,
  append: 2,
  increment: 2,
  touch: 2,
  delete: 1,
  deleteRange: 1,
  transaction: 1,
  compare: 3,
  lease: 0,
  tryLock: 1,
  close: 0,
  lock: "waits",
  withLock: "waits",
  semaphore: "waits",
  elect: "waits",
  watch: "returnsAtOnce",
  follow: "returnsAtOnce",
  observe: "returnsAtOnce",
  every: "returnsAtOnce",
};

const behind = new WeakMap<object, Clerk>();

type Method = (...args: unknown[]) => unknown;

/** Returns `clerk` itself if there is neither a timeout nor fake time. */
export function facadeOf(clerk: Clerk, timeoutMs: number, fake?: FakeTime): Clerk {
  if (timeoutMs === Infinity && fake === undefined) return clerk;
  const methods = clerk as unknown as Record<string | symbol, Method>;
  const wrap = (name: string | symbol, at: number | string): Method => {
    return (...given) => {
      const args = typeof at === "number" && timeoutMs !== Infinity ? withTimeout(given, at, timeoutMs) : given;
      const call = (): unknown => (methods[name] as Method).apply(clerk, args);
      const settled = fake?.settled();
      if (settled === undefined || at === "returnsAtOnce") return call();
      return name === "scan" ? after(settled, call() as AsyncIterable<unknown>) : settled.then(call);
    };
  };
  const calls = [...Object.entries(OPTIONS_AT), [Symbol.asyncDispose, "waits"] as const];
  const facade = Object.fromEntries(calls.map(([name, at]) => [name, wrap(name, at)])) as unknown as Clerk;
  behind.set(facade, clerk);
  return facade;
}

/** Returns the clerk behind a facade, and any other clerk as it is. */
export function clerkBehind<T extends object>(clerk: T): T | Clerk {
  return behind.get(clerk) ?? clerk;
}

/** Anything but plain options is left as it is, for the call to judge. */
function withTimeout(args: unknown[], at: number, timeoutMs: number): unknown[] {
  const options = (args[at] ?? {}) as { timeoutMs?: unknown };
  if (Object.prototype.toString.call(options) !== "[object Object]" || options.timeoutMs !== undefined) return args;
  return Object.assign([...args], { [at]: { ...options, timeoutMs } });
}

function after<T>(settled: Promise<void>, items: AsyncIterable<T>): AsyncIterable<T> {
  return {
    async *[Symbol.asyncIterator](): AsyncGenerator<T> {
      await settled;
      yield* items;
    },
  };
}
