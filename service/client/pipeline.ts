// Go-back-N pipelining of one client session's write requests, for links with a long round trip. command-batcher.ts
// uses it. Any transmission that the pipeline makes is called an *early copy*, because most precede their request's
// turn.
//
// The batcher still handles one request at a time, the head, with all its timeouts and retries. The pipeline only sends
// the later requests early, so that their replies are there when each becomes the head. The leader keeps their order
// (server/sequencer.ts). If the head's early copy fails, the batcher retries it as an ordinary request, and the later
// ones are sent again once it has ended.
//
// A session uses pipelining only if the leader has offered it when it opened the session.

import type { ClientEnd } from "../../labrpc/internal.js";
import { MAX_COMMANDS, MAX_PIPELINED_COMMANDS } from "../entries.js";
import { OkReplyAt, Status, type Reply } from "../messages.js";
import type { BatcherOptions } from "./batcher-options.js";
import type { Request } from "./request.js";
import { bytesOf, markAsSent, slotsOf, type Call } from "./call.js";
import type { EarlyCopy } from "./copy.js";
import { BASE_REQUEST_BYTES } from "./send-window.js";

/**
 * This many requests may follow the head at once, however small they are. After that, a request that is not full must
 * wait for a round trip divided by this number, so that it collects more calls.
 */
const SMALL_REQUESTS = 16;

export class Pipeline {
  /** The session's id and token, or null if its leader takes no pipelined requests. */
  #session: readonly [id: number, token: string] | null = null;
  readonly #options: BatcherOptions;
  /** The numbered requests behind the head, oldest first. Those that have an early copy come first. */
  #later: Request[] = [];
  /** The head, while the batcher waits for its early copy. Later requests are sent only then. */
  #head: Request | undefined;
  #lastSentAt = 0;

  constructor(options: BatcherOptions) {
    this.#options = options;
  }

  /** The number of requests behind the head. */
  get length(): number {
    return this.#later.length;
  }

  get isEnabled(): boolean {
    return this.#session !== null;
  }

  /** Whether the batcher is waiting for the reply to a pipelined head, so that later requests may be sent. */
  get isAwaitingHead(): boolean {
    return this.#head !== undefined && this.isEnabled;
  }

  /** Turns pipelining on for a session whose leader has offered it. */
  enable(session: number, token: string): void {
    this.#session = [session, token];
  }

  disable(): void {
    this.#session = null;
  }

  /** Removes the oldest request behind the head, and frees its room in the send window. */
  shift(): Request | undefined {
    const request = this.#later.shift();
    if (request?.early !== undefined) this.#options.window.release(request.early.bytes);
    return request;
  }

