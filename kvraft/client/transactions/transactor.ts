// Connects the attempts of a transaction (transaction.ts) to the clerk's requests, its call order and its contention
// locks.
//
// An attempt reads at one revision, and commits with one command that checks those reads. That alone makes transactions
// correct. The helpers here keep the order of the clerk's calls, and avoid wasted work:
// - `TransactionOrder` reserves the transaction's place among its own clerk's calls. A request that has to wait for an
//   earlier call of the clerk, and so has not been sent yet, is *held*.
// - `Contender` queues the transaction behind those of other clerks after repeated conflicts.
// - `StaleReads` notices that a read has missed a write of this clerk, so that the commit would fail.
// - `HeldCommits` cancels a held commit when an earlier transaction changes a key that it has read.
// - `SelfConflicts` fails a transaction whose own function makes each of its commits fail.

import { Internal, KeySet, within } from "../../../runtime/index.js";
import type { CallOptions, Runtime, Stall } from "../../../runtime/index.js";
import type { Call, InternalCallOptions, Span as KeysAndPrefixes } from "../../../service/internal.js";
import { isIncrementRefusal, OpAt, OpKind, QueryKind } from "../../commands.js";
import type { Compacted, Condition, EntryResult, ListResult, RangeCondition, SimpleOp } from "../../commands.js";
import { checkTransactionBytes } from "../request-size.js";
import type { TransactionOptions } from "../call-options.js";
import { accepted, onlyKeyOf, query, submit, type StoreClient } from "../calls.js";
import { Contender } from "./contention.js";
import type { SharedContention } from "./shared-contention.js";
import { listQueryOf, type Range } from "../ranges/ranges.js";
import { SelfConflicts } from "./self-conflicts.js";
import { StaleReads } from "./stale-reads.js";
import type { Transaction, TransactionHost } from "./interfaces.js";
import { transact } from "./transaction.js";
import { TransactionOrder } from "./transaction-order.js";
import { errorOfIncrement, isIncrement, isRangeDelete, type Write } from "./write-buffer.js";

/** The state that the transactions of one clerk share. */
export interface TransactionContext {
  readonly client: StoreClient;
  readonly contention: SharedContention;
  readonly newLease: () => number;
}

/**
 * Runs `body` until an attempt commits, within the limits of `options`. `name` is the call's name in error messages.
 */
export function runTransaction<T>(
  context: TransactionContext,
  name: string,
  body: (tx: Transaction) => T | Promise<T>,
  options: TransactionOptions,
): Promise<T> {
  const { clock } = context.contention.store.runtime;

  // `within` calls `run` under the transaction's deadline, unless the call fails at once, as with an aborted signal.
  // The host takes a place in the clerk's call order, so it is created only in `run`. If the deadline then passes,
  // `within` calls `describeStall`.
  let host: ClerkHost;
  const run = async (callOptions: CallOptions): Promise<T> => {
    host = new ClerkHost(context, name, options, callOptions);
    try {
      return await transact(body, host);
    } finally {
      host.end();
    }
  };
  const describeStall = (timeoutMs: number): Stall => host.describeStall(timeoutMs);

  // `track` makes the clerk's `close` wait for the transaction.
  return context.client.track(() => within(clock, name, options, run, describeStall));
}

/** Sends the reads and commits of one transaction, for all its attempts. `TransactionHost` documents the members. */
class ClerkHost implements TransactionHost {
  readonly runtime: Runtime;
  readonly order: TransactionOrder;
  readonly newLease: () => number;
  readonly selfConflicts: SelfConflicts;
  readonly signal: AbortSignal | undefined;
  /** The index among the client's running transactions. */
  pendingAt = 0;

  readonly #shared: TransactionContext;
  readonly #name: string;
  /** The options that the program has passed. */
  readonly #options: TransactionOptions;
  /** The options for the transaction's own waits. Their signal also aborts at the timeout. */
  readonly #callOptions: CallOptions;
  readonly #contender: Contender;

