import type { Handler } from "../../labrpc/internal.js";
import { OkReplyAt, Status, type Reply } from "../../service/internal.js";
import type { Answered } from "../protocol/status.js";
import { LATENCY_STEPS_MS } from "./rates.js";

/** Counts the client operations that one group serves on this node, with a histogram of their latencies. */
export class AnswerCounter {
  #operations = 0;
  readonly #latencies = new Array<number>(LATENCY_STEPS_MS.length + 1).fill(0);

  /** Returns the counts as plain data, which can be sent in a status reply. */
  figures(): Answered {
    return { operations: this.#operations, latencies: [...this.#latencies] };
  }

  /** Records the operations of one request, which took `ms`. */
  add(operations: number, ms: number): void {
    this.#operations += operations;
    const step = LATENCY_STEPS_MS.findIndex((bound) => ms <= bound);
    const at = step < 0 ? LATENCY_STEPS_MS.length : step;
    this.#latencies[at] = (this.#latencies[at] as number) + operations;
  }
}

/** Whether the arguments of `Method.ask` are a long poll. Its duration is a wait for a change or a lock, and no latency. */
export function isLongPoll(args: unknown): boolean {
  const [, flag] = Array.isArray(args) ? (args as unknown[]) : [];
  return flag === true;
}

/** Wraps a handler to report each request's latency and number of operations. The number is 0 if this node did not serve it. */
export function timedHandler(
  handler: Handler,
  now: () => number,
  answered: (operations: number, ms: number) => void,
  isExempt?: (args: unknown) => boolean,
): Handler {
  return async (args: unknown, caller) => {
    if (isExempt?.(args) === true) return handler(args, caller);
    const begun = now();
    const reply = (await handler(args, caller)) as Reply;
    answered(reply[0] === Status.ok ? reply[OkReplyAt.answers].length : 0, now() - begun);
    return reply;
  };
}
