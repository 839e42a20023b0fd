// The clock, timers and real work that the replicas of one trial see, within a simulation with virtual globals.

import { SeededRandom, type Clock } from "../../runtime/index.js";
import { runningScopes, type Scope, type Scopes } from "../../sim/internal.js";
import { RealWork } from "../network/index.js";

/** Dates are this far apart: 400 days and a bit, so that all of their fields differ. */
const DATE_STEP_MS = 400 * 86_400_000 + 3_723_004;
/** How long a query may wait for real work, in real time. */
const REAL_WAIT_MS = 1000;
const FIXED_DATE_MS = Date.UTC(2030, 0, 1);
const WAITS = "no answer yet";

export class Surroundings {
  /** Selects the date. Date 0 is in 1970 and the others are after 2030, so that a deadline lies between them. */
  date = 0;
  readonly #scopes = runningScopes() as Scopes;
  readonly #realWork = new RealWork(this.#scopes, []);
  /** The scope of each query, and whether that query has started real work. */
  readonly #queries = new WeakMap<Scope, boolean>();
  #hasWaitedInVain = false;

  constructor() {
    const scopes = this.#scopes;
    const { fail, main } = scopes;
    const epoch = main.timeOfDay();
    main.timeOfDay = () => Math.floor(main.clock.now()) + (this.date === 0 ? 0 : epoch + this.date * DATE_STEP_MS);
    // Real work fails a simulation, but a query may do it.
    scopes.fail = (error) =>
      this.#queries.has(scopes.current) ? this.#queries.set(scopes.current, true) : fail(error);
  }

  sleep(ms: number): Promise<void> {
    return this.#scopes.main.clock.sleep(ms);
  }

  /** Runs `work` outside the simulation, while virtual time stands still. */
  readonly runReally = <T>(work: () => Promise<T>): Promise<T> => this.#realWork.run(work);

  /** Runs `act` with timers that are due after a millisecond at most, so that even a long one shows its effect. */
  withShortTimers(act: () => Promise<void>): Promise<void> {
    return this.#enter({ ...this.#scopes.main, clock: this.#clock(1) }, act);
  }

  /** Returns a function that runs synchronous code. Each such function has the same time and the same random stream. */
  fixed(): <T>(act: () => T) => T {
    const scope: Scope = {
      ...this.#scopes.main,
      clock: { ...this.#clock(), now: () => 0 },
      random: new SeededRandom(1),
      timeOfDay: () => FIXED_DATE_MS,
    };
    return <T>(act: () => T): T => {
      let result: T | undefined;
      this.#scopes.enter(scope, () => (result = act()));
      return result as T;
    };
  }

  /**
   * Returns the outcome of `query`, or that it waits. A query that starts real work, such as compression, is repeated
   * outside the simulation. If it has no outcome there in time, the result is undefined.
   */
  async ask(query: () => Promise<unknown>): Promise<unknown> {
    const scope = { ...this.#scopes.main };
    this.#queries.set(scope, false);
    const asked = this.#enter(scope, query);
    const outcome = await Promise.race([asked, this.sleep(0).then(() => WAITS)]);
    // A late answer must be plain data too.
    if (outcome === WAITS) asked.catch(this.#scopes.fail);
    if (this.#queries.get(scope) === false) return outcome;
    if (this.#hasWaitedInVain) return undefined;
    const realOutcome = await this.runReally(() => {
      let timer: NodeJS.Timeout;
      const timeout = new Promise((resolve) => (timer = setTimeout(resolve, REAL_WAIT_MS)));
      return Promise.race([query(), timeout]).finally(() => clearTimeout(timer));
    });
    this.#hasWaitedInVain = realOutcome === undefined;
    return realOutcome;
  }

  #clock(maxDelayMs = Infinity): Clock {
    const { clock } = this.#scopes.main;
    return {
      now: () => clock.now(),
      sleep: (ms, signal) => clock.sleep(Math.min(ms, maxDelayMs), signal),
      setTimeout: (fn, ms) => clock.setTimeout(fn, Math.min(ms, maxDelayMs)),
      clearTimeout: (handle) => clock.clearTimeout(handle),
    };
  }

  #enter<T>(scope: Scope, act: () => Promise<T>): Promise<T> {
    return new Promise((resolve) => this.#scopes.enter(scope, () => resolve(act())));
  }
}
