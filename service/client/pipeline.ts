// Go-back-N pipelining of one client session's write requests, for links with a long round trip.
// Any transmission that the pipeline makes is called an *early copy*, because most precede their request's turn.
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
import type { Backlog } from "./backlog.js";
import { whenTickEnds, type BatcherOptions } from "./batcher-options.js";
import { hasEnded, type Request } from "./request.js";
import { bytesOf, markAsSent, slotsOf, type Call } from "./call.js";
import type { EarlyCopy } from "./copy.js";
import { BASE_REQUEST_BYTES } from "./send-window.js";
import type { Session } from "./session.js";
import type { VersionCheck } from "./version-check.js";

/**
 * This many requests may follow the head at once, however small they are. After that, a request that is not full must
 * wait for a round trip divided by this number, so that it collects more calls.
 */
const SMALL_REQUESTS = 16;
/**
 * Pipelining helps only if a client's commands *overlap*, which means that it makes one while the previous one is
 * pending. It also has a cost: the leader cannot put a pipelined request into one log entry with the requests of other
 * sessions. So the batcher stops pipelining after this many requests without an overlap.
 */
const PIPELINED_REQUESTS = 16;

export class Pipeline {
  readonly #backlog: Backlog;
  readonly #session: Session;
  readonly #versions: VersionCheck;
  readonly #options: BatcherOptions;
  /** The numbered requests behind the head, oldest first. Those that have an early copy come first. */
  #later: Request[] = [];
  /** The head, while the batcher waits for its early copy. Later requests are sent only then. */
  #head: Request | undefined;
  /** The current request, until its commands have been sent for the first time. Only that attempt is pipelined. */
  #unsent: Request | undefined;
  #lastSentAt = 0;
  /** The command that got the highest sequence number. */
  #lastNumbered: Call | undefined;
  #requestsSinceOverlap = Infinity;
  #isFillScheduled = false;

  constructor(backlog: Backlog, session: Session, versions: VersionCheck, options: BatcherOptions) {
    this.#backlog = backlog;
    this.#session = session;
    this.#versions = versions;
    this.#options = options;
  }

  get hasLaterRequests(): boolean {
    return this.#later.length > 0;
  }

  /** If the head is pipelined, a new command need not wait for its reply. */
  onQueued(command: Call): void {
    this.#options.window.requestSize.onCommand(command.owner);
    this.#noteOverlap(command);

    if (this.#isFillScheduled || this.#head === undefined) return;
    this.#isFillScheduled = true;
    whenTickEnds(this.#options, this.fill);
  }

  onNumbered({ calls }: Request): void {
    this.#lastNumbered = calls.at(-1);
    this.#requestsSinceOverlap++;
    this.#noteOverlap(this.#backlog.first);
  }

  /** Records an overlap if the client of the command `next` is still waiting for the last numbered command. */
  #noteOverlap(next: Call | undefined): void {
    const last = this.#lastNumbered;
    if (last?.isOver === false && last.owner === next?.owner) this.#requestsSinceOverlap = 0;
  }

  get #paysToPipeline(): boolean {
    return this.#requestsSinceOverlap < PIPELINED_REQUESTS && this.#options.window.isLinkLong;
  }

  /** Returns the batcher's next request. Those that were sent early come before the backlog. */
  nextRequest(): Request {
    const { clock, window } = this.#options;
    window.requestSize.beginRequest(clock.now());
    this.#unsent = this.#shift() ?? this.#backlog.takeRequest();
    return this.#unsent;
  }

  /** Removes the oldest request behind the head, and frees its room in the send window. */
  #shift(): Request | undefined {
    const request = this.#later.shift();
    if (request?.early !== undefined) this.#options.window.release(request.early.bytes);
    return request;
  }

  /**
   * Makes a request the head, and returns its early copy. Sends that copy now, unless it has already gone to the
   * presumed leader. Then sends the later requests that have no early copy, as far as the send window allows.
   *
   * Returns undefined, and sends nothing, if the request is not to be pipelined.
   */
  beginHead(head: Request): EarlyCopy | undefined {
    const isFirstSend = head === this.#unsent;
    this.#unsent = undefined;
    const isUnderWay = head.early !== undefined || this.hasLaterRequests;
    if (!isFirstSend || !this.#session.mayPipeline || !(isUnderWay || this.#paysToPipeline)) return undefined;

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
    return head.early;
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

  /** Sends queued commands behind the head. Those that need a version check or a new session wait. */
  readonly fill = (): void => {
    this.#isFillScheduled = false;
    if (this.#session.shouldLeave || this.#session.mayHaveExpired || !this.#paysToPipeline) return;

    const { isTooNew } = this.#versions;
    for (let next = this.#backlog.first; next !== undefined; next = this.#backlog.first) {
      if (!this.#hasRoom(next) || isTooNew(next)) return;
      const request = this.#backlog.takeRequest(isTooNew);
      if (hasEnded(request)) continue;

      this.#session.markUsed();
      this.#session.assignNumbers(request);
      this.onNumbered(request);
      this.#later.push(request);
      this.#sendLater(request);
    }
  };

  /** Whether a request that begins with `call` may be sent now. */
  #hasRoom(call: Call): boolean {
    const { clock, window } = this.#options;
    const head = this.#head;
    if (head === undefined || !window.hasRoom(call.bytes)) return false;

    // The previous request must have gone to the same server, or that server would see a gap.
    const last = this.#later.at(-1) ?? head;
    if (!this.#hasGoneToLeader(last)) return false;

    const commandsInFlight = last.firstSeq + last.calls.length - head.firstSeq;
    if (commandsInFlight > MAX_PIPELINED_COMMANDS) return false;

    if (this.#backlog.hasFullRequest || this.#later.length < SMALL_REQUESTS) return true;
    return clock.now() - this.#lastSentAt >= window.rttMs / SMALL_REQUESTS;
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
    const args = [this.#session.id, this.#session.token, firstSeq, slotsOf(calls), oldestSeq];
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

    // `#shift` also returns each copy's room to the send window.
    const merged: Request[] = [];
    for (let request = this.#shift(); request !== undefined; request = this.#shift()) {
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
