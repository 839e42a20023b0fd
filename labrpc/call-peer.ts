import { withDeadline, type Clock } from "../runtime/index.js";
import type { ClientEnd } from "./types.js";

const DEFAULT_TIMEOUT_MS = 2000;

/** Calls another server. Resolves to null if the server is unknown, the call fails, or there is no reply in time. */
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
