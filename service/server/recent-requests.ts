// Lets the retry of a write request share the reply to its first copy. Dedup (sessions/dedup.ts) makes any retry safe,
// but only after the retry has been replicated, which would add to the load that has delayed the first copy.
//
// A reply is shared while the first copy is in flight. A slow reply is also kept afterwards. Its client has probably
// stopped waiting, and over a thin link the retry arrives late, and would be just as slow.

import { RingMap, type Clock } from "../../runtime/index.js";
import { OkReplyAt, Status, type Reply } from "../messages.js";
import { bytesOf, type Result } from "../results.js";
import type { Write } from "./steps.js";

/** No client retries sooner than this while its request is in flight. */
const SLOW_MS = 1000;
/** These bound the memory of the kept replies. */
const MAX_KEPT_REPLIES = 64;
const MAX_KEPT_REPLY_BYTES = 64 << 10;

interface RecentRequest {
  readonly token: string;
  readonly firstSeq: number;
  readonly count: number;
  /** The number of cancelled commands in the request, which are sent as null. */
  readonly gaps: number;
  readonly reply: Promise<Reply>;
}

export class RecentRequests {
  readonly #clock: Clock;
  readonly #inFlight = new RingMap<RecentRequest>();
  /** The last slow request of a few sessions, oldest first. */
  readonly #kept = new Map<number, RecentRequest>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Returns the reply to an earlier copy of `write`, or else calls `proceed`. */
  join<C>(write: Write<C>, proceed: (write: Write<C>) => Reply | Promise<Reply>): Reply | Promise<Reply> {
    const { session, token, firstSeq, calls } = write;
    // Of several pipelined requests, the client retries only the oldest, so the others need no record.
    const followsOtherRequests = write.oldestSeq !== undefined && write.oldestSeq !== firstSeq;
    if (followsOtherRequests) return proceed(write);

    const count = calls.length;
    let gaps = 0;
    for (const command of calls) if (command === null) gaps++;
    const known = this.#inFlight.get(session) ?? this.#kept.get(session);
    const isRepeated = known?.token === token && known.firstSeq === firstSeq && known.count === count;
    // Share the reply only if the retry is identical. One that cancels more commands needs its own log entry.
    if (isRepeated && known.gaps === gaps) return known.reply;

    const reply = proceed(write);
    if (reply instanceof Promise) this.#record(session, { token, firstSeq, count, gaps, reply });
    return reply;
  }

  #record(session: number, request: RecentRequest): void {
    const beganAt = this.#clock.now();
    const onSettled = (reply?: Reply): void => {
      if (this.#inFlight.get(session) !== request) return;
      this.#inFlight.delete(session);
      const wasSlow = this.#clock.now() - beganAt >= SLOW_MS;
      if (wasSlow && isWorthKeeping(reply)) this.#keep(session, request);
    };
    this.#inFlight.set(session, request);
    request.reply.then(onSettled, () => onSettled());
  }

  #keep(session: number, request: RecentRequest): void {
    this.#kept.delete(session);
    this.#kept.set(session, request);
    const [oldest] = this.#kept.keys();
    if (this.#kept.size > MAX_KEPT_REPLIES) this.#kept.delete(oldest as number);
  }
}

/** Only results are final. A refusal may not hold for the retry, and a reply without results asks for one. */
function isWorthKeeping(reply: Reply | undefined): boolean {
  if (reply?.[0] !== Status.ok) return false;
  const results = reply[OkReplyAt.answers] as readonly Result[];
  return results.length > 0 && bytesOf(results) <= MAX_KEPT_REPLY_BYTES;
}