  /**
   * Makes a request the head, and returns its early copy. Sends that copy now, unless it has already gone to the
   * presumed leader. Then sends the later requests that have no early copy, as far as the send window allows.
   */
  beginHead(head: Request): EarlyCopy {
    this.#head = head;
    if (!this.#hasGoneToLeader(head)) {
      this.#goBack();
      head.early = this.#send(head);
    }

    for (const request of this.#later) {
      if (request.early !== undefined) continue;
      if (!this.#options.window.hasRoom(bytesOf(request.calls))) break;
      this.#sendLater(request);
    }
    return head.early as EarlyCopy;
  }

  /** Ends the wait for the head's early copy. `reply` is null if there is none. */
  endHead(reply: Reply | null): void {
    this.#head = undefined;

    // If the head has failed, the later requests must be sent again.
    //
    // But not yet if the leader has denied the head, for example for lack of permission. That leader replies to each
    // later request too. The batcher needs those replies, because they prove that the requests were not applied.
    if (!hasResults(reply) && reply?.[0] !== Status.denied) this.#goBack();
  }

  /** Whether a request that begins with `call` may be sent now. `isFull` means that waiting would not enlarge it. */
  hasRoom(call: Call, isFull: boolean): boolean {
    const { clock, window } = this.#options;
    const head = this.#head;
    if (head === undefined || !this.isEnabled || !window.hasRoom(call.bytes)) return false;

    // The previous request must have gone to the same server, or that server would see a gap.
    const last = this.#later.at(-1) ?? head;
    if (!this.#hasGoneToLeader(last)) return false;

    const commandsInFlight = last.firstSeq + last.calls.length - head.firstSeq;
    if (commandsInFlight > MAX_PIPELINED_COMMANDS) return false;

    if (isFull || this.#later.length < SMALL_REQUESTS) return true;
    return clock.now() - this.#lastSentAt >= window.rttMs / SMALL_REQUESTS;
  }

  /** Sends a request behind all others. `hasRoom` must have allowed it. */
  push(request: Request): void {
    this.#later.push(request);
    this.#sendLater(request);
  }

  /** Forgets the later requests, and returns their calls in order. */
  clear(): Call[] {
    this.#head = undefined;
    this.#goBack();
    return this.#later.splice(0).flatMap(({ calls }) => calls);
  }

  /** The endpoint of the presumed leader. */
  get #leaderEnd(): ClientEnd {
    const { ends, route } = this.#options.servers;
    return ends[route.target] as ClientEnd;
  }

  /** Whether a request has been sent, and to the server that is now presumed to lead. */
  #hasGoneToLeader({ early }: Request): boolean {
    return early?.end === this.#leaderEnd;
  }

  #sendLater(request: Request): void {
    request.early = this.#send(request);
    this.#options.window.acquire(request.early.bytes);
  }

  #send({ calls, firstSeq }: Request): EarlyCopy {
    const { clock, methods, window } = this.#options;
    // The first sequence number of the head tells the leader which results the client may still lack.
    const oldestSeq = (this.#head as Request).firstSeq;
    const sentAt = clock.now();
    this.#lastSentAt = sentAt;

    const isResend = calls.some((call) => call.wasSent);
    markAsSent(calls);
    // The arguments are those of an ordinary request (session id, token, first number, commands), and `oldestSeq`.
    const args = [...(this.#session ?? []), firstSeq, slotsOf(calls), oldestSeq];
    // An endpoint that throws must fail only this request.
    const reply = new Promise<Reply | null>((resolve) => resolve(this.#leaderEnd.call(methods.request, args)));
    const early = { end: this.#leaderEnd, bytes: bytesOf(calls), sentAt, isCopy: isResend, reply };

    const measure = (arrived: Reply | null): void => {
      if (!hasResults(arrived)) return;

      // `sample` estimates the link's round-trip time. Only the head can tell it, having waited behind no other
      // request.
      const wasSentAsHead = firstSeq === oldestSeq;
      if (wasSentAsHead) window.sample(early.bytes, clock.now() - sentAt);

      // `onReply` compares this round trip with the estimate, and grows or shrinks the window.
      window.onReply(early.bytes, clock.now() - sentAt);
    };
    // The batcher handles an error when the request becomes the head.
    reply.then(measure, () => {});
    return early;
  }

  /**
   * Gives up the early copies of the later requests, so that they are sent again. It also merges small requests, or a
   * lossy link would take a round trip for each.
   */
  #goBack(): void {
    const { window } = this.#options;
    const maxBytes = Math.min(this.#options.maxBytes, BASE_REQUEST_BYTES);
    if (this.#later[0]?.early === undefined) return;
    window.onLoss();

    // `shift` also returns each copy's room to the send window.
    const merged: Request[] = [];
    for (let request = this.shift(); request !== undefined; request = this.shift()) {
      request.early = undefined;
      const last = merged.at(-1);
      const calls = [...(last?.calls ?? []), ...request.calls];
      if (last !== undefined && calls.length <= MAX_COMMANDS && bytesOf(calls) <= maxBytes) {
        last.calls = calls;
      } else {
        merged.push(request);
      }
    }
    this.#later = merged;
  }
}

/** A reply can be "ok" and yet have no results. The leader then asks the client to send the request again. */
function hasResults(reply: Reply | null): boolean {
  return reply?.[0] === Status.ok && reply[OkReplyAt.answers].length > 0;
}
