// The client's half of exactly-once commands (Raft dissertation §6.3). The client opens a session on the servers, and
// gives each command the session's next sequence number.
//
// A client cannot tell a lost request from a lost reply. So a command is numbered once, and every retry has the same
// session and number, by which the servers recognize it (service/server/dedup.ts). For the same reason, a command that
// was sent never moves to a new session. If its session has expired, the command fails with an unknown outcome.
//
// Example: session 7 sends two appends as numbers 4 and 5, and the leader commits them and dies. The retry brings 4 and
// 5 to the next leader, which applies neither again, and returns their cached results.
//
// `attempt` makes one try, and the base class (batcher.ts) repeats it. Normally the batcher awaits each reply before it
// sends the next request. If round trips are long, it *pipelines* instead: it sends later requests without waiting
// (pipeline.ts). The current request is then called the *head*. The batcher still handles the replies one after
// another.

import { EncodeError, KvraftError, type Runtime } from "../../runtime/index.js";
import { RemoteError } from "../../labrpc/internal.js";
import { whyLost } from "../lost-results.js";
import { decodeResult, type Result } from "../results.js";
import { bytesOf, fail, markAsSent, settle, slotsOf, type Call } from "./call.js";
import type { EarlyCopy } from "./copy.js";
import { randomToken } from "../entries.js";
import { LostResultError, SessionExpiredError } from "../errors.js";
import { Batcher, type BatcherOptions } from "./batcher.js";
import { hasEnded, type Request } from "./request.js";
import {
  DeniedReplyAt,
  LEAVE,
  NotLeaderReplyAt,
  OkReplyAt,
  OTHERS_WRITE,
  RefusedReplyAt,
  Status,
  type Reply,
} from "../messages.js";
import { Pipeline } from "./pipeline.js";
import { deny, isReplyTooLarge } from "./request-errors.js";
import { VersionCheck } from "./version-check.js";

/**
 * An idle session may have been evicted, and a command sent in it could only fail. So after this fraction of the
 * session's idle timeout, the next command opens a new session.
 */
const IDLE_FRACTION = 1 / 3;
/**
 * Pipelining helps only if a client's commands *overlap*, which means that it makes one while the previous one is
 * pending. It also has a cost: the leader cannot put a pipelined request into one log entry with the requests of other
 * sessions. So the batcher stops pipelining after this many requests without an overlap.
 */
const PIPELINED_REQUESTS = 16;
/** On the wire, each hint of a leader is a list of one number. */
const [OTHERS_WRITE_HINT] = OTHERS_WRITE;
const [LEAVE_HINT] = LEAVE;
const EMPTY_REQUEST: Request = { calls: [], firstSeq: 0 };

/** How a request was sent. */
interface Attempt {
  /** Whether one of its commands had been sent before. */
  readonly isResend: boolean;
  /** Whether it is a part of a split request, and further parts follow. */
  readonly hasMore: boolean;
}

/**
 * Batches commands in a client session, so that each is applied exactly once and in the order in which it was added.
 */
export class CommandBatcher extends Batcher {
  /** @internal */
  override readonly requestKind = "command";
  readonly #runtime: Runtime;
  readonly #versions = new VersionCheck(this, this.options);

  /** The session id, or 0 if there is no session. */
  #session = 0;
  /** The session's random secret, which each request must present. */
  #token = "";
  /**
   * The token of the session being opened. Retries reuse it, so that the server recognizes them as the same
   * registration.
   */
  #nextToken = "";
  #nextSeq = 1;
  /** Whether the leader has asked this client to end its session, because other clients are waiting for one. */
  #shouldEndSession = false;
  /**
   * Whether the servers have answered the request with the highest sequence numbers. If so, they treat any delayed copy
   * of a request as a duplicate.
   */
  #isAcknowledged = true;
  #sessionUsedAt = 0;
  #idleTimeoutMs = 0;

  readonly #pipeline = new Pipeline(this.options);
  /** The current request, until its commands have been sent for the first time. Only that attempt is pipelined. */
  #unsentRequest: Request | undefined;
  /** The command that got the highest sequence number. */
  #lastNumbered: Call | undefined;
  #requestsSinceOverlap = Infinity;
  /** Whether `#fillPipeline` is scheduled for the end of this tick. */
  #isFillScheduled = false;

  constructor(options: BatcherOptions, runtime: Runtime) {
    super(options);
    this.#runtime = runtime;
  }

  override get needsSession(): boolean {
    return this.#session === 0;
  }

