import { withDeadline, type Clock } from "../runtime/index.js";
import type { ClientEnd } from "./types.js";

const DEFAULT_TIMEOUT_MS = 2000;

/**
 * Calls another server through its endpoint `end`, which is undefined if the caller has none for that server. Resolves
 * to null if there is no endpoint, the call fails, or there is no reply in time.
 */
export function callPeer<T>(
  clock: Clock,
  end: ClientEnd | undefined,
  method: string,
  args: unknown,
  timeoutMs = DEFAULT_TIMEOUT_MS,
): Promise<T | null> {
  const reply = end?.call<T>(method, args) ?? Promise.resolve(null);
  return withDeadline(clock, method, { timeoutMs }, reply).catch(() => null);
}
