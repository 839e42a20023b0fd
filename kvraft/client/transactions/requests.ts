// Sends the reads and commits of one transaction through the Clerk's client. Each read is noted in the transaction's
// `order`, so that the Clerk's later writes of its key wait for the transaction.
//
// The client *holds* a request, and does not send it yet, while an earlier call of the Clerk on the same keys is in
// flight (service/client/order/key-order.ts). The `Contender` hears of such waits. Two checks spare the log a commit
// that is bound to fail: a read may have missed a write of this Clerk (contention/stale-reads.ts), or an earlier
// transaction may change what a held commit has read (contention/held-commits.ts).

import type { Call, InternalCallOptions, Span as KeysAndPrefixes } from "../../../service/internal.js";
import { isIncrementRefusal, OpAt, QueryKind, TransactionAt } from "../../commands.js";
import type { Compacted, EntryResult, ListResult, Refusal, ResultOf } from "../../commands.js";
import { accepted, onlyKeyOf, query, submit } from "../calls.js";
import { listQueryOf, type Range } from "../ranges/ranges.js";
import { keysThatNeedTurns, type Commit } from "./commit.js";
import type { Contender } from "./contention/contender.js";
import type { TransactionContext } from "./interfaces.js";
import { StaleReads } from "./contention/stale-reads.js";
import type { TransactionOrder } from "./transaction-order.js";
import { errorOfIncrement } from "./write-buffer.js";

/** The name of the Clerk's method, for error messages. */
export const CALL_NAME = "transaction";

export class Requests {
  /** The key of the latest request. In a sharded store, it tells which shard a timeout is about. */
  lastKey: string | undefined;
  readonly #context: TransactionContext;
  readonly #signal: AbortSignal | undefined;
  readonly #order: TransactionOrder;
  readonly #contender: Contender;
  /**
   * The first key that the attempt has read. In a sharded store, all keys of the attempt must be in the same *folder*,
   * which is the text before a key's first "/".
   */
  #route: string | undefined;
  #staleReads = new StaleReads();
  /** The client's record of the latest request, which `#onBegin` gets before `query` or `submit` returns. */
  #lastCall: Call | undefined;

  constructor(
    context: TransactionContext,
    signal: AbortSignal | undefined,
    order: TransactionOrder,
    contender: Contender,
  ) {
    this.#context = context;
    this.#signal = signal;
    this.#order = order;
    this.#contender = contender;
  }

  readKey(key: string, revision: number): Promise<EntryResult | Compacted> {
    this.#route ??= key;
    this.lastKey = key;

    const read = query(this.#context.client, [QueryKind.entry, key, revision], this.#optionsFor(key));
    if (this.#heldCall() !== undefined) this.#contender.onHeld([key]);
    const result = this.#staleReads.track(key, revision, this.#order.claim.followsWrite(key), read);
    return this.#order.trackRead(key, /* isPrefix */ false, result);
  }

  readPage(range: Range, revision: number): Promise<ListResult | Compacted> {
    const [prefix] = range.span;
    this.#route ??= prefix;
    this.lastKey = prefix;

    const options = this.#optionsFor(/* key */ undefined, { keys: [], prefixes: [prefix] });
    const page = query(this.#context.client, listQueryOf(range, revision), options);
    if (this.#heldCall() !== undefined) this.#contender.onRangeHeld(prefix);
    return this.#order.trackRead(prefix, /* isPrefix */ true, page);
  }

  /** Resolves to the revision of the commit, or to null if the transaction must run again. */
  async commit(commit: Commit): Promise<number | null> {
    const { conditions, writes, command } = commit;
    const ops = command[TransactionAt.thenOps];
    this.lastKey = ops[0]?.[OpAt.key];

    const decision = this.#contender.prepareCommit(conditions, keysThatNeedTurns(commit), this.#staleReads.isStale);
    if (decision !== "send") return null;

    const result = await this.#send(commit);
    if (result === null) return null;
    this.#contender.onCommitAnswered();

    if (isIncrementRefusal(result)) throw errorOfIncrement(writes, result);
    const [isCommitted, revision] = accepted(CALL_NAME, onlyKeyOf(ops), result);
    if (!isCommitted) return null;
    this.#context.contention.heldCommits.cancelReadersOf(ops);
    return revision;
  }

  /** Resolves to the store's result, or to null if the commit was cancelled while it was held. */
  #send({ conditions, command, span }: Commit): Promise<ResultOf<Commit["command"]> | Refusal | null> {
    const { client, contention } = this.#context;
    const sent = submit(client, command, this.#optionsFor(/* key */ undefined, span));
    const call = this.#heldCall();
    if (call !== undefined) this.#contender.onHeld(span.keys, call);
    this.#contender.onCommitSent();
    // The contender may have ended calls of its locks, and the commit may have waited only for those.
    const result = call?.isHeld === true ? contention.heldCommits.track(call, conditions, sent) : sent;

    // A commit without conditions cannot conflict, and so is never retried. The Clerk's later writes may follow it
    // at once, and share its disk sync.
    if (conditions.length === 0) this.#order.claim.yieldKeys();
    return result;
  }

  resetForNextAttempt(): void {
    this.#route = undefined;
    this.#staleReads = new StaleReads();
  }

  /** Returns the options for a request on one `key`, or on the keys and prefixes of `span`. */
  #optionsFor(key?: string, span?: KeysAndPrefixes): InternalCallOptions {
    return {
      name: CALL_NAME,
      key,
      span,
      route: this.#route,
      claim: this.#order.claim,
      // The client accepts the request even if it has begun to close since the transaction began.
      isTracked: true,
      signal: this.#signal,
      onBegin: this.#onBegin,
    } as InternalCallOptions;
  }

  readonly #onBegin = (call: Call): void => {
    this.#lastCall = call;
  };

  /** Returns the request that was just made, if the client holds it. */
  #heldCall(): Call | undefined {
    return this.#lastCall?.isHeld === true ? this.#lastCall : undefined;
  }
}