  /**
   * The first key that the attempt has read. In a sharded store, all keys of the attempt must be in the same *folder*,
   * which is the text before a key's first "/".
   */
  #route: string | undefined;
  #staleReads = new StaleReads();
  /** The key of the latest request. In a sharded store, it tells which shard a timeout is about. */
  #lastKey: string | undefined;
  /**
   * The client's record of the latest request. The client passes it to `#onBegin` before `query` or `submit` returns.
   */
  #lastCall: Call | undefined;
  #cancellation: Error | undefined;
  /** Ends the latest wait of `unlessCancelled`. */
  #rejectWait: ((error: Error) => void) | undefined;

  constructor(shared: TransactionContext, name: string, options: TransactionOptions, callOptions: CallOptions) {
    this.#shared = shared;
    this.#name = name;
    this.#options = options;
    this.#callOptions = callOptions;
    this.runtime = shared.contention.store.runtime;
    this.order = new TransactionOrder(this.runtime.clock, (onBlocking) => shared.client.claim(onBlocking));
    this.#contender = new Contender(shared.contention, this.order, options.timeoutMs ?? Infinity);
    this.newLease = shared.newLease;
    this.selfConflicts = new SelfConflicts(shared.client.pool);

    // This signal belongs to the transaction alone, so its listener needs no removal.
    const { signal } = callOptions;
    this.signal = signal;
    signal?.addEventListener("abort", () => this.cancel(signal.reason as Error));
    shared.client.cancellables.add(this);
  }

