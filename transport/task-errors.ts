// Helpers for background work that no caller awaits: one logs its errors, and one keeps attempts from overlapping.

import { ignoreExpected, KvraftError } from "../runtime/index.js";
import type { Logger } from "./logger.js";

/**
 * The policy for an error that escapes from background work. Once `signal` has stopped the work, the error is dropped.
 * Otherwise it is logged: as a warning if it is a KvraftError, which this package has foreseen, and as an error if not.
 */
export function reportTo(
  { logger, group }: { readonly logger: Logger; readonly group?: string | undefined },
  message: string,
  signal?: AbortSignal,
): (error: unknown) => undefined {
  // Callers also pass the parts of a node, whose `group` is a method.
  const fields = typeof group === "string" ? { group } : {};
  return (err) => {
    if (!signal?.aborted) logger[err instanceof KvraftError ? "warn" : "error"]({ ...fields, err }, message);
  };
}

/** Starts `attempt` in the background, unless one with the same key is in flight. */
export type SingleFlight<K> = (key: K, attempt: () => Promise<unknown>) => void;

/**
 * Runs attempts that the caller repeats until they succeed, so `report` gets only the errors that this package has not
 * foreseen.
 */
export function singleFlight<K>(report: (error: unknown) => void): SingleFlight<K> {
  const inFlight = new Set<K>();
  return (key, attempt) => {
    if (inFlight.has(key)) return;
    inFlight.add(key);
    const settled = attempt().catch(ignoreExpected).catch(report);
    void settled.finally(() => inFlight.delete(key));
  };
}