  /**
   * Treats the session as expired, so that the next request opens a new one. The request in flight stays in the old
   * session, because it may have been applied.
   */
  retireSession(): void {
    this.#sessionUsedAt = -Infinity;
  }

  /**
   * @internal Gives up the session, because other clients are waiting for one. A busy batcher does so after its current
   * request. An idle batcher does so at once, unless a request may still be in the network.
   */
  releaseSession(): void {
    if (!this.isIdle) {
      this.#shouldEndSession = true;
      return;
    }
    if (this.needsSession || !this.#isAcknowledged) return;

    // Unlike `leave`, this bypasses `send`, which the next request may need at any moment. If it fails, the session
    // expires.
    const { servers, methods } = this.options;
    servers.ends[servers.route.target]?.call(methods.endSession, [this.#session, this.#token]).catch(() => {});
    this.#session = 0;
  }

  override add(call: Call): void {
    super.add(call);
    this.options.window.onCommand(call.owner);
    this.#noteOverlap(call);

    // If the pipeline is in use, the call need not wait for the reply to the current request.
    if (this.#isFillScheduled || !this.#pipeline.isAwaitingHead) return;
    this.#isFillScheduled = true;
    this.atTickEnd(this.#fillPipeline);
  }

  protected override get hasLaterRequests(): boolean {
    return this.#pipeline.length > 0;
  }

  protected override takeLaterCalls(): readonly Call[] {
    return this.#pipeline.clear();
  }

  protected override nextRequest(): Request {
    const { clock, window } = this.options;
    window.beginRequest(clock.now());
    this.#unsentRequest = this.#pipeline.shift() ?? super.nextRequest();
    return this.#unsentRequest;
  }

  protected attempt(request: Request): Promise<boolean> {
    // A request that already has its sequence numbers must stay in its session.
    if (request.firstSeq !== 0) return this.#sendCommands(request);

    // A command `isTooNew` if it needs a higher state machine version than the cluster is known to run.
    if (this.needsSession || this.#mayHaveExpired || request.calls.some(this.#versions.isTooNew)) {
      return this.#prepareAndSend(request);
    }
    this.#sessionUsedAt = this.options.clock.now();
    this.#assignSequenceNumbers(request);
    return this.#sendCommands(request);
  }

  /** Makes the first attempt of a request that must wait for a check of the cluster version, or for a new session. */
  async #prepareAndSend(request: Request): Promise<boolean> {
    if (request.calls.some(this.#versions.isTooNew)) {
      const isChecked = await this.#versions.check(request.calls);
      if (!isChecked) return false;
    }
    if (hasEnded(request)) return true;

    // Read the clock before the RPCs below. An early time errs on the safe side: the session is replaced sooner.
    const startedAt = this.options.clock.now();
    if (this.#mayHaveExpired) {
      const isDropped = await this.#dropIdleSession();
      if (!isDropped) return false;
    }
    this.#sessionUsedAt = startedAt;

    if (this.needsSession) {
      const isRegistered = await this.#register();
      if (!isRegistered) return false;
    }

    this.#assignSequenceNumbers(request);
    return this.#sendCommands(request);
  }

  /**
   * Sends numbered commands once. Returns false if they must be retried, which keeps their session and their numbers.
   * `hasMore` means that the rest of a split request follows in the same session.
   */
  async #sendCommands(request: Request, hasMore = false): Promise<boolean> {
    if (hasEnded(request)) return true;
    const { calls, firstSeq } = request;
    const { clock, window } = this.options;

    // With pipelining, the request may have been sent already, and otherwise `beginHead` sends it. `early` describes
    // that transmission. Its `isCopy` says whether the commands had been sent before it.
    const early = this.#shouldPipeline(request) ? this.#pipeline.beginHead(request) : undefined;
    this.#unsentRequest = undefined;
    const isResend = early?.isCopy ?? calls.some((call) => call.wasSent);
    const sentAt = clock.now();
    this.#isAcknowledged = false;

    let reply: Reply | null;
    try {
      reply = await (early === undefined ? this.#sendUnpipelined(request) : this.#awaitPipelined(request, early));
    } catch (error) {
      return this.#recover(error, request, { isResend, hasMore });
    }

    // "refused" means that no server's log accepts this request as an entry, for example because of its size. So no
    // earlier copy can have been committed either, and it is safe to send the commands in smaller requests.
    if (reply?.[0] === Status.refused) return this.#split(new EncodeError(reply[RefusedReplyAt.why]), request, hasMore);

    // The pipeline measures its own round trips. The reply to a resend may belong to an earlier copy.
    const isMeasurable = reply?.[0] === Status.ok && early === undefined && !isResend;
    if (isMeasurable) window.sample(bytesOf(calls), clock.now() - sentAt);

    const answered = this.#endCalls(calls, firstSeq, reply, isResend);
    if (answered === null) return false;

    // Ask again for the calls without a result. If their results did not fit into the reply, the servers have cached
    // them until the session's next request.
    if (answered < calls.length) {
      return this.#sendCommands({ calls: calls.slice(answered), firstSeq: firstSeq + answered }, hasMore);
    }

    if (this.#shouldEndSession && !hasMore && this.#isAcknowledged) await this.leave();
    return true;
  }

  /** Sends a request again in a form that avoids an error. @throws the error, if there is no such form */
  async #recover(error: unknown, request: Request, { isResend, hasMore }: Attempt): Promise<boolean> {
    // A RemoteError comes from a server, which may have applied the commands first. After a resend, they may have been
    // applied whatever the error is.
    if (error instanceof KvraftError) error.maybeApplied ||= isResend || error instanceof RemoteError;
    if (!(error instanceof EncodeError || isReplyTooLarge(error))) throw error;

    // A request that the transport cannot take has not left this process.
    if (!error.maybeApplied) for (const call of request.calls) call.wasSent = false;
    return this.#split(error, request, hasMore);
  }

  /**
   * Sends each half of a request separately, because one command or only their sum may have caused the error. A single
   * command fails with it. If the reply was too large, the servers have cached the results until the next request.
   */
  async #split(error: Error, { calls, firstSeq }: Request, hasMore: boolean): Promise<boolean> {
    if (calls.length <= 1) {
      for (const call of calls) fail(call, error);
      return true;
    }

    const half = calls.length >> 1;
    const isDone = await this.#sendCommands({ calls: calls.slice(0, half), firstSeq }, true);
    return isDone && this.#sendCommands({ calls: calls.slice(half), firstSeq: firstSeq + half }, hasMore);
  }

  /**
   * Ends the calls that a reply decides. Returns the number of results in the reply, or null if the reply decides
   * nothing and another server must be tried.
   * @throws SessionExpiredError, with which the batcher then fails all calls of the request.
   */
  #endCalls(calls: readonly Call[], firstSeq: number, reply: Reply | null, isResend: boolean): number | null {
    if (reply?.[0] === Status.expired) {
      // This copy of the request was not applied, but an earlier attempt or a network duplicate may have been. Retrying
      // in a new session could apply the commands twice, so the calls fail.
      this.#session = 0;
      for (const call of this.#pipeline.clear()) fail(call, new SessionExpiredError());
      throw new SessionExpiredError();
    }

    if (reply?.[0] === Status.denied) {
      // Nothing was applied, so there are no results. The caller resends the request without the denied commands.
      deny(calls, reply[DeniedReplyAt.denials], isResend);
      return 0;
    }
    if (reply?.[0] !== Status.ok) return null;

    // A reply acknowledges everything that was sent only if it answers the newest request, and has results. A leader
    // sends a reply without results to ask for a pipelined request again.
    const results = reply[OkReplyAt.answers] as readonly Result[];
    const isNewestRequest = firstSeq + calls.length === this.#nextSeq;
    this.#isAcknowledged = results.length > 0 && isNewestRequest;

    for (const [i, result] of results.entries()) {
      if (result === null) {
        fail(calls[i] as Call, new LostResultError(whyLost(reply, i)));
      } else {
        settle(calls[i] as Call, decodeResult(result));
      }
    }

    // The field that lists the open queries in other replies carries the leader's hint in a reply to commands.
    const hint = reply[OkReplyAt.open]?.[0];
    this.#followHint(hint);
    return results.length;
  }

  #followHint(hint: number | undefined): void {
    // Other sessions write too, and large requests of this session would delay them.
    if (hint === OTHERS_WRITE_HINT) this.options.window.resetRequestBytes();

    // Other clients are waiting for a session.
    if (hint === LEAVE_HINT) {
      this.#shouldEndSession = true;
      this.options.onSessionsScarce?.();
    }
  }

  get #mayHaveExpired(): boolean {
    return this.options.clock.now() - this.#sessionUsedAt > this.#idleTimeoutMs * IDLE_FRACTION;
  }

  #assignSequenceNumbers(request: Request): void {
    request.firstSeq = this.#nextSeq;
    this.#nextSeq += request.calls.length;
    this.#lastNumbered = request.calls.at(-1);
    this.#requestsSinceOverlap++;
    this.#noteOverlap(this.firstQueued);
  }

  /** Records an overlap if the client of the command `next` is still waiting for the last numbered command. */
  #noteOverlap(next: Call | undefined): void {
    const last = this.#lastNumbered;
    if (last?.isOver === false && last.owner === next?.owner) this.#requestsSinceOverlap = 0;
  }

