// Lets an adapter, such as the one for Keyv, take either a Clerk or a promise of one. Calls that come before the
// promise has resolved wait, and then start in order.

import type { Clerk } from "../kvraft/internal.js";
import { InvalidArgumentError, watchDeadline, type CallOptions, type Clock } from "../runtime/index.js";

/** The program's own timers, which fake timers and `cluster.run` replace. Without a Clerk there is no other clock. */
const PROGRAM_CLOCK = {
  setTimeout: (run: () => void, ms: number) => setTimeout(run, Math.min(ms, 2 ** 31 - 1)),
  clearTimeout: (timer: NodeJS.Timeout) => clearTimeout(timer),
} as unknown as Clock;

export interface ClerkSource {
  /** The Clerk, if it is there. */
  readonly clerk?: Clerk | undefined;
  /** Runs `work` as soon as there is a Clerk, in the order of the calls. `limits` apply to the wait for it. */
  use<T>(work: (clerk: Clerk) => Promise<T>, limits?: CallOptions): Promise<T>;
}

/** Checks the Clerk, or the promise of one, that the adapter `name` was given. @throws InvalidArgumentError */
export function clerkSource(name: string, given: Clerk | PromiseLike<Clerk>): ClerkSource {
  if (isClerk(given)) return { clerk: given, use: (work) => work(given) };
  if (typeof given?.then !== "function") throw notAClerk(name);
  return new PromisedClerk(name, given);
}

/** Returns a source that runs `guard` before each call. If that throws, the call fails. */
export function guardedSource(source: ClerkSource, guard: (clerk: Clerk) => void): ClerkSource {
  const guarded = <T>(clerk: Clerk, work: (clerk: Clerk) => Promise<T>): Promise<T> => {
    try {
      guard(clerk);
    } catch (error) {
      return Promise.reject(error);
    }
    return work(clerk);
  };
  return { use: (work, limits) => source.use((clerk) => guarded(clerk, work), limits) };
}

function isClerk(value: unknown): value is Clerk {
  return typeof (value as Partial<Clerk> | null | undefined)?.scan === "function";
}

function notAClerk(name: string): InvalidArgumentError {
  return new InvalidArgumentError(`${name} needs a Clerk or a promise of one; pass "openStore()" or "client.clerk"`);
}

/** If the promise is rejected, each call fails with its reason. */
class PromisedClerk implements ClerkSource {
  readonly #name: string;
  #settled: ClerkSource | undefined;
  /** The waiting calls. They all begin in one step, so that no later call can overtake them. */
  readonly #waiting = new Set<() => void>();

  constructor(name: string, promise: PromiseLike<Clerk>) {
    this.#name = name;
    const fail = (reason: unknown): void => this.#settle({ use: () => Promise.reject(reason) });
    promise.then((clerk) => (isClerk(clerk) ? this.#settle(clerkSource(name, clerk)) : fail(notAClerk(name))), fail);
  }

  get clerk(): Clerk | undefined {
    return this.#settled?.clerk;
  }

  async use<T>(work: (clerk: Clerk) => Promise<T>, limits: CallOptions = {}): Promise<T> {
    if (this.#settled !== undefined) return await this.#settled.use(work);
    return await new Promise((resolve, reject) => {
      const begin = (): void => {
        release?.();
        resolve(this.use(work));
      };
      const release = watchDeadline(PROGRAM_CLOCK, `${this.#name}'s wait for its Clerk`, limits, (error) => {
        this.#waiting.delete(begin);
        // `false`: the call has not begun, so it cannot have been applied.
        reject(error(false));
      });
      this.#waiting.add(begin);
    });
  }

  #settle(source: ClerkSource): void {
    this.#settled = source;
    for (const begin of this.#waiting) begin();
    this.#waiting.clear();
  }
}
