// The client's half of exactly-once (dissertation §6.3). A session is lab 3's client id, and a sequence number its
// request id.
//
// A client cannot tell a lost request from a lost reply. So a command is numbered once, and every retry has the same
// session and number, by which the servers recognize it (service/server/dedup.ts). For the same reason, a command that
// was sent never moves to a new session. If its session has expired, the command fails with an unknown outcome.
//
// Example: session 7 sends two appends as numbers 4 and 5, and the leader commits them and dies. The retry brings 4 and
// 5 to the next leader, which applies neither again, and returns their cached results.
//
// `attempt` makes one try. The loop around it is in batcher.ts.

import { EncodeError, KvraftError, type Runtime } from "../../runtime/index.js";
import { RemoteError } from "../../labrpc/internal.js";
import { whyLost } from "../lost-results.js";
import { decodeResult, type Result } from "../results.js";
import { bytesOf, fail, settle, slotsToSend, type Call } from "./call.js";
import type { EarlyCopy } from "./copy.js";
import { randomToken } from "../entries.js";
import { LostAnswerError, NotPermittedError, SessionExpiredError, VersionError } from "../errors.js";
import { hasEnded, Batcher, type BatcherOptions, type Request } from "./batcher.js";
import {
  DeniedReplyAt,
  HANDLER_FAILED,
  LEAVE,
  NotLeaderReplyAt,
  OkReplyAt,
  OTHERS_WRITE,
  RefusedReplyAt,
  Status,
  type Denial,
  type Reply,
} from "../messages.js";
import { Pipeline } from "./pipeline.js";
import { VersionCheck } from "./version-check.js";

/**
 * An idle session may have been evicted, and a command sent in it could only fail. So after this fraction of the
 * session's idle timeout, the next command opens a new session.
 */
const IDLE_FRACTION = 1 / 3;
/**
 * Commands overlap if a client makes one while its previous one is pending. A request is pipelined if it is sent
 * without awaiting the replies to earlier ones. The batcher does that only for this many requests after the last
 * overlap, because a pipelined request cannot share a log entry with those of other sessions.
 */
const PIPELINED_REQUESTS = 16;
const EMPTY_REQUEST: Request = { calls: [], firstSeq: 0 };

/**
 * How a request was sent. `isCopy` means that one of its commands had been sent before, and `hasMore` that it is an
 * earlier part of a split request.
 */
type Attempt = Readonly<Record<"isPipelined" | "isCopy" | "hasMore", boolean>>;

/**
 * Batches commands in a client session, so that each is applied exactly once and in the order in which it was added.
 */
export class CommandBatcher extends Batcher {
  /** @internal */
  protected override readonly requestKind = "command";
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
  #shouldRelease = false;
  /** Whether the last request got its reply. If so, the servers treat any delayed copy of a request as a duplicate. */
  #isAcknowledged = true;
  #sessionUsedAt = 0;
  #sessionIdleMs = 0;
  readonly #pipeline = new Pipeline(this.options);
  /** The current request, until its commands have been sent for the first time. Only that attempt is pipelined. */
  #fresh: Request | undefined;
  /** The command that got the highest sequence number. */
  #newest: Call | undefined;
  #requestsSinceOverlap = Infinity;
  /** Whether `#fillPipeline` is scheduled for the end of this tick. */
  #isFillDue = false;

  constructor(options: BatcherOptions, runtime: Runtime) {
    super(options);
    this.#runtime = runtime;
  }

  override get needsSession(): boolean {
    return this.#session === 0;
  }

  /**
   * Makes the next request open a new session. The request in flight keeps its own, because it may have been applied.
   */
  retireSession(): void {
    this.#sessionUsedAt = -Infinity;
  }