  get #paysToPipeline(): boolean {
    return this.#requestsSinceOverlap < PIPELINED_REQUESTS && this.options.window.isLinkLong;
  }

  #shouldPipeline(request: Request): boolean {
    if (request !== this.#unsentRequest || !this.#pipeline.isEnabled) return false;
    return request.early !== undefined || this.hasLaterRequests || this.#paysToPipeline;
  }

  #sendUnpipelined({ calls, firstSeq }: Request): Promise<Reply | null> {
    markAsSent(calls);
    return this.send(this.options.methods.request, [this.#session, this.#token, firstSeq, slotsOf(calls)], calls);
  }

  /** Waits for the reply to the copy that the pipeline has sent, and meanwhile sends later requests behind it. */
  async #awaitPipelined({ calls }: Request, early: EarlyCopy): Promise<Reply | null> {
    let reply: Reply | null = null;
    try {
      // Given `early`, `send` transmits nothing and needs no arguments. It only applies the attempt's timeout.
      const replied = this.send(this.options.methods.request, null, calls, early);
      this.#fillPipeline();
      reply = await replied;
      return reply;
    } finally {
      this.#pipeline.endHead(reply);
    }
  }

  /** Sends queued commands behind the current request. Those that need a version check or a new session wait. */
  readonly #fillPipeline = (): void => {
    this.#isFillScheduled = false;
    if (this.#shouldEndSession || this.#mayHaveExpired || !this.#paysToPipeline) return;

    const { isTooNew } = this.#versions;
    for (let next = this.firstQueued; next !== undefined; next = this.firstQueued) {
      if (!this.#pipeline.hasRoom(next, this.hasFullRequest) || isTooNew(next)) return;
      const request = super.nextRequest(isTooNew);
      if (hasEnded(request)) continue;

      this.#sessionUsedAt = this.options.clock.now();
      this.#assignSequenceNumbers(request);
      this.#pipeline.push(request);
    }
  };

  /**
   * Drops a session that has been idle long enough to have expired. If its last request got no reply, the session is
   * ended first, or a delayed copy could be applied after later commands. Returns false if no server confirmed the end.
   */
  async #dropIdleSession(): Promise<boolean> {
    if (this.#session !== 0 && !this.#isAcknowledged) {
      const reply = await this.send(this.options.methods.endSession, [this.#session, this.#token]);
      if (reply?.[0] !== Status.ok && reply?.[0] !== Status.expired) return false;
    }
    this.#session = 0;
    return true;
  }

  /**
   * Ends the session now, and waits for the reply, because other clients may be waiting for a session. It follows
   * leader hints, but gives up if a server is silent or knows no leader.
   */
  async leave(): Promise<void> {
    this.#shouldEndSession = false;
    if (this.#session === 0) return;
    const args = [this.#session, this.#token];
    this.#session = 0;

    const { ends } = this.options.servers;
    for (let attempt = 0; attempt < ends.length; attempt++) {
      const reply = await this.send(this.options.methods.endSession, args);
      if (reply?.[0] !== Status.notLeader || reply[NotLeaderReplyAt.leader] === null) return;
      this.tryNextServer(EMPTY_REQUEST);
    }
  }

  /** Makes one attempt to open a session. Returns false if another server must be tried. */
  async #register(): Promise<boolean> {
    this.#nextToken ||= randomToken(this.#runtime);
    const token = this.#nextToken;
    const { clock, methods, window } = this.options;
    const sentAt = clock.now();
    const reply = await this.send(methods.register, [token], token);
    if (reply?.[0] !== Status.ok) return false;
    window.sample(0, clock.now() - sentAt);

    const [session, idleMs, mayPipeline] = reply[OkReplyAt.answers] as [number, number, boolean?];
    this.#session = session;
    this.#idleTimeoutMs = idleMs;
    if (mayPipeline === true) {
      this.#pipeline.enable(session, token);
    } else {
      this.#pipeline.disable();
    }
    this.#token = token;
    this.#nextToken = "";
    this.#nextSeq = 1;
    return true;
  }
}
