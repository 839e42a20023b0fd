// Makes one attempt of a request with reads (queries). A query changes nothing, so unlike a command it needs no
// session and no sequence number, and a retry is always safe.
//
// The queries of one event-loop tick share one "Ask" RPC. The leader answers them in order, but may leave some *open*,
// because their results will take long or are large. The client resends each open query alone, as a long poll.
//
// The request leaves through rpc-sender.ts.

import { RemoteError } from "../../labrpc/internal.js";
import { EncodeError } from "../../runtime/index.js";
import { decodeResult } from "../results.js";
import { fail, settle, type Call, type CallQueue } from "./call.js";
import { deny, isReplyTooLarge, mayBeCausedByOneCall } from "./request-errors.js";
import type { BatcherOptions } from "./batcher-options.js";
import type { Sender } from "./retry-loop.js";
import type { RpcSender } from "./rpc-sender.js";
import { hasEnded, type Request } from "./request.js";
import { DeniedReplyAt, OkReplyAt, Status, type Reply } from "../messages.js";
import { VersionCheck } from "./version-check.js";

/**
 * Returns the arguments of a request. A service whose query takes no argument is asked with `undefined`, which a list
 * cannot hold on the wire. So such a query is sent as null, and a third argument lists the positions of those queries.
 */
function argsOf(calls: readonly Call[], kind: "plain" | "longPoll"): unknown[] {
  // A plain read sends null. A server of 0.14.0 refuses false.
  const longPollFlag = kind === "longPoll" ? true : null;

  const queries = calls.map(({ what }) => what);
  if (!queries.includes(undefined)) return [queries, longPollFlag];
  const absent = [...queries.keys()].filter((position) => queries[position] === undefined);
  return [queries.map((query) => query ?? null), longPollFlag, absent];
}

export class QuerySender implements Sender {
  readonly #batcher: CallQueue;
  readonly #rpc: RpcSender;
  readonly #method: string;
  readonly #versions: VersionCheck;

  constructor(batcher: CallQueue, rpc: RpcSender, options: BatcherOptions) {
    this.#batcher = batcher;
    this.#rpc = rpc;
    this.#method = options.methods.ask;
    this.#versions = new VersionCheck(rpc, options);
  }

  async attempt(request: Request): Promise<boolean> {
    if (request.calls.some(this.#versions.isTooNew)) {
      const isChecked = await this.#versions.check(request.calls);
      if (!isChecked) return false;
    }

    // Skip the queries that have ended, and those that were resent as long polls. A call's `carrier` is its batcher.
    const isStillOurs = (call: Call): boolean => !call.isOver && call.carrier === this.#batcher;
    if (!request.calls.every(isStillOurs)) request.calls = request.calls.filter(isStillOurs);
    if (request.calls.length === 0) return true;

    let reply: Reply | null;
    try {
      reply = await this.#rpc.send(this.#method, argsOf(request.calls, "plain"), request.calls);
    } catch (error) {
      const { calls } = request;
      const isSingle = calls.length <= 1;
      if (isSingle && isReplyTooLarge(error)) {
        resendAlone(calls[0] as Call);
        return true;
      }
      if (isSingle || !mayBeCausedByOneCall(error)) throw error;

      // A single query may have caused the error, so bisect the batch to let the others succeed.
      const half = calls.length >> 1;
      for (const subset of [calls.slice(0, half), calls.slice(half)]) {
        const isFinished = await this.#attemptSubset({ calls: subset, firstSeq: 0 });
        if (!isFinished) return false;
      }
      return true;
    }

    // A denial answers no query, so the permitted ones are sent again.
    if (reply?.[0] === Status.denied) {
      deny(request.calls, reply[DeniedReplyAt.denials], /* mayHaveBeenApplied */ false);
      return hasEnded(request) || this.attempt(request);
    }
    if (reply?.[0] !== Status.ok) return false;

    const results = reply[OkReplyAt.answers];
    const openIndexes = reply[OkReplyAt.open];
    for (const [i, result] of results.entries()) {
      const call = request.calls[i] as Call;
      if (openIndexes?.includes(i) === true) {
        resendAlone(call);
      } else {
        settle(call, decodeResult(result));
      }
    }

    // The reply holds only as many results as fit into one message. Ask again for the rest.
    request.calls = request.calls.slice(results.length);
    return request.calls.length === 0 || this.attempt(request);
  }

  /** Like `attempt`, for a part of a request. An error that its queries may have caused fails only those queries. */
  async #attemptSubset(request: Request): Promise<boolean> {
    try {
      return await this.attempt(request);
    } catch (error) {
      if (!(error instanceof RemoteError || error instanceof EncodeError)) throw error;
      for (const call of request.calls) fail(call, error);
      return true;
    }
  }
}

/** Asks the query's client, its `owner`, to resend it as a long poll, alone in a request. */
function resendAlone(query: Call): void {
  query.owner.onAlone(query);
}

/**
 * Sends a long poll: one query, whose result may take long or be large. A thousand watches
 * are a thousand long polls, and every young-generation garbage collection copies all that they hold. So this class
 * uses no async function, and creates its one callback in advance instead of for each attempt.
 */
export class LongPollSender implements Sender {
  readonly #rpc: RpcSender;
  readonly #method: string;
  #calls: readonly Call[] = [];

  constructor(rpc: RpcSender, options: BatcherOptions) {
    this.#rpc = rpc;
    this.#method = options.methods.ask;
  }

  attempt({ calls }: Request): Promise<boolean> {
    this.#calls = calls;
    return this.#rpc.send(this.#method, argsOf(calls, "longPoll"), calls).then(this.#onPollReply);
  }

  readonly #onPollReply = (reply: Reply | null): boolean => {
    if (reply?.[0] === Status.ok) {
      settle(this.#calls[0] as Call, decodeResult(reply[OkReplyAt.answers][0]));
    } else if (reply?.[0] === Status.denied) {
      deny(this.#calls, reply[DeniedReplyAt.denials], /* mayHaveBeenApplied */ false);
    } else {
      return false;
    }
    return true;
  };
}
