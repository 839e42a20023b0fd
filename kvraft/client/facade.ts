// The Clerk as programs see it. The operations are in clerk.ts, and this file has all that surrounds them:
//
//     kv.put(...)  →  tracing  →  the check of its options  →  interceptors  →  `PlainClerk.put`
//
// Three objects make up one Clerk:
// - The `KVClerk` is what the program holds. Its methods are own properties that ignore `this`, so `const { get } = kv`
//   works. Each of them starts the chain above.
// - The `PlainClerk` (clerk.ts) does the work at the end of the chain.
// - The `ClerkFacade` joins the two, and owns the chain.
//
// A program's test may replace a method with a spy, on the `KVClerk` or on its prototype. To make the latter work, the
// prototype has all methods too, which call the `PlainClerk` directly. If one of them has been replaced, the chain ends
// by calling the replacement.

import type { ClientEnd } from "../../labrpc/internal.js";
import {
  checkOptions,
  endsArgument,
  ignoreExpected,
  Internal,
  runtimeArgument,
  withArguments,
} from "../../runtime/index.js";
import { ClosedError, type BatcherPool, type ClientOptions } from "../../service/internal.js";
import { KV_SERVICE } from "../service-name.js";
import { checkSurplus } from "../surplus-arguments.js";
import { Known } from "./arguments.js";
import { checkCall, METHOD_NAMES, methodsOf } from "./call-table.js";
import type { Dispatch, Interceptor, Method, MethodCall } from "./call-table.js";
import { PlainClerk } from "./clerk.js";
import type { Clerk } from "./contract.js";
import { traceCall } from "./tracing.js";
import type { ClientStreams } from "./watches/client-streams.js";

/** The options of a `Clerk`, the client of the key/value store. */
export type ClerkOptions = Pick<ClientOptions, "runtime" | "maxBytes" | "onWaiting">;

/**
 * Creates a Clerk on RPC endpoints that the caller supplies, as the labs and simulations do. An application gets its
 * Clerk from `kvraft/server` instead: `openStore` runs a store in its own process, and `connect` reaches a cluster.
 *
 * `servers` may be in any order. The clerk sends nothing before its first call.
 */
export function makeClerk(servers: readonly ClientEnd[], options: ClerkOptions): Clerk;
export function makeClerk(servers: readonly ClientEnd[], options: ClerkOptions, ...surplus: unknown[]): Clerk {
  // If `servers` or `runtime` is invalid, `withArguments` reports that and shows the correct call.
  const checkedArguments = { servers: endsArgument(servers), runtime: runtimeArgument(options?.runtime) };
  return withArguments("makeClerk(servers, { runtime })", checkedArguments, () => {
    checkSurplus("makeClerk", surplus);
    checkOptions("makeClerk", options, Known.clerk);
    return new ClerkFacade({ ...options, name: KV_SERVICE, servers }).clerk;
  });
}

const facades = new WeakMap<object, ClerkFacade>();

/** Returns a Clerk's facade, or undefined if `clerk` is a program's own implementation, a proxy or a copy. */
export function facadeOf(clerk: object): ClerkFacade | undefined {
  return facades.get(clerk);
}

/** Joins a `PlainClerk` to the object that a program holds. */
export class ClerkFacade {
  /** The object for the program. */
  readonly clerk: Clerk;
  readonly plain: PlainClerk;
  /** The timeout that an interceptor gives to calls without one. */
  defaultTimeoutMs = Infinity;

  // Three sets of methods lead into the chain. They differ in how they mark their calls.

  /** The program's methods, as `clerk` had them at first. Comparing with them shows whether one has been replaced. */
  readonly #originalMethods: Clerk;
  /** The methods for the Clerk's own locks and jobs, which mark calls `isInternal`. A spy on `clerk` misses these. */
  #internalMethods: Clerk | undefined;
  /** The methods for operations in `keepOpen`, which mark calls `isAdmitted`, so that they work during `close`. */
  #admittedMethods: Clerk | undefined;

  /** The number of operations that are running in `keepOpen`. */
  #keptOpen = 0;

