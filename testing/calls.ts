// Intercepts the calls of a Clerk in a `simulateStore` test. The HTML page of a failed seed shows the calls. The fault
// injector (chaos.ts) learns from them when a program holds a lock, and which TTLs and timeouts it uses.
//
// Only the run that produces the page is recorded: it has a `RunRecorder`, which gives each call an id. The page lists
// the HTTP requests of a process beside its Clerk calls, so both are recorded through the same observer.

import { DEFAULT_TTL_MS, type Changes, type ClerkCore, type HeldLock, type Lock } from "../kvraft/internal.js";
import type { MethodCall, CallFacts, Dispatch, Method } from "../kvraft/internal.js";
import { hashString, rejectAtCaller, type KvraftError } from "../runtime/index.js";
import { describeData, type RunRecorder, type SimRuntime } from "../sim/internal.js";

/** Maximum number of TTLs, and of timeouts, to remember. A program that computes them could have any number. */
const MAX_DEADLINES = 8;
const MAX_SHOWN_LENGTH = 120;
const MAX_SHOWN_CHANGES = 3;

// `CallFacts` describes a method of the Clerk.
const isWatch = (facts: CallFacts): boolean => facts.yields !== undefined;
const returnsLock = (facts: CallFacts): boolean => facts.lock === "returns";
const runsUnderLock = (facts: CallFacts): boolean => facts.lock === "runs";

/** What the Clerks of one run share. */
export interface CallContext {
  readonly runtime: SimRuntime;
  readonly recorder: RunRecorder | undefined;
  readonly counts: { calls: number; successfulCalls: number };
}

/** Observes the calls of one client: a program, or a Clerk of the test. */
export class CallObserver {
  /** The TTLs that the calls have used, in ms. */
  readonly ttls = new Set<number>();
  /** The timeouts that the calls have used, in ms. */
  readonly timeouts = new Set<number>();
  /** Called when the Clerk has acquired a lock. */
  onLock: (() => void) | undefined;
  /** Called at the start of each call. */
  onCall: (() => void) | undefined;
  readonly #context: CallContext;
  /** The client's number in the recording. */
  readonly #actor: number;
  readonly #locks = new Set<HeldLock>();
  /** Describes the calls in flight, by call id. */
  readonly #inFlight = new Map<number, string>();
  /** The call ids of the open watches. */
  readonly #watches = new Set<number>();

  constructor(context: CallContext, actor: number) {
    this.#context = context;
    this.#actor = actor;
  }

