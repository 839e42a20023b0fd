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
  const gate = fake && new Gate(fake);
  const wrap = (name: string | symbol, at: number | string): Method => {
    return (...given) => {
      const args = typeof at === "number" && timeoutMs !== Infinity ? withTimeout(given, at, timeoutMs) : given;
      if (name === "every" && gate !== undefined) gate.admitJob(args);
      const call = (): unknown => (methods[name] as Method).apply(clerk, args);
      const settled = gate?.enter();
      if (settled === undefined || at === "returnsAtOnce") return call();
      return name === "scan" ? after(settled, call() as AsyncIterable<unknown>) : settled.then(call);
    };
  };
  const calls = [...Object.entries(OPTIONS_AT), [Symbol.asyncDispose, "waits"] as const];
  const facade = Object.fromEntries(calls.map(([name, at]) => [name, wrap(name, at)])) as unknown as Clerk;
  behind.set(facade, clerk);
  return facade;
}

/** The position of the job among the arguments of `every`. */
const JOB_AT = 2;

/** Holds back a test's calls, in their order, while the store catches up with the fake time. Jobs pass, as part of catching up. */
class Gate {
  readonly #fake: FakeTime;
  #runningJobs = 0;
  /** The promise that the last held call awaits. */
  #held: Promise<void> | undefined;

  constructor(fake: FakeTime) {
    this.#fake = fake;
  }

  /** Returns a promise if a new call has to wait. While a job runs, any call is taken for one of that job. */
  enter(): Promise<void> | undefined {
    if (this.#runningJobs > 0) return this.#fake.settled();
    this.#fake.onCall();
    const settled = this.#fake.settled();
    if (settled !== undefined && settled !== this.#held) {
      this.#held = settled;
      void settled.then(() => this.#held === settled && (this.#held = undefined));
    }
    return this.#held;
  }

  /** Replaces the job in the arguments of `every` with one whose runs are counted. */
  admitJob(args: unknown[]): void {
    const job = args[JOB_AT];
    if (typeof job !== "function") return;
    args[JOB_AT] = async (run: unknown): Promise<unknown> => {
      this.#runningJobs++;
      try {
        return await (job as Method)(run);
      } finally {
        this.#runningJobs--;
      }
    };
  }
}

/** Returns the clerk behind a facade, and any other clerk as it is. */
export function clerkBehind<T extends object>(clerk: T): T | Clerk {
  return behind.get(clerk) ?? clerk;
}

/** Anything but plain options is left as it is, for the call to judge. */
function withTimeout(args: unknown[], at: number, timeoutMs: number): unknown[] {
  const options = (args[at] ?? {}) as { timeoutMs?: unknown };
  if (Object.prototype.toString.call(options) !== "[object Object]" || options.timeoutMs !== undefined) return args;
  return Object.assign([...args], { [at]: { ...inheritedBy(options), ...options, timeoutMs } });
}

/** Returns the options that a spread would drop: inherited values, and the getters of a class. */
function inheritedBy(options: object): Record<string, unknown> {
  const inherited: Record<string, unknown> = {};
  for (let from = Reflect.getPrototypeOf(options); from !== null; from = Reflect.getPrototypeOf(from)) {
    if (from === Object.prototype) break;
    for (const [name, { enumerable, get }] of Object.entries(Object.getOwnPropertyDescriptors(from)))
      if (name !== "__proto__" && (enumerable === true || get !== undefined))
        inherited[name] = Reflect.get(options, name);
  }
  return inherited;
}

function after<T>(settled: Promise<void>, items: AsyncIterable<T>): AsyncIterable<T> {
  return {
    [Symbol.asyncIterator](): AsyncIterator<T> {
      const iterator = items[Symbol.asyncIterator]();
      const step = iterator.next.bind(iterator);
      return Object.assign(iterator, { next: () => settled.then(() => step()) });
    },
  };
}