  /** Traces a call, checks its options, and passes it through the interceptors. */
  readonly dispatch: Dispatch = (call) => {
    const { tracer } = this.plain.runtime;
    if (!tracer?.hasSubscribers) return checkCall(call, this.#interceptorChain);
    return traceCall(tracer, call, (traced) => checkCall(traced, this.#interceptorChain));
  };

  /**
   * Runs a call through the interceptors. At first there are none, and it just runs the method. `intercept` wraps it.
   */
  #interceptorChain: Dispatch = (call) => {
    const { name, args, run } = call;
    if (this.#isDraining && isTooLate(call)) return refusalOf(call);
    if (run !== undefined) return run(...args);

    // The prototype's original method only forwards to the `PlainClerk`. It is skipped, because stack traces have a
    // limited depth, and its frame could push the caller's frame out.
    const method = this.#prototypeMethod(name);
    if (method === ORIGINAL_PROTOTYPE_METHODS.get(name)) return (this.plain[name] as Method)(...args);
    return method.apply(this.clerk, args);
  };

  /** `batchers` and `streams` are shared with other Clerks. If they are omitted, the Clerk creates its own. */
  constructor(options: ClientOptions, batchers?: BatcherPool, streams?: ClientStreams) {
    const internal = (): Clerk => (this.#internalMethods ??= methodsOf(this.dispatch, true));
    const isDraining = (): boolean => this.#isDraining;
    this.plain = new PlainClerk({ ...options, [Internal.isDraining]: isDraining }, internal, batchers, streams);
    this.#originalMethods = methodsOf(this.dispatch, false);
    this.clerk = Object.assign(new KVClerk(), this.#originalMethods);
    facades.set(this.clerk, this);
  }

  /** Adds an interceptor. It sees each call before those that were added earlier. */
  intercept(interceptor: Interceptor): void {
    const next = this.#interceptorChain;
    this.#interceptorChain = (call) => interceptor(call, next);
  }

  /** Whether a method is untouched. Returns false if the program has replaced it, on its Clerk or on the prototype. */
  isOriginal(name: keyof Clerk): boolean {
    return (
      this.clerk[name] === this.#originalMethods[name] &&
      this.#prototypeMethod(name) === ORIGINAL_PROTOTYPE_METHODS.get(name)
    );
  }

  #prototypeMethod(name: keyof Clerk): Method {
    return (Object.getPrototypeOf(this.clerk) as Clerk)[name] as Method;
  }

  get isClosing(): boolean {
    return this.plain.client[Internal.isClosing];
  }

  /**
   * Runs an operation of several calls, and makes `close` wait for it. `work` must make its calls through `admitted`,
   * because a closing Clerk refuses the program's other calls.
   */
  keepOpen<T>(work: (admitted: Clerk) => Promise<T>): Promise<T> {
    const result = work((this.#admittedMethods ??= methodsOf(this.#dispatchAdmitted, false)));
    this.#keptOpen++;
    const end = (): void => void this.#keptOpen--;
    this.plain.client.track(() => result.then(end, end)).catch(ignoreExpected);
    return result;
  }

  readonly #dispatchAdmitted: Dispatch = (call) => {
    if (this.isOriginal(call.name)) return this.dispatch({ ...call, isAdmitted: true });
    // The program's replacement must see the call. It takes only the arguments, so the call cannot be marked.
    return (this.clerk[call.name] as Method)(...call.args);
  };

  /** Whether the Clerk is closing, but its client must still accept the calls of `keepOpen`. */
  get #isDraining(): boolean {
    return this.#keptOpen > 0 && this.isClosing;
  }
}

/** Whether a closing Clerk must refuse a call, although it still accepts those of `keepOpen`. */
function isTooLate({ facts, isInternal, isAdmitted }: MethodCall): boolean {
  if (isInternal || isAdmitted || facts.closes) return false;

  // `watch`, `follow`, `observe` and `every` notice by themselves that the Clerk is closing.
  const isWatchOrJob = facts.returns !== undefined && facts.waits;
  return !isWatchOrJob;
}

/** Returns the result of a call that came too late, in the form that its method returns. */
function refusalOf({ facts }: MethodCall): unknown {
  const fail = (): Promise<never> => Promise.reject(new ClosedError());
  const returnsPromise = facts.returns === undefined;
  if (returnsPromise) return fail();

  // A scan returns an iterable, whose first step fails.
  return { [Symbol.asyncIterator]: () => ({ next: fail }) };
}

/** The class of the objects that programs hold. The loop below gives its prototype the methods of `Clerk`. */
export class KVClerk {}

/** The methods that `KVClerk.prototype` has until a program replaces one. */
const ORIGINAL_PROTOTYPE_METHODS = new Map<keyof Clerk, unknown>();
for (const name of METHOD_NAMES) {
  const method = forwardingMethod(name);
  Object.defineProperty(KVClerk.prototype, name, { value: method, writable: true, configurable: true });
  ORIGINAL_PROTOTYPE_METHODS.set(name, method);
}

/** Returns a method that calls the `PlainClerk`'s, and has the same name and number of parameters. */
function forwardingMethod(name: keyof Clerk): unknown {
  function method(this: Clerk, ...args: unknown[]): unknown {
    return ((facadeOf(this) as ClerkFacade).plain[name] as Method)(...args);
  }
  const plain = PlainClerk.prototype[name] as Method;
  Object.defineProperties(method, { name: { value: plain.name }, length: { value: plain.length } });
  return method;
}