  /** Describes the calls in flight. Only a recorded run tracks them. */
  get waiting(): string[] {
    return [...new Set(this.#inFlight.values())];
  }

  get holdsLock(): boolean {
    return [...this.#locks].some(({ signal }) => !signal.aborted);
  }

  attach(core: ClerkCore): void {
    core.intercept((call, next) => (call.name === Symbol.asyncDispose ? next(call) : this.#observeCall(call, next)));
  }

  /**
   * Records the start of an HTTP request that the client's process sends or serves. The returned function records the
   * outcome ("info" means unknown), and ignores all calls after its first.
   */
  beginRequest(side: "sent" | "served", request: string): (type: "ok" | "fail" | "info", outcome: string) => void {
    const callId = this.#context.recorder?.request(this.#actor, side, request);
    if (callId === undefined) return () => {};
    this.#inFlight.set(callId, request);
    return (type, outcome) => this.#recordEnd(callId, type, outcome);
  }

  /** Notes that the Clerk's process has died. */
  crash(): void {
    this.#locks.clear();
    for (const callId of [...this.#inFlight.keys(), ...this.#watches]) this.#recordEnd(callId, "info", "");
  }

  #observeCall(call: MethodCall, next: Dispatch): unknown {
    const { facts, args } = call;
    const name = String(call.name);
    const { counts } = this.#context;
    this.onCall?.();
    this.#hashArguments(args);
    this.#collectDeadlines(name, facts, args);

    const returned = next(runsUnderLock(facts) ? this.#withTrackedLock(call) : call);
    const callId = this.#recordStart(name, facts, args);
    if (callId !== undefined && isWatch(facts)) {
      return this.#observeWatch(returned as AsyncIterable<Changes>, callId);
    }
    if (!(returned instanceof Promise)) {
      if (callId !== undefined) this.#recordEnd(callId, "ok", "");
      return returned;
    }

    counts.calls++;
    // The caller gets the derived promise, so that a rejection which it ignores is still unhandled.
    return returned.then(
      (result: unknown) => {
        counts.successfulCalls++;
        if (callId !== undefined) this.#recordEnd(callId, "ok", describeResult(call, result));
        if (returnsLock(facts) && result !== null) this.#holdUntilRelease(result as Lock);
        return result;
      },
      (error: Partial<KvraftError> | undefined) => {
        if (callId !== undefined) {
          this.#recordEnd(callId, error?.maybeApplied ? "info" : "fail", String((error?.code as unknown) ?? ""));
        }
        // A composite method, such as `transaction`, makes several requests and may run a function of the program. The
        // error may come from that function, so it keeps its stack trace.
        if (facts.isComposite) throw error;
        // `rejectAtCaller` gives a timeout or an abort a new stack trace, which names the program's waiting functions.
        // The original trace lacks them. V8 finds those functions by following each promise to its only subscriber, and
        // a request's promise has a second one: the recorder for the linearizability check (history.ts).
        return rejectAtCaller(error);
      },
    );
  }

  /** Records the items and the end of a watch: the result of `clerk.watch` or `clerk.follow`. */
  #observeWatch(watch: AsyncIterable<Changes>, callId: number): AsyncIterable<Changes> {
    const onItem = (item: IteratorResult<Changes>): void => {
      if (item.done === true) {
        this.#recordEnd(callId, "ok", "");
      } else if (this.#watches.has(callId)) {
        this.#context.recorder?.callYields(callId, describeChanges(item.value));
      }
    };
    const onError = (error: Partial<KvraftError> | undefined): void =>
      this.#recordEnd(callId, error?.name === "AbortError" ? "ok" : "fail", error?.code ?? "");

    const observe = (iterator: AsyncIterator<Changes>): AsyncIterator<Changes> => {
      const next = iterator.next.bind(iterator);
      const end = iterator.return?.bind(iterator);
      return Object.assign(iterator, {
        next: () => observePromise(next(), onItem, onError),
        return: (value?: unknown) => {
          this.#recordEnd(callId, "ok", "");
          return end?.(value);
        },
      });
    };

    // `clerk.follow` returns a generator, which is its own iterator. `clerk.watch` returns an iterable.
    if ("next" in watch) {
      observe(watch as AsyncGenerator<Changes>);
      return watch;
    }
    return { [Symbol.asyncIterator]: () => observe(watch[Symbol.asyncIterator]()) };
  }

  /** Mixes the string arguments into the run's hash, so that two runs differ even if only their writes do. */
  #hashArguments(args: readonly unknown[]): void {
    for (const argument of args) {
      if (typeof argument === "string") this.#context.runtime.note(hashString(argument));
    }
  }

  /** Adds the call's TTL and timeout to `ttls` and `timeouts`. */
  #collectDeadlines(name: string, facts: CallFacts, args: readonly unknown[]): void {
    const hasDefaultTtl = returnsLock(facts) || runsUnderLock(facts) || name === "lease";
    let ttlMs: unknown = hasDefaultTtl ? DEFAULT_TTL_MS : undefined;
    for (const argument of args) {
      if (typeof argument !== "object" || argument === null) continue;
      if ("ttlMs" in argument) ttlMs = argument.ttlMs ?? ttlMs;
      if ("timeoutMs" in argument) addDeadline(this.timeouts, argument.timeoutMs);
    }
    addDeadline(this.ttls, ttlMs);
  }

  /** Returns the call with its function wrapped, so that the client counts as holding a lock while that runs. */
  #withTrackedLock(call: MethodCall): MethodCall {
    const args = call.args.map((each) => (typeof each === "function" ? this.#holdingLock(each as Method) : each));
    return { ...call, args };
  }

  #holdingLock(body: Method): (lock: HeldLock) => Promise<unknown> {
    return async (lock: HeldLock): Promise<unknown> => {
      this.#hold(lock);
      try {
        return await body(lock);
      } finally {
        this.#locks.delete(lock);
      }
    };
  }

  #holdUntilRelease(lock: Lock): void {
    const release = lock.release.bind(lock);
    lock.release = (...args) => {
      this.#locks.delete(lock);
      return release(...args);
    };
    this.#hold(lock);
  }

  #hold(lock: HeldLock): void {
    for (const held of this.#locks) if (held.signal.aborted) this.#locks.delete(held);
    this.#locks.add(lock);
    this.onLock?.();
  }

  /** Returns the call's id, or undefined if the run is not recorded. */
  #recordStart(name: string, facts: CallFacts, args: readonly unknown[]): number | undefined {
    const { recorder } = this.#context;
    if (recorder === undefined) return undefined;

    // The page shows the second argument if it is data, such as the value of a put, and not options or a function.
    const [key, second] = args;
    const isData = name.startsWith("put") || typeof second === "string" || typeof second === "number";
    const shownKey = typeof key === "string" ? key : "";
    const callId = recorder.call(this.#actor, name, shownKey, isData ? describe(second) : "");

    if (isWatch(facts)) {
      this.#watches.add(callId);
    } else {
      this.#inFlight.set(callId, typeof key === "string" ? `${name} ${describe(key)}` : name);
    }
    return callId;
  }

  #recordEnd(callId: number, type: "ok" | "fail" | "info", text: string): void {
    const wasOpen = this.#inFlight.delete(callId) || this.#watches.delete(callId);
    if (wasOpen) this.#context.recorder?.callEnds(callId, type, text);
  }
}

/**
 * Observes a promise without changing the run. A derived promise would settle a microtask later, and a handler that is
 * added at once would hide an unhandled rejection. So the handlers are added only when the caller subscribes.
 *
 * Both `await` and `then` read the promise's `constructor`, so a getter on that property detects the subscription.
 */
function observePromise<T>(
  promise: Promise<T>,
  onValue: (value: T) => void,
  onError: (error: Error) => void,
): Promise<T> {
  const get = (): unknown => {
    // Remove this getter first, because the `then` below reads `constructor` too.
    Reflect.deleteProperty(promise, "constructor");
    promise.then(onValue, onError);
    return promise.constructor;
  };
  return Object.defineProperty(promise, "constructor", { get, configurable: true });
}

function addDeadline(deadlines: Set<number>, ms: unknown): void {
  if (typeof ms === "number" && ms > 0 && deadlines.size < MAX_DEADLINES) deadlines.add(ms);
}

function describeResult({ name, facts }: MethodCall, result: unknown): string {
  if (result === undefined || name === "lease") return "";
  return returnsLock(facts) && result !== null ? `token ${(result as HeldLock).token}` : describe(result);
}

function describeChanges({ revision, changes }: Changes): string {
  const shown = changes
    .slice(0, MAX_SHOWN_CHANGES)
    .map((change) =>
      change.type === "put" ? `put ${change.key} ${describe(change.entry.value)}` : `delete ${change.key}`,
    );
  if (changes.length > shown.length) shown.push(`${changes.length - shown.length} more`);
  return `${shown.join(", ") || "no change"} (revision ${revision})`;
}

/** A transaction may return any value of the program's, even a cyclic one, and recording it must not change the run. */
function describe(value: unknown): string {
  try {
    return describeData(value, MAX_SHOWN_LENGTH);
  } catch {
    return "an object";
  }
}