  /** @internal Ends the session after the current request, or at once if there is none. */
  releaseSession(): void {
    if (!this.isIdle) this.#shouldRelease = true;
    if (!this.isIdle || this.needsSession || !this.#isAcknowledged) return;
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
    if (this.#isFillDue || !this.#pipeline.isOpen) return;
    this.#isFillDue = true;
    this.atTurnEnd(this.#fillPipeline);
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
    this.#fresh = this.#pipeline.shift() ?? super.nextRequest();
    return this.#fresh;
  }

  protected attempt(request: Request): Promise<boolean> {
    // A request that already has its sequence numbers must stay in its session.
    if (request.firstSeq !== 0) return this.#request(request);
    if (this.needsSession || this.#mayHaveExpired || request.calls.some(this.#versions.isTooNew)) {
      return this.#openSessionFor(request);
    }
    this.#sessionUsedAt = this.options.clock.now();
    this.#number(request);
    return this.#request(request);
  }

  /** Makes the first attempt of a request that must wait for a check of the cluster version, or for a new session. */
  async #openSessionFor(request: Request): Promise<boolean> {
    if (request.calls.some(this.#versions.isTooNew) && !(await this.#versions.check(request.calls))) return false;
    if (hasEnded(request)) return true;
    const now = this.options.clock.now();
    if (this.#mayHaveExpired && !(await this.#abandon())) return false;
    this.#sessionUsedAt = now;
    if (this.needsSession && !(await this.#register())) return false;
    this.#number(request);
    return this.#request(request);
  }

  /**
   * Sends numbered commands once. Returns false if they must be retried, which keeps their session and their numbers.
   * `hasMore` means that the rest of a split request follows in the same session.
   */
  async #request(request: Request, hasMore = false): Promise<boolean> {
    if (hasEnded(request)) return true;
    const { calls, firstSeq } = request;
    const { clock, window } = this.options;
    // `early` is the copy of the request that the pipeline sends, possibly before the request's turn has come.
    const early = this.#shouldPipeline(request) ? this.#pipeline.open(request) : undefined;
    this.#fresh = undefined;
    const isCopy = early?.isCopy ?? calls.some((call) => call.wasSent);
    const sentAt = clock.now();
    this.#isAcknowledged = false;
    let reply: Reply | null;
    try {
      reply = await (early === undefined ? this.#sendAlone(request) : this.#awaitEarly(request, early));
    } catch (error) {
      return this.#recover(error, request, { isPipelined: early !== undefined, isCopy, hasMore });
    }
    // "refused" means that the log cannot take this request as an entry. So no earlier copy was applied either: a
    // leader holds every committed entry, and its log could not have taken such an entry from another leader.
    if (reply?.[0] === Status.refused) return this.#split(new EncodeError(reply[RefusedReplyAt.why]), request, hasMore);
    if (reply?.[0] === Status.ok && early === undefined && !isCopy) window.sample(bytesOf(calls), clock.now() - sentAt);
    const answered = this.#settle(calls, firstSeq, reply, isCopy);
    if (answered === null) return false;
    // The reply may hold only the first results. The servers cache the rest until the next request.
    if (answered < calls.length) {
      return this.#request({ calls: calls.slice(answered), firstSeq: firstSeq + answered }, hasMore);
    }
    if (this.#shouldRelease && !hasMore && this.#isAcknowledged) await this.leave();
    return true;
  }

  /** Sends a request again in a form that avoids an error. @throws the error, if there is no such form */
  async #recover(error: unknown, request: Request, { isPipelined, isCopy, hasMore }: Attempt): Promise<boolean> {
    if (isPipelined && error instanceof RemoteError && !isReplyTooLarge(error)) {
      // The new leader may run an earlier release, which cannot take pipelined requests. So turn pipelining off for
      // this session, and resend. If the error has another cause, it will occur again.
      this.#pipeline.session = null;
      return this.#request(request);
    }
    // The commands may have been applied if this copy failed on the server, or if an earlier copy was sent.
    if (error instanceof KvraftError) error.maybeApplied ||= isCopy || error instanceof RemoteError;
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
    const isDone = await this.#request({ calls: calls.slice(0, half), firstSeq }, true);
    return isDone && this.#request({ calls: calls.slice(half), firstSeq: firstSeq + half }, hasMore);
  }

  /** Ends the calls that a reply decides. Returns the number of its results, or null if it is not a leader's reply. */
  #settle(calls: readonly Call[], firstSeq: number, reply: Reply | null, isCopy: boolean): number | null {
    if (reply?.[0] === Status.expired) {
      // This copy of the request was not applied, but an earlier attempt or a network duplicate may have been. Retrying
      // in a new session could apply the commands twice, so the calls fail.
      this.#session = 0;
      for (const call of this.#pipeline.clear()) fail(call, new SessionExpiredError());
      throw new SessionExpiredError();
    }
    if (reply?.[0] === Status.denied) {
      deny(calls, reply[DeniedReplyAt.denials], isCopy);
      return 0;
    }
    if (reply?.[0] !== Status.ok) return null;
    const results = reply[OkReplyAt.answers] as readonly Result[];
    this.#isAcknowledged = results.length > 0 && firstSeq + calls.length === this.#nextSeq;
    for (const [i, result] of results.entries()) {
      if (result === null) {
        fail(calls[i] as Call, new LostAnswerError(whyLost(reply, i)));
      } else {
        settle(calls[i] as Call, decodeResult(result));
      }
    }
    const mark = reply[OkReplyAt.open]?.[0];
    if (mark === OTHERS_WRITE[0]) this.options.window.resetRequestBytes();
    // `LEAVE` asks this client to end its session, because other clients are waiting for one.
    if (mark === LEAVE[0]) {
      this.#shouldRelease = true;
      this.options.onSessionsScarce?.();
    }
    return results.length;
  }

  get #mayHaveExpired(): boolean {
    return this.options.clock.now() - this.#sessionUsedAt > this.#sessionIdleMs * IDLE_FRACTION;
  }

  /** Assigns the session's next sequence numbers to the commands of a request. */
  #number(request: Request): void {
    request.firstSeq = this.#nextSeq;
    this.#nextSeq += request.calls.length;
    this.#newest = request.calls.at(-1);
    this.#requestsSinceOverlap++;
    this.#noteOverlap(this.firstQueued);
  }

  #noteOverlap(next: Call | undefined): void {
    if (this.#newest?.isOver === false && this.#newest.owner === next?.owner) this.#requestsSinceOverlap = 0;
  }

  get #paysToPipeline(): boolean {
    return this.#requestsSinceOverlap < PIPELINED_REQUESTS && this.options.window.isLinkLong;
  }

  #shouldPipeline(request: Request): boolean {
    if (request !== this.#fresh || this.#pipeline.session === null) return false;
    return request.early !== undefined || this.hasLaterRequests || this.#paysToPipeline;
  }

  #sendAlone({ calls, firstSeq }: Request): Promise<Reply | null> {
    return this.send(this.options.methods.request, [this.#session, this.#token, firstSeq, slotsToSend(calls)], calls);
  }

  async #awaitEarly({ calls }: Request, early: EarlyCopy): Promise<Reply | null> {
    let reply: Reply | null = null;
    try {
      const replied = this.send(this.options.methods.request, null, calls, early);
      this.#fillPipeline();
      reply = await replied;
      return reply;
    } finally {
      this.#pipeline.close(reply);
    }
  }

  /** Sends queued commands behind the current request. Those that need a version check or a new session wait. */
  readonly #fillPipeline = (): void => {
    this.#isFillDue = false;
    if (this.#shouldRelease || this.#mayHaveExpired || !this.#paysToPipeline) return;
    const { isTooNew } = this.#versions;
    for (let next = this.firstQueued; next !== undefined; next = this.firstQueued) {
      if (!this.#pipeline.hasRoom(next, this.hasFullRequest) || isTooNew(next)) return;
      const request = super.nextRequest(isTooNew);
      if (hasEnded(request)) continue;
      this.#sessionUsedAt = this.options.clock.now();
      this.#number(request);
      this.#pipeline.push(request);
    }
  };

  /**
   * Drops a session that has been idle long enough to have expired. If its last request got no reply, the session is
   * ended first, or a delayed copy could be applied after later commands. Returns false if no server confirmed the end.
   */
  async #abandon(): Promise<boolean> {
    if (this.#session !== 0 && !this.#isAcknowledged) {
      const reply = await this.send(this.options.methods.endSession, [this.#session, this.#token]);
      if (reply?.[0] !== Status.ok && reply?.[0] !== Status.expired) return false;
    }
    this.#session = 0;
    return true;
  }

  /** Ends the session on the leader, if one is known, because other clients may be waiting for a session. */
  async leave(): Promise<void> {
    this.#shouldRelease = false;
    if (this.#session === 0) return;
    const args = [this.#session, this.#token];
    this.#session = 0;
    for (const _ of this.options.servers.ends) {
      const reply = await this.send(this.options.methods.endSession, args);
      if (reply?.[0] !== Status.notLeader || reply[NotLeaderReplyAt.leader] === null) return;
      this.tryNextServer(EMPTY_REQUEST);
    }
  }

  async #register(): Promise<boolean> {
    const token = (this.#nextToken ||= randomToken(this.#runtime));
    const { clock, methods, window } = this.options;
    const sentAt = clock.now();
    const reply = await this.send(methods.register, [token], token);
    if (reply?.[0] !== Status.ok) return false;
    window.sample(0, clock.now() - sentAt);
    const [session, idleMs, mayPipeline] = reply[OkReplyAt.answers] as [number, number, boolean?];
    this.#session = session;
    this.#sessionIdleMs = idleMs;
    this.#pipeline.session = mayPipeline === true ? [session, token] : null;
    this.#token = token;
    this.#nextToken = "";
    this.#nextSeq = 1;
    return true;
  }
}

/**
 * Fails the calls that the server denied. `isCopy` means that an earlier copy may have been applied while the caller
 * still had permission.
 */
export function deny(calls: readonly Call[], denials: readonly Denial[], isCopy: boolean): void {
  for (const [index, why, isVersion, code] of denials) {
    // A string in `isVersion` is the code of a temporary condition. `code` is set if no caller may ever make such a
    // call.
    const usual = isVersion === true ? VersionError : NotPermittedError;
    const named = typeof isVersion === "string" ? isVersion : code;
    let error: KvraftError;
    if (named === undefined) {
      error = new usual(why);
    } else {
      error = named === HANDLER_FAILED ? new RemoteError(named, why) : new KvraftError(named, why);
    }
    error.maybeApplied = isCopy && code === undefined;
    fail(calls[index] as Call, error);
  }
}

/** Returns whether a single call of a batch may have caused this error. */
export function mayBeCausedByOneCall(error: unknown): error is KvraftError {
  if (error instanceof EncodeError) return true;
  return isReplyTooLarge(error) || (error instanceof RemoteError && error.code === HANDLER_FAILED);
}

/** Returns whether the error means that the results do not fit into one message. */
export function isReplyTooLarge(error: unknown): error is RemoteError {
  return error instanceof RemoteError && error.code === "BAD_REPLY";
}
