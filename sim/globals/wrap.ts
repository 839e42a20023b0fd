// Wraps functions of Node permanently, so that simulated code cannot do real I/O or exit the real process. The stubs of
// ../guard.ts are not enough: they are installed only while a run executes its events, but a library may save a
// function earlier, and a promise from outside may wake a program after its run has ended.

import { Patch } from "./patch.js";
import type { Scopes, WrappedCall } from "./scope.js";

/** Returns the run with virtual globals whose code is calling, or null. That run may have ended. */
export type CallingRun = () => Scopes | null;

export type Handler<This = unknown> = (call: WrappedCall<This>) => unknown;

type Callable = ((...args: unknown[]) => unknown) & { mock?: unknown; isSinonProxy?: unknown };

/**
 * Lets `handler` serve the calls of a function. Returns false if it is absent, or a test's mock, which must keep its
 * calls.
 */
export function wrap<This>(holder: object, key: string, handler: Handler<This>): boolean {
  const real = Reflect.get(holder, key) as Callable | undefined;
  if (typeof real !== "function" || real.mock !== undefined || real.isSinonProxy === true) return false;
  const apply = (target: Callable, self: This, args: unknown[]): unknown =>
    handler({ self, args, callee: apply, proceed: () => Reflect.apply(target, self, args) });
  const construct = (target: Callable, args: unknown[], newTarget: Callable): object =>
    handler({
      self: undefined as This,
      args,
      callee: construct,
      proceed: () => Reflect.construct(target, args, newTarget),
    }) as object;
  new Patch(holder, key, new Proxy(real, { apply, construct })).install();
  return true;
}

/** Returns a handler that passes the calls of simulated code to `handler`, and all others to the real function. */
export function ifSimulated<This>(
  callingRun: CallingRun,
  handler: (call: WrappedCall<This>, scopes: Scopes) => unknown,
): Handler<This> {
  return (call) => {
    const scopes = callingRun();
    return scopes === null ? call.proceed() : handler(call, scopes);
  };
}
