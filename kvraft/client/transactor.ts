// Connects the attempts of a transaction (transaction.ts) to the clerk's requests, its call order and its contention locks.

import { within, type CallOptions } from "../../runtime/index.js";
import type { ServiceCallOptions, Span } from "../../service/internal.js";
import {
  OpKind,
  QueryKind,
  TransactionResultAt,
  type Refusal,
  type TransactionResult,
  type WriteOp,
} from "../commands.js";
import { errorOfRefusal } from "../errors.js";
import { checkBytes } from "./arguments.js";
import type { KvCallOptions } from "./call-options.js";
import { onlyKeyOf, type StoreClient } from "./calls.js";
import { spanOf } from "./compare.js";
import { Contender, type Contention } from "./contention.js";
import { transact, type Transaction, type TransactionHost } from "./transaction.js";
import { TransactionOrder } from "./transaction-order.js";

/** The state that the transactions of one clerk share. */
export interface Transactor {
  readonly client: StoreClient;
  readonly contention: Contention;
  readonly newLease: () => number;
}

/** `name` is the call's name in error messages. */
export function runTransaction<T>(
  { client, contention, newLease }: Transactor,
  name: string,
  body: (tx: Transaction) => T | Promise<T>,
  options: KvCallOptions,
): Promise<T> {
  const { clock } = contention.store.runtime;
  const attempts = async (callOptions: CallOptions): Promise<T> => {
    const order = new TransactionOrder(clock, (onBlocking) => client.claim(onBlocking));
    const contender = new Contender(contention, order);
    // In a sharded store, all reads and writes must stay within the folder of the first key that the transaction reads.
    let route: string | undefined;
    const trackedCall = (key?: string, span?: Span): ServiceCallOptions =>
      ({
        name,
        key,
        span,
        route,
        claim: order.claim,
        isTracked: true,
        signal: callOptions.signal,
      }) as ServiceCallOptions;
    const host: TransactionHost = {
      read: (key, at) => {
        route ??= key;
        return client.query([QueryKind.entry, key, at], trackedCall(key)) as ReturnType<TransactionHost["read"]>;
      },
      list: (span, limit, keysOnly, at) => {
        route ??= span[0];
        const call = trackedCall(undefined, { keys: [], prefixes: [span[0]] });
        const page = client.query([QueryKind.list, ...span, limit, keysOnly, at], call);
        return page as ReturnType<TransactionHost["list"]>;
      },
      newLease,
      runtime: contention.store.runtime,
      commit: async (conditions, ops) => {
        const op: WriteOp = [OpKind.transaction, conditions, ops, []];
        checkBytes(op);
        if (!contender.mayCommit(conditions, ops)) return false;
        // The commit is ordered among the clerk's calls by its written keys only, so that transactions which read a common key
        // do not wait for each other.
        const sent = client.submit(op, trackedCall(undefined, spanOf([], ops)));
        contender.onCommitSent();
        const result = (await sent) as TransactionResult | Refusal;
        if (typeof result[0] === "number") throw errorOfRefusal(name, onlyKeyOf(ops), result);
        if (result[TransactionResultAt.isTrue]) options.onRevision?.(result[TransactionResultAt.revision]);
        return result[TransactionResultAt.isTrue];
      },
      onReadOnly: (revision) => options.onRevision?.(revision),
      beforeRetry: () => {
        route = undefined;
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
  return client.track(() => within(clock, name, options, attempts));
}