  read(key: string, at: number): Promise<EntryResult | Compacted> {
    this.#route ??= key;
    this.#lastKey = key;

    const read = query(this.#shared.client, [QueryKind.entry, key, at], this.#requestOptions(key));
    if (this.#lastCall?.isHeld === true) this.#contender.onHeld([key]);
    return this.#staleReads.track(key, at, this.order.claim.followsWrite(key), read);
  }

  list(range: Range, at: number): Promise<ListResult | Compacted> {
    const [prefix] = range.span;
    this.#route ??= prefix;
    this.#lastKey = prefix;

    const options = this.#requestOptions(/* key: */ undefined, { keys: [], prefixes: [prefix] });
    const page = query(this.#shared.client, listQueryOf(range, at), options);
    if (this.#lastCall?.isHeld === true) this.#contender.onRangeHeld(prefix);
    return page;
  }

  async commit(conditions: readonly (Condition | RangeCondition)[], writes: readonly Write[]): Promise<boolean> {
    const { client, contention } = this.#shared;

    // The store accepts increments in a transaction, but the public type of its command omits them. Hence the cast.
    const thenOps = writes as readonly SimpleOp[];
    const otherwiseOps = [] as const;
    const command = [OpKind.transaction, conditions, thenOps, otherwiseOps] as const;
    checkTransactionBytes(command);
    this.#lastKey = thenOps[0]?.[OpAt.key] ?? this.#lastKey;

    // The attempt ends here if its commit is bound to fail, or if it must first queue behind other clerks.
    const span = spanOfCommit(conditions, writes);
    const maySend = this.#contender.prepareCommit(conditions, keysThatNeedTurns(span), this.#staleReads.isStale);
    if (!maySend) return false;

    const sent = submit(client, command, this.#requestOptions(/* key: */ undefined, span));
    const call = this.#lastCall;
    if (call?.isHeld === true) this.#contender.onHeld(span.keys, call);
    this.#contender.onCommitSent();

    // A held commit can still be cancelled, and its answer is then null.
    const answer = call?.isHeld === true ? contention.heldCommits.track(call, conditions, sent) : sent;
    // A commit without conditions cannot conflict, and so is never retried. The clerk's later writes may follow it
    // at once, and share its disk sync.
    if (conditions.length === 0) this.order.claim.yieldKeys();
    const result = await answer;
    if (result === null) return false;

    this.#contender.onCommitAnswered();
    if (isIncrementRefusal(result)) throw errorOfIncrement(writes, result);
    const [isCommitted, revision] = accepted(this.#name, onlyKeyOf(thenOps), result);
    if (!isCommitted) return false;

    contention.heldCommits.cancelReadersOf(thenOps);
    this.#options.onRevision?.(revision);
    return true;
  }

  onReadOnly(revision: number): void {
    this.#options.onRevision?.(revision);
  }

  unlessCancelled<T>(work: Promise<T>): Promise<T> {
    return new Promise((resolve, reject) => {
      this.#rejectWait = reject;
      work.then(resolve, reject);
      this.throwIfCancelled();
    });
  }

  throwIfCancelled(): void {
    if (this.#cancellation !== undefined) throw this.#cancellation;
  }

  /** Called when `signal` aborts, or the client's `close` gives up. Pending requests fail by themselves. */
  cancel(error: Error): void {
    this.#cancellation ??= error;
    this.#rejectWait?.(error);
  }

  beforeRetry(): Promise<void> {
    this.#route = undefined;
    this.#staleReads = new StaleReads();
    return this.#contender.beforeRetry(this.#callOptions);
  }

  /** Returns the details for the error of a timeout or an abort. Only a timeout is explained by contention. */
  describeStall(timeoutMs: number): Stall {
    const lastReplies = this.#shared.client.describeStall(this.#lastKey, timeoutMs);
    const explanation = this.#options.signal?.aborted === true ? undefined : this.#contender.onTimeout();
    return explanation === undefined ? lastReplies : { lastReplies, explanation };
  }

  /** Gives up the transaction's locks, and its place in the clerk's call order. */
  end(): void {
    this.#shared.client.cancellables.delete(this);
    this.selfConflicts.onReturned();
    this.#contender.end();
    this.order.end();
  }

  /** Returns the options for a request on one `key`, or on the keys and prefixes of `span`. */
  #requestOptions(key?: string, span?: KeysAndPrefixes): InternalCallOptions {
    return {
      name: this.#name,
      key,
      span,
      route: this.#route,
      claim: this.order.claim,
      // The client accepts the request even if it has begun to close since the transaction began.
      isTracked: true,
      signal: this.signal,
      onBegin: this.#onBegin,
    } as InternalCallOptions;
  }

  readonly #onBegin = (call: Call): void => {
    this.#lastCall = call;
  };
}

/**
 * Returns the keys and prefixes by which the service client orders a commit among the clerk's calls. Those are only the
 * written ones, so that transactions which read a common key do not wait for each other.
 *
 * A key is *commuting* if the transaction does nothing with it but increment it. The order of such increments does not
 * matter, so they do not wait for each other.
 */
function spanOfCommit(conditions: readonly (Condition | RangeCondition)[], writes: readonly Write[]): KeysAndPrefixes {
  const keys: string[] = [];
  const prefixes: string[] = [];
  const incremented: string[] = [];
  for (const write of writes) {
    const key = write[OpAt.key];
    if (isIncrement(write)) {
      incremented.push(key);
    } else if (isRangeDelete(write)) {
      prefixes.push(key);
    } else {
      keys.push(key);
    }
  }
  if (incremented.length === 0) return { keys, prefixes };

  // An incremented key that is also put, deleted or read does not commute, and is ordered like any written key.
  const commuting = new KeySet(incremented);
  for (const key of keys) commuting.delete(key);
  for (const [key] of conditions) commuting.delete(key);
  for (const key of incremented) if (!commuting.has(key)) keys.push(key);

  // `Contender.onHeld` wants the likeliest cause of a wait last. Commuting keys rarely wait, so they go first.
  return { keys: [...commuting.values(), ...keys], prefixes, [Internal.commuting]: commuting };
}

/** Returns the written keys on which a commit takes turns with other transactions: all but the commuting ones. */
function keysThatNeedTurns(span: KeysAndPrefixes): readonly string[] {
  const commuting = span[Internal.commuting];
  return commuting === undefined ? span.keys : span.keys.filter((key) => !commuting.has(key));
}
