import { vi } from "vitest";

import type { Method } from "../../kvraft/client/call-table.js";
import { ClerkCore } from "../../kvraft/client/core.js";

/**
 * Spies on the body of a method in every Clerk, so the spy sees the arguments that the interceptors have left. `around`
 * runs in place of the body. Disposing of the spy removes it.
 */
export function spyOnBody(name: PropertyKey, around = (body: Method, ...args: unknown[]): unknown => body(...args)) {
  const spy = vi.fn<Method>();
  const { dispatch } = ClerkCore.prototype;
  ClerkCore.prototype.dispatch = function (call) {
    const run = (...args: unknown[]): unknown => {
      spy(...args);
      return around(call.run, ...args);
    };
    return dispatch.call(this, call.name === name ? { ...call, run } : call);
  };
  const restore = (): void => {
    ClerkCore.prototype.dispatch = dispatch;
  };
  return Object.defineProperty(spy, Symbol.dispose, { value: restore });
}
