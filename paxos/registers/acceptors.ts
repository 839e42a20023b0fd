// The client side of the acceptors' RPCs in single-decree Paxos, for `Proposer` and `PaxosKV`. Each request is about a
// key, or about a register.

import { InvalidArgumentError, type Clock } from "../../runtime/index.js";
import type { ClientEnd } from "../../labrpc/internal.js";
import { BadMessageError } from "../../consensus/index.js";
import type { Ballot } from "./ballot.js";
import { QuorumFailedError, TrimmedError } from "./errors.js";
import { nameOf, type Method, type Register, type Trimmed } from "./messages.js";
import { isReplyTo } from "./replies.js";

/** A request stops waiting for an acceptor after this long. */
const RPC_TIMEOUT_MS = 1000;

/** The outcome of a broadcast: the replies in order of arrival, and the errors that other acceptors returned. */
export interface Responses<Reply> {
  readonly replies: readonly Reply[];
  readonly errors: readonly Error[];
}

/** Sends requests to a set of acceptors and waits for a quorum. Any two quorums intersect. */
export class Acceptors {
  readonly ends: readonly ClientEnd[];
  readonly quorum: number;
  readonly #clock: Clock;

  /**
   * @throws InvalidArgumentError if there are no acceptors, or the quorum is not a majority or exceeds their number.
   */
  constructor(ends: readonly ClientEnd[], clock: Clock, quorum = Math.floor(ends.length / 2) + 1) {
    checkEnds(ends);
    if (!Number.isSafeInteger(quorum) || quorum > ends.length || 2 * quorum <= ends.length) {
      const least = Math.floor(ends.length / 2) + 1;
      throw new InvalidArgumentError(
        `the quorum of ${ends.length} acceptors must be from ${least} to ${ends.length}, not ${String(quorum)}: ` +
          `any two quorums must have an acceptor in common`,
      );
    }
    this.ends = ends;
    this.quorum = quorum;
    this.#clock = clock;
  }

  /**
   * Sends a request to all acceptors, and waits until `isDecided`, until none is outstanding, or until the RPC timeout.
   * `isDecided` is called after each response with the number outstanding, so a slow acceptor need not delay the
   * result. A null from the network is not a reply.
   */
  broadcast<Reply>(
    method: Method,
    args: unknown,
    isDecided: (replies: readonly Reply[], left: number) => boolean,
    ends = this.ends,
  ): Promise<Responses<Reply>> {
    checkEnds(ends);
    return new Promise((resolve) => {
      const replies: Reply[] = [];
      const errors: Error[] = [];
      let left = ends.length;
      const finish = (): void => {
        this.#clock.clearTimeout(timer);
        // A negative count marks the broadcast as finished, so that later responses are ignored.
        left = -1;
        resolve({ replies, errors });
      };
      const timer = this.#clock.setTimeout(finish, RPC_TIMEOUT_MS);
      const onResponse = (reply: Reply | null, error?: Error): void => {
        if (left < 0) return;
        left--;
        if (error) errors.push(error);
        if (reply !== null) replies.push(reply);
        if (left === 0 || isDecided(replies, left)) finish();
      };
      for (const end of ends) {
        end.call<Reply>(method, args).then(
          (reply) =>
            reply === null || isReplyTo(method, reply) ? onResponse(reply) : onResponse(null, malformedReply(method)),
          (error: unknown) => onResponse(null, error as Error),
        );
      }
    });
  }

  /** Sends a request to all acceptors and waits for a quorum of replies. */
  callQuorum<Reply>(method: Method, args: unknown): Promise<Responses<Reply>> {
    return this.broadcast<Reply>(method, args, (replies) => replies.length >= this.quorum);
  }

  /**
   * Returns the replies after checking them for permanent failures. `register` and `maybeApplied` go into the errors.
   * @throws TrimmedError if the register's version was dropped; QuorumFailedError if errors alone rule out a quorum.
   * Those errors come from the acceptors, not the network, so a retry would not help.
   */
  untrimmed<Reply>(register: string, responses: Responses<Reply | Trimmed>, maybeApplied: boolean): Reply[] {
    const { replies, errors } = responses;
    const trimmed = replies.find(isTrimmed);
    if (trimmed) throw new TrimmedError(register, trimmed.trimmedBelow, maybeApplied);
    if (this.ends.length - errors.length < this.quorum) {
      throw new QuorumFailedError(errors, this.ends.length, maybeApplied);
    }
    return replies as Reply[];
  }

  /** Sends a request about a register, and waits until a quorum agrees or no longer can. */
  async seekQuorum<Reply>(
    method: Method,
    args: Register & { readonly ballot: Ballot },
    agrees: (reply: Reply) => boolean,
    maybeApplied: boolean,
    ends?: readonly ClientEnd[],
  ): Promise<Reply[]> {
    const { quorum } = this;
    const isDecided = (replies: readonly (Reply | Trimmed)[], left: number): boolean => {
      const agreed = replies.filter((reply) => !isTrimmed(reply) && agrees(reply)).length;
      // Even after a refusal, wait for a quorum of replies. Together they show every ballot that won a quorum, so the
      // next attempt is high enough.
      return agreed >= quorum || (agreed + left < quorum && replies.length >= quorum) || replies.some(isTrimmed);
    };
    const responses = await this.broadcast(method, args, isDecided, ends);
    return this.untrimmed<Reply>(nameOf(args), responses, maybeApplied);
  }

  /** Sends a best-effort message to all acceptors without waiting for replies. */
  notify(method: Method, args: unknown): void {
    for (const end of this.ends) end.call(method, args).catch(() => {});
  }
}

function isTrimmed(reply: unknown): reply is Trimmed {
  return (reply as Partial<Trimmed>).trimmedBelow !== undefined;
}

function malformedReply(method: Method): BadMessageError {
  return new BadMessageError(`malformed reply to ${method}; check that the server is an acceptor of this version`);
}

/** Validates the list of acceptors. A duplicate would have its vote counted twice. */
function checkEnds(ends: readonly ClientEnd[]): void {
  if (!Array.isArray(ends) || ends.length === 0) {
    throw new InvalidArgumentError("acceptors must be a non-empty array");
  }
  if (new Set(ends).size < ends.length) throw new InvalidArgumentError("acceptors must not contain duplicates");
}
