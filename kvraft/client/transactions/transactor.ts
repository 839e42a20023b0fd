// Connects the attempts of a transaction (transaction.ts) to the clerk's requests, its call order and its contention
// locks.
//
// An attempt reads at one revision, and commits with one command that checks those reads. The rest only avoids wasted
// attempts and keeps the order of calls: `TransactionOrder` holds the transaction's place among its own clerk's calls,
// `FinalCommits` gives that place up early, `Contender` queues it behind other clients after repeated conflicts, and
// `StaleReads` and `HeldCommits` skip a commit that would fail.

import { Internal, KeySet, within, visibleJson, type CallOptions, type Stall } from "../../../runtime/index.js";
import type { Call, InternalCallOptions, Span } from "../../../service/internal.js";
import {
  isIncrementRefusal,
  OpAt,
  OpKind,
  QueryKind,
  type Condition,
  type RangeCondition,
  type SimpleOp,
} from "../../commands.js";
import { checkTransactionBytes } from "../arguments.js";
import type { TransactionOptions } from "../call-options.js";
import { accepted, onlyKeyOf, query, submit, type StoreClient } from "../calls.js";
import { Contender, type Contention } from "./contention.js";
import type { FinalCommits } from "./final-commits.js";
import { listQueryOf } from "../ranges/ranges.js";
import { StaleReads } from "./stale-reads.js";
import { transact, type Transaction, type TransactionHost } from "./transaction.js";
import { TransactionOrder } from "./transaction-order.js";
import { errorOfIncrement, isIncrement, isRangeDelete, type Write } from "./write-buffer.js";
import { warnOnce } from "../warn-once.js";

/** The state that the transactions of one clerk share. */
export interface Transactor {
  readonly client: StoreClient;
  readonly contention: Contention;
  readonly finalCommits: FinalCommits;
  readonly newLease: () => number;
}

const LATE_ADVICE =
  "To refuse the late writes of branches that Promise.race or a caught error has abandoned, pass { endAtReturn: true }. " +
  "Await each read that you need; instead of items.forEach(async ...), write await Promise.all(items.map(async ...))";

const LATE_READS = `a transaction's function has returned while reads of tx were pending, so its commit waits for them. ${LATE_ADVICE}`;

const lateWriteOf = (key: string): string =>
  `a transaction has committed a write of ${visibleJson(key)} that was made after its function had returned. ` +
  `Only a throw cancels a transaction; a return commits it. ${LATE_ADVICE}`;

