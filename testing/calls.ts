// Intercepts the calls of a Clerk in a `simulateStore` test. The HTML page of a failed seed shows the calls. The fault
// injector (chaos.ts) learns from them when a program holds a lock, and which TTLs and timeouts it uses.

import { DEFAULT_TTL_MS, type Changes, type ClerkFacade, type HeldLock, type Lock } from "../kvraft/internal.js";
import type { MethodCall, CallFacts, Dispatch, Method } from "../kvraft/internal.js";
import { hashString, Internal, rejectAtCaller, type KvraftError } from "../runtime/index.js";
import { describeData, type RunRecorder, type SimRuntime } from "../sim/internal.js";

/** Maximum number of TTLs, and of timeouts, to remember. A program that computes them could have any number. */
const MAX_DEADLINES = 8;
const MAX_SHOWN_LENGTH = 120;
const MAX_SHOWN_CHANGES = 3;

/** What the Clerks of one run share. */
export interface CallContext {
  readonly runtime: SimRuntime;
  readonly recorder: RunRecorder | undefined;
  readonly counts: { calls: number; successfulCalls: number };
}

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
  readonly #actor: number;
  readonly #locks = new Set<HeldLock>();
  /** Describes the calls in flight, by their numbers in the record. */
  readonly #inFlight = new Map<number, string>();
  /** The open watches, by their numbers in the record. */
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

  attach(facade: ClerkFacade): void {
    facade.intercept((call, next) => (call.name === Symbol.asyncDispose ? next(call) : this.#call(call, next)));
  }

  /** Notes the start of an HTTP request of the same process. Only the first call of the returned function counts. */
  beginRequest(side: "sent" | "served", text: string): (type: "ok" | "fail" | "info", text: string) => void {
    const call = this.#context.recorder?.[Internal.request](this.#actor, side, text);
    if (call === undefined) return () => {};
    this.#inFlight.set(call, text);
    return (type, outcome) => this.#recordEnd(call, type, outcome);
  }

  /** Notes that the Clerk's process has died. */
  crash(): void {
    this.#locks.clear();
    for (const call of [...this.#inFlight.keys(), ...this.#watches]) this.#recordEnd(call, "info", "");
  }

  #call(made: MethodCall, next: Dispatch): unknown {
    // `facts` describes the method: `lock` says whether it returns a lock or runs a function under one, and `yields`
    // marks a watch.
    const { facts, args } = made;
    const name = String(made.name);
    const { counts } = this.#context;
    this.onCall?.();
    this.#noteArguments(name, facts, args);
    const returned = next(facts.lock === "runs" ? { ...made, args: args.map((each) => this.#asLocked(each)) } : made);
    const call = this.#recordStart(name, facts, args);
    if (call !== undefined && facts.yields !== undefined) {
      return this.#observeWatch(returned as AsyncIterable<Changes>, call);
    }
    if (!(returned instanceof Promise)) {
      if (call !== undefined) this.#recordEnd(call, "ok", "");
      return returned;
    }
    counts.calls++;
    // The caller gets the derived promise, so that a rejection which it ignores is still unhandled.
    return returned.then(
      (result: unknown) => {
        counts.successfulCalls++;
        if (call !== undefined) this.#recordEnd(call, "ok", describeResult(made, result));
        if (facts.lock === "returns" && result !== null) this.#holdUntilRelease(result as Lock);
        return result;
      },
      (error: Partial<KvraftError> | undefined) => {
        if (call !== undefined) {
          this.#recordEnd(call, error?.maybeApplied ? "info" : "fail", String((error?.code as unknown) ?? ""));
        }
        // The error may come from the program's own function, whose stack must stay.
        if (facts.isComposite) throw error;
        // The recorder of calls (history.ts) also waits for each request, and V8's async stack traces stop at a promise
        // that has two subscribers.
        return rejectAtCaller(error);
      },
    );
  }

  /** Records the items and the end of a watch. */
  #observeWatch(watch: AsyncIterable<Changes>, call: number): AsyncIterable<Changes> {
    const onItem = (item: IteratorResult<Changes>): void => {
      if (item.done === true) {
        this.#recordEnd(call, "ok", "");
      } else if (this.#watches.has(call)) {
        this.#context.recorder?.[Internal.callYields](call, describeChanges(item.value));
      }
    };
    const onError = (error: Partial<KvraftError> | undefined): void =>
      this.#recordEnd(call, error?.name === "AbortError" ? "ok" : "fail", error?.code ?? "");
    const observe = (iterator: AsyncIterator<Changes>): AsyncIterator<Changes> => {
      const next = iterator.next.bind(iterator);
      const end = iterator.return?.bind(iterator);
      return Object.assign(iterator, {
        next: () => observePromise(next(), onItem, onError),
        return: (value?: unknown) => {
          this.#recordEnd(call, "ok", "");
          return end?.(value);
        },
      });
    };
    if (!("next" in watch)) return { [Symbol.asyncIterator]: () => observe(watch[Symbol.asyncIterator]()) };
    // The result of `follow` is its own iterator.
    observe(watch as AsyncGenerator<Changes>);
    return watch;
  }

  #noteArguments(name: string, facts: CallFacts, args: readonly unknown[]): void {
    let ttlMs: unknown = facts.lock !== undefined || name === "lease" ? DEFAULT_TTL_MS : undefined;
    for (const argument of args) {
      // Two runs must count as different even if they differ only in what they write.
      if (typeof argument === "string") this.#context.runtime.note(hashString(argument));
      if (typeof argument !== "object" || argument === null) continue;
      if ("ttlMs" in argument) ttlMs = argument.ttlMs ?? ttlMs;
      if ("timeoutMs" in argument) addDeadline(this.timeouts, argument.timeoutMs);
    }
    addDeadline(this.ttls, ttlMs);
  }

  /** If the argument is a function, returns one that counts as holding a lock while it runs. */
  #asLocked(argument: unknown): unknown {
    if (typeof argument !== "function") return argument;
    return async (lock: HeldLock): Promise<unknown> => {
      this.#hold(lock);
      try {
        return await (argument as Method)(lock);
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

  #recordStart(name: string, facts: CallFacts, args: readonly unknown[]): number | undefined {
    const { recorder } = this.#context;
    if (recorder === undefined) return undefined;
    const [key, value] = args;
    const isValue = name.startsWith("put") || typeof value === "string" || typeof value === "number";
    const argument = isValue ? describe(value) : "";
    const call = recorder.call(this.#actor, name, typeof key === "string" ? key : "", argument);
    if (facts.yields !== undefined) {
      this.#watches.add(call);
    } else {
      this.#inFlight.set(call, typeof key === "string" ? `${name} ${describe(key)}` : name);
    }
    return call;
  }

  #recordEnd(call: number, type: "ok" | "fail" | "info", text: string): void {
    const wasOpen = this.#inFlight.delete(call) || this.#watches.delete(call);
    if (wasOpen) this.#context.recorder?.[Internal.callEnds](call, type, text);
  }
}

/**
 * Observes a promise without changing the run. A derived promise would settle a microtask later, and a handler that is
 * added at once would hide an unhandled rejection. So this adds its handlers when the caller does: `await` and `then`
 * read `constructor`.
 */
function observePromise<T>(
  promise: Promise<T>,
  onValue: (value: T) => void,
  onError: (error: Error) => void,
): Promise<T> {
  const get = (): unknown => {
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
  return facts.lock === "returns" && result !== null ? `token ${(result as HeldLock).token}` : describe(result);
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
