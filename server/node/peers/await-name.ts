import { isIP, type Clock } from "../../../runtime/index.js";
import { ListenError, type Logger } from "../../../transport/index.js";

const RETRY_MS = 500;
/** The name is unknown, the resolver is not up yet, or the name still has the address of the previous pod. */
const NAME_ERRORS = ["ENOTFOUND", "EAI_AGAIN", "EADDRNOTAVAIL"];

export interface NameWait {
  readonly host: string;
  readonly timeoutMs: number;
  readonly clock: Clock;
  readonly logger: Logger;
}

/**
 * Retries `listen` while `host` does not resolve to this machine. An orchestrator publishes a name only after it has
 * started the process.
 * @throws ListenError after `timeoutMs`, or at once if the name is not the cause.
 */
export async function awaitName<T>({ host, timeoutMs, clock, logger }: NameWait, listen: () => Promise<T>): Promise<T> {
  const deadline = clock.now() + timeoutMs;
  for (let attempt = 1; ; attempt++) {
    try {
      return await listen();
    } catch (error) {
      const code = error instanceof ListenError ? (error.cause as NodeJS.ErrnoException).code : undefined;
      const leftMs = deadline - clock.now();
      if (isIP(host) !== 0 || !NAME_ERRORS.includes(code ?? "") || leftMs <= 0) throw error;
      if (attempt === 1) logger.warn({ host, code, timeoutMs }, `waiting for ${host} to resolve to this machine`);
      await new Promise<void>((resolve) => clock.setTimeout(resolve, Math.min(RETRY_MS, leftMs)));
    }
  }
}
