// The audit log: the lines of a node's ordinary log that say which operator did what, and which requests were denied.

import type { Caller } from "../../../labrpc/internal.js";
import type { Clock } from "../../../runtime/index.js";
import { OkReplyAt, Status, type Reply } from "../../../service/internal.js";
import { RateLimitedLogger, type Logger } from "../../../transport/index.js";

const REPEAT_AFTER_MS = 600_000;

/**
 * Records the logins and actions of operators, and denied requests. Each line has `audit: true`, and names its caller.
 */
export class AuditLog {
  readonly #logger: Logger;
  readonly #clock: Clock;
  /** Only denials are rate-limited, because any client can cause them. */
  readonly #denials: RateLimitedLogger;
  /** The times of the recent lines of `recordOnce`, oldest first. */
  readonly #recent = new Map<string, number>();

  constructor(logger: Logger, clock: Clock) {
    this.#logger = logger;
    this.#clock = clock;
    this.#denials = new RateLimitedLogger(logger, clock);
  }

  record(caller: Caller, what: string): void {
    this.#logger.info(detailsOf(caller), what);
  }

  /** Records an action that came through a signal or a call in the node's own process, and so has no caller. */
  recordLocal(what: string, details: object = {}): void {
    this.#logger.info({ audit: true, role: "process", ...details }, what);
  }

  /**
   * Records an action that clients poll or retry, unless the same connection has had the same line within ten minutes.
   */
  recordOnce(caller: Caller, what: string): void {
    const nowMs = this.#clock.now();
    for (const [key, atMs] of this.#recent) {
      if (nowMs - atMs < REPEAT_AFTER_MS) break;
      this.#recent.delete(key);
    }
    const key = JSON.stringify([caller.name, caller.address, what]);
    if (this.#recent.has(key)) return;
    this.#recent.set(key, nowMs);
    this.record(caller, what);
  }

  /** Records a login if it is an operator's. */
  recordLogin(caller: Caller, port: "native" | "etcd"): void {
    if (caller.role === "operator") this.record(caller, `log in on the ${port} port`);
  }

  /** The role of a caller that has failed to authenticate is unknown. `remedy` says how to grant the missing right. */
  recordDenial(caller: Partial<Caller>, what: string, remedy?: string): void {
    this.#denials.warn({ ...detailsOf(caller), ...(remedy !== undefined && { remedy }) }, `denied: ${what}`);
  }

  /** Logs the counts of suppressed denials, and cancels their timer. */
  close(): void {
    this.#denials.close();
  }
}

function detailsOf({ role, name, address }: Partial<Caller>): object {
  return { audit: true, role, user: name, address };
}

/**
 * Waits for the reply to a batch of calls, and passes it on. `actions` describes each call, or is null for one that
 * needs no audit line. `record` gets each action with its call's result, which is undefined if the outcome is unknown.
 */
export function withAnswers<T>(
  actions: readonly (T | null)[],
  pending: Reply | Promise<Reply>,
  record: (action: T, answer: unknown) => void,
): Reply | Promise<Reply> {
  if (actions.every((action) => action === null)) return pending;
  return Promise.resolve(pending).then((reply) => {
    // After any other status, nothing was done.
    if (reply[0] !== Status.ok && reply[0] !== Status.retry && reply[0] !== Status.stopped) return reply;
    const answers = reply[0] === Status.ok ? reply[OkReplyAt.answers] : [];
    for (const [i, action] of actions.entries()) if (action !== null) record(action, answers[i]);
    return reply;
  });
}
