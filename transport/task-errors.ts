import { KvraftError } from "../runtime/index.js";
import type { Logger } from "./logger.js";

/**
 * The policy for an error that escapes from background work. Once `signal` has stopped the work, the error is dropped. Otherwise
 * it is logged: as a warning if this package has foreseen it, and as an error if not.
 */
export function reportTo(
  { logger, group }: { readonly logger: Logger; readonly group?: string | undefined },
  message: string,
  signal?: AbortSignal,
): (error: unknown) => undefined {
  return (err) => {
    if (!signal?.aborted)
      logger[err instanceof KvraftError ? "warn" : "error"]({ ...(group && { group }), err }, message);
  };
}
