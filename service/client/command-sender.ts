// Makes one attempt of a request with commands: numbers them in the session (session.ts), sends them, and ends their
// calls with the results (call.ts). The session's numbers make a repeated attempt safe.
//
// A command's usual way is `attempt`, `#sendCommands` and `#sendUnpipelined`, and then rpc-sender.ts. If round trips
// are long, pipeline.ts sends requests before their turn. Their replies are still handled here, one after another.

import { RemoteError } from "../../labrpc/internal.js";
import { EncodeError, KvraftError } from "../../runtime/index.js";
import { LostResultError, SessionExpiredError } from "../errors.js";
import { whyLost } from "../lost-results.js";
import { DeniedReplyAt, LEAVE, OkReplyAt, OTHERS_WRITE, RefusedReplyAt, Status, type Reply } from "../messages.js";
import { decodeResult, type Result } from "../results.js";
import type { BatcherOptions } from "./batcher-options.js";
import { bytesOf, fail, markAsSent, settle, slotsOf, type Call } from "./call.js";
import type { EarlyCopy } from "./copy.js";
import type { Pipeline } from "./pipeline.js";
import { deny, isReplyTooLarge } from "./request-errors.js";
import { hasEnded, type Request } from "./request.js";
import type { Sender } from "./retry-loop.js";
import type { RpcSender } from "./rpc-sender.js";
import type { Session } from "./session.js";
import type { VersionCheck } from "./version-check.js";

/** On the wire, each hint of a leader is a list of one number. */
const [OTHERS_WRITE_HINT] = OTHERS_WRITE;
const [LEAVE_HINT] = LEAVE;

export class CommandSender implements Sender {
  readonly #rpc: RpcSender;
  readonly #session: Session;
  readonly #pipeline: Pipeline;
  readonly #versions: VersionCheck;
  readonly #options: BatcherOptions;

  constructor(rpc: RpcSender, session: Session, pipeline: Pipeline, versions: VersionCheck, options: BatcherOptions) {
    this.#rpc = rpc;
    this.#session = session;
    this.#pipeline = pipeline;
    this.#versions = versions;
    this.#options = options;
  }

  attempt(request: Request): Promise<boolean> {
    // A request that already has its sequence numbers must stay in its session.
    if (request.firstSeq !== 0) return this.#sendCommands(request);

    // A command `isTooNew` if it needs a higher state machine version than the cluster is known to run.
    if (this.#session.needsRenewal || request.calls.some(this.#versions.isTooNew)) return this.#prepareAndSend(request);
    this.#session.markUsed();
    return this.#numberAndSend(request);
  }

  /** Makes the first attempt of a request that must wait for a check of the cluster version, or for a new session. */
  async #prepareAndSend(request: Request): Promise<boolean> {
    if (request.calls.some(this.#versions.isTooNew)) {
      const isChecked = await this.#versions.check(request.calls);
      if (!isChecked) return false;
    }
    if (hasEnded(request)) return true;

    if (this.#session.needsRenewal) {
      const isRenewed = await this.#session.renew();
      if (!isRenewed) return false;
    } else {
      this.#session.markUsed();
    }
    return this.#numberAndSend(request);
  }

  #numberAndSend(request: Request): Promise<boolean> {
    this.#session.assignNumbers(request);
    this.#pipeline.onNumbered(request);
    return this.#sendCommands(request);
  }

  /**
   * Sends numbered commands once. Returns false if they must be retried, which keeps their session and their numbers.
   * `hasMore` means that the rest of a split request follows in the same session.
   */
  async #sendCommands(request: Request, hasMore = false): Promise<boolean> {
    if (hasEnded(request)) return true;
    const { calls, firstSeq } = request;
    const { clock, window } = this.#options;

    // `early` is undefined unless the pipeline sends the request. Its `isCopy` says whether it was sent before that.
    const early = this.#pipeline.beginHead(request);
    const isResend = early?.isCopy ?? calls.some((call) => call.wasSent);
    const sentAt = clock.now();
    this.#session.isAcknowledged = false;

    let reply: Reply | null;
    try {
      reply = await (early === undefined ? this.#sendUnpipelined(request) : this.#awaitPipelined(request, early));
    } catch (error) {
      return this.#recover(error, request, isResend, hasMore);
    }

    // "refused" means that no server's log accepts this request as an entry, for example because of its size. So no
    // earlier copy can have been committed either, and it is safe to send the commands in smaller requests.
    if (reply?.[0] === Status.refused) return this.#split(new EncodeError(reply[RefusedReplyAt.why]), request, hasMore);

    // The pipeline measures its own round trips. The reply to a resend may belong to an earlier copy.
    const isMeasurable = reply?.[0] === Status.ok && early === undefined && !isResend;
    if (isMeasurable) window.sample(bytesOf(calls), clock.now() - sentAt);

    const answered = this.#endCalls(request, reply, isResend);
    if (answered === null) return false;

    // Ask again for the calls without a result. If their results did not fit into the reply, the servers have cached
    // them until the session's next request.
    if (answered < calls.length) {
      return this.#sendCommands({ calls: calls.slice(answered), firstSeq: firstSeq + answered }, hasMore);
    }

    if (this.#session.shouldLeave && !hasMore && this.#session.isAcknowledged) await this.#session.leave();
    return true;
  }

  #sendUnpipelined({ calls, firstSeq }: Request): Promise<Reply | null> {
    const { id, token } = this.#session;
    markAsSent(calls);
    return this.#rpc.send(this.#options.methods.request, [id, token, firstSeq, slotsOf(calls)], calls);
  }

  /** Waits for the reply to the copy that the pipeline has sent, and meanwhile sends later requests behind it. */
  async #awaitPipelined({ calls }: Request, early: EarlyCopy): Promise<Reply | null> {
    let reply: Reply | null = null;
    try {
      // Given `early`, `send` transmits nothing and needs no arguments. It only applies the attempt's timeout.
      const replied = this.#rpc.send(this.#options.methods.request, null, calls, early);
      this.#pipeline.fill();
      reply = await replied;
      return reply;
    } finally {
      this.#pipeline.endHead(reply);
    }
  }

  /**
   * Ends the calls that a reply decides. Returns the number of results in the reply, or null if the reply decides
   * nothing and another server must be tried.
   * @throws SessionExpiredError, with which the retry loop then fails all calls of the request.
   */
  #endCalls(request: Request, reply: Reply | null, isResend: boolean): number | null {
    const { calls } = request;
    if (reply?.[0] === Status.expired) {
      // This copy of the request was not applied, but an earlier attempt or a network duplicate may have been. Retrying
      // in a new session could apply the commands twice, so the calls fail.
      this.#session.id = 0;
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
    this.#session.isAcknowledged = results.length > 0 && this.#session.hasHighestNumbers(request);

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
    if (hint === OTHERS_WRITE_HINT) this.#options.window.requestSize.reset();

    // Other clients are waiting for a session.
    if (hint === LEAVE_HINT) {
      this.#session.shouldLeave = true;
      this.#options.onSessionsScarce?.();
    }
  }

  /** Sends a request again in a form that avoids an error. @throws the error, if there is no such form */
  async #recover(error: unknown, request: Request, isResend: boolean, hasMore: boolean): Promise<boolean> {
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
}
