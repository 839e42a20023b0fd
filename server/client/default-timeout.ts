import { ConfigError } from "../config/error.js";

/** An option of `connect` and `openStore`. */
export interface DefaultTimeout {
  /**
   * The timeout of each call of a clerk, or of a client from `rsm`, that has no `timeoutMs` of its own, in
   * milliseconds. It does not limit the calls that wait for other programs: `lock`, `withLock`, `semaphore`, `elect`,
   * `watch`, `follow`, `observe` and `every`. Default: none.
   */
  readonly timeoutMs?: number | undefined;
}

/** Returns the timeout, or Infinity if there is none. @throws ConfigError */
export function defaultTimeoutOf({ timeoutMs = Infinity }: { readonly timeoutMs?: unknown }): number {
  if (typeof timeoutMs === "number" && timeoutMs > 0) return timeoutMs;
  const found = typeof timeoutMs === "string" ? JSON.stringify(timeoutMs) : String(timeoutMs);
  throw new ConfigError("timeoutMs", `timeoutMs must be a positive number of milliseconds, not ${found}`);
}