/** `name` is the call's name in error messages. */
export function runTransaction<T>(
  transactor: Transactor,
  name: string,
  body: (tx: Transaction) => T | Promise<T>,
  options: TransactionOptions,
): Promise<T> {
  const { client, contention, finalCommits, newLease } = transactor;
  const { runtime } = contention.store;
  const { clock } = runtime;
  /** The key of the latest request, which tells a timeout in a sharded store which shard to describe. */
  let lastKey: string | undefined;
  let contender: Contender;
  const describeStall = (timeoutMs: number): Stall => {
    const lastReplies = client[Internal.describeStall](lastKey, timeoutMs);
    const explanation = options.signal?.aborted === true ? undefined : contender.onTimeout();
    return explanation === undefined ? lastReplies : { lastReplies, explanation };
  };
  const attempts = async (callOptions: CallOptions): Promise<T> => {
    const order = new TransactionOrder(clock, (onBlocking) => client.claim(onBlocking));
    contender = new Contender(contention, order, options.timeoutMs ?? Infinity);
    // In a sharded store, all reads and writes must stay within the folder of the first key that the transaction reads.
    let route: string | undefined;
    let reads = new StaleReads();
    /** The latest read or commit, which `onBegin` sets before `query` or `submit` returns. */
    let lastCall: Call | undefined;
    const onBegin = (begun: Call): void => void (lastCall = begun);
    const trackedCall = (key?: string, span?: Span): InternalCallOptions =>
      ({
        name,
        key,
        span,
        route,
        claim: order.claim,
        isTracked: true,
        signal: callOptions.signal,
        onBegin,
      }) as InternalCallOptions;
    const host: TransactionHost = {
      read: (key, at) => {
        route ??= key;
        lastKey = key;
        const read = query(client, [QueryKind.entry, key, at], trackedCall(key));
        if (lastCall?.isHeld === true) contender.onHeld([key]);
        return reads.track(key, at, order.claim.followsWrite(key), read);
      },
      list: (range, at) => {
        const [prefix] = range.span;
        route ??= prefix;
        lastKey = prefix;
        const call = trackedCall(undefined, { keys: [], prefixes: [prefix] });
        const page = query(client, listQueryOf(range, at), call);
        if (lastCall?.isHeld === true) contender.onRangeHeld(prefix);
        return page;
      },
      newLease,
      runtime,
      endsAtReturn: Boolean(options.endAtReturn),
      onLateReads: () => warnOnce(runtime, "late reads", LATE_READS),
      onLateWrite: (key) => warnOnce(runtime, "a late write", lateWriteOf(key)),
      lacksIncrements: false,
      onLackingIncrements: () => finalCommits.onRefused(lastKey as string),
      commit: async (conditions, writes) => {
        // The exported type of a transaction does not name the increments.
        const ops = writes as readonly SimpleOp[];
        const op = [OpKind.transaction, conditions, ops, []] as const;
        checkTransactionBytes(op);
        lastKey = ops[0]?.[OpAt.key] ?? lastKey;
        const span = spanOfCommit(conditions, writes);
        const commuting = span[Internal.commuting];
        const ordered = commuting === undefined ? span.keys : span.keys.filter((key) => !commuting.has(key));
        if (!contender.prepareCommit(conditions, ordered, reads.isStale)) return false;
        const sent = submit(client, op, trackedCall(undefined, span));
        const call = lastCall;
        if (call?.isHeld === true) contender.onHeld(span.keys, call);
        contender.onCommitSent();
        const answer = call?.isHeld === true ? contention.heldCommits.track(call, conditions, sent) : sent;
        if (conditions.length === 0) finalCommits.add(order.claim, span, answer);
        const result = await answer;
        if (result === null) return false;
        contender.onCommitAnswered();
        if (isIncrementRefusal(result)) throw errorOfIncrement(writes, result);
        const [isTrue, revision] = accepted(name, onlyKeyOf(ops), result);
        if (!isTrue) return false;
        contention.heldCommits.cancelReadersOf(ops);
        if (ops.length > 0) options.onRevision?.(revision);
        return true;
      },
      onReadOnly: (revision) => options.onRevision?.(revision),
      beforeRetry: () => {
        route = undefined;
        reads = new StaleReads();
        return contender.beforeRetry(callOptions);
      },
      order,
      signal: callOptions.signal,
    };
    try {
      return await transact(body, host);
    } finally {
      contender.end();
      order.end();
    }
  };
  return client.track(() => within(clock, name, options, attempts, describeStall));
}

/**
 * Returns the keys and prefixes by which a commit is ordered among the clerk's calls. Those are only the written ones,
 * so that transactions which read a common key do not wait for each other.
 */
function spanOfCommit(conditions: readonly (Condition | RangeCondition)[], writes: readonly Write[]): Span {
  const keys: string[] = [];
  const prefixes: string[] = [];
  const incremented: string[] = [];
  for (const write of writes) {
    const names = isIncrement(write) ? incremented : isRangeDelete(write) ? prefixes : keys;
    names.push(write[OpAt.key]);
  }
  if (incremented.length === 0) return { keys, prefixes };
  const commuting = new KeySet(incremented);
  for (const key of keys) commuting.delete(key);
  for (const [key] of conditions) commuting.delete(key);
  for (const key of incremented) if (!commuting.has(key)) keys.push(key);
  // A timeout names the last key that is blocked, and one that is only incremented is the least likely cause.
  return { keys: [...commuting.values(), ...keys], prefixes, [Internal.commuting]: commuting };
}
