// Lets a store of `openStore` keep up with a test's fake timers. When the test advances them, the store needs real time
// to expire keys and run jobs. This interceptor (call-table.ts) delays the test's next calls until that is done.

import type { FakeTime } from "../../runtime/index.js";
import { isWatchOrJob, returnsPromise, type Interceptor, type Method } from "./call-table.js";
import { copyIfBytes } from "./values.js";

/** Makes a program's calls wait until a store that follows fake timers has caught up with them. */
export function fakeTimeGate(fake: FakeTime): Interceptor {
  const gate = new Gate(fake);
  return (call, dispatch) => {
    if (call.caller === "internal") return dispatch(call);

    const { facts } = call;
    if (facts.returns === "job") gate.wrapJobToCountRuns(call.args);
    const settled = gate.enter();
    if (settled === undefined) return dispatch(call);

    if (returnsPromise(facts)) {
      // The caller may modify its byte arrays while the call is delayed.
      const args = facts.takesBytes ? (withCopiedBytes(call.args) as unknown[]) : call.args;
      return settled.then(() => dispatch({ ...call, args }));
    }

    // The remaining methods must return at once. A watch or a job is open-ended, so it starts without a delay. A scan
    // is delayed at each step of its iterator.
    if (isWatchOrJob(facts)) return dispatch(call);
    return delayedUntil(settled, dispatch(call) as AsyncIterable<unknown>);
  };
}

/**
 * Copies the byte arrays among a call's arguments, in up to `levels` nested arrays. `compare` needs three: its
 * arguments, a list of operations, and an operation such as `["put", key, bytes]`.
 */
function withCopiedBytes(value: unknown, levels = 3): unknown {
  return Array.isArray(value) && levels > 0
    ? value.map((each) => withCopiedBytes(each, levels - 1))
    : copyIfBytes(value);
}

/** The position of `job` in `Clerk.every(name, periodMs, job)`, which runs a function periodically. */
const JOB_AT = 2;

/**
 * Holds back a test's calls, in their order, while the store catches up with the fake time. Running the jobs that
 * have become due is part of catching up, so their calls do not queue behind the test's delayed calls.
 */
class Gate {
  readonly #fake: FakeTime;
  #runningJobs = 0;
  /**
   * The promise that the last delayed call awaits. `FakeTime` may stop returning it before that call has gone on. A new
   * call must then still wait for it, or it would overtake the delayed call.
   */
  #lastWait: Promise<void> | undefined;

  constructor(fake: FakeTime) {
    this.#fake = fake;
  }

  /** Returns a promise if a new call has to wait. While a job runs, every call is assumed to come from that job. */
  enter(): Promise<void> | undefined {
    if (this.#runningJobs > 0) return this.#fake.pendingSettling();

    // This tells the store that the fake timers which are on now belong to its own test, and not to another one.
    this.#fake.onCall();

    const settled = this.#fake.pendingSettling();
    if (settled !== undefined && settled !== this.#lastWait) {
      this.#lastWait = settled;
      void settled.then(() => {
        if (this.#lastWait === settled) this.#lastWait = undefined;
      });
    }
    return this.#lastWait;
  }

  /** Replaces the job in the arguments of `every` with one whose runs are counted. */
  wrapJobToCountRuns(args: unknown[]): void {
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

/** Returns an iterable like `items`. It patches each iterator of `items`, so that `next` waits for `settled`. */
function delayedUntil<T>(settled: Promise<void>, items: AsyncIterable<T>): AsyncIterable<T> {
  return {
    [Symbol.asyncIterator](): AsyncIterator<T> {
      const iterator = items[Symbol.asyncIterator]();
      const step = iterator.next.bind(iterator);
      return Object.assign(iterator, { next: () => settled.then(() => step()) });
    },
  };
}
