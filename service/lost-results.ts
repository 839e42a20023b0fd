// Tells a client why the result of its command could not be encoded. A session caches such a result as null. The reason
// cannot go into that cache, because the cache's size is replicated state, on which servers of all releases must agree.
// So each server keeps the reasons outside the replicated state. The leader appends them to its reply, where older
// clients ignore them.

import { EncodeError, isWellFormed } from "../runtime/index.js";
import { Status, type Reply } from "./messages.js";
import { encodeForCache, type Result } from "./results.js";

/** A server keeps this many of the latest reasons. If a reason is gone, the client reports a general one. */
const MAX_REASONS = 1024;
/**
 * A reason quotes the property names of a result, which may have any length. A longer reason is not kept, and the
 * client then reports a general one.
 */
const MAX_REASON_LENGTH = 500;
/** The position of the reasons in a successful reply to commands. They have one element per result. */
const REASONS_AT = 4;

const ASYNC_APPLY_REASON = "apply() returned a promise; make it synchronous, without async or await";

/**
 * Adds general advice to the message of an EncodeError, unless it has some. By convention, a message has the form "what
 * went wrong; what to do", so a semicolon shows that it does.
 */
const withRemedy = (problem: string): string =>
  problem.includes("; ") ? problem : `${problem}; return plain data from apply()`;

/** Encodes the results of commands, and remembers the reason for each result that could not be encoded. */
export class ResultEncoder {
  /** The reasons by session and sequence number, oldest first. */
  readonly #reasons = new Map<string, string>();

  /** Copies a command's result for its session's cache. Returns null, and notes why, if it cannot be encoded. */
  encode(session: number, seq: number, result: unknown): Result {
    try {
      return encodeForCache(result);
    } catch (error) {
      if (!(error instanceof EncodeError)) throw error;
      // Nothing awaits the promise of an async `apply`, and its rejection must not end the process.
      if (result instanceof Promise) result.catch(() => {});
      this.#note(`${session} ${seq}`, result instanceof Promise ? ASYNC_APPLY_REASON : withRemedy(error.message));
      return null;
    }
  }

  /** Adds the known reasons to the reply to a request whose first command has the number `firstSeq`. */
  explain(reply: Reply, session: number, firstSeq: number): Reply {
    if (this.#reasons.size === 0 || reply[0] !== Status.ok) return reply;
    const [status, server, results, hint = []] = reply;
    if (!results.includes(null)) return reply;
    const reasons = results.map((_, i) => this.#reasons.get(`${session} ${firstSeq + i}`) ?? null);
    // The fourth field of a reply is an optional hint to the client (messages.ts). It is sent even if it is empty, so
    // that the reasons come fifth. The published type `Reply` does not list them, hence the cast.
    return [status, server, results, hint, reasons] as unknown as Reply;
  }

  #note(key: string, reason: string): void {
    if (reason.length > MAX_REASON_LENGTH || !isWellFormed(reason)) return;
    this.#reasons.set(key, reason);
    if (this.#reasons.size > MAX_REASONS) this.#reasons.delete(this.#reasons.keys().next().value as string);
  }
}

/** Returns why the result at `index` of a reply is lost, if the leader has said so. */
export function whyLost(reply: readonly unknown[], index: number): string | undefined {
  return (reply[REASONS_AT] as readonly (string | null)[] | undefined)?.[index] ?? undefined;
}
