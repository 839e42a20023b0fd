// `Call`, the record of one pending command or query in a client, and the functions that finish it. client.ts creates a
// call, key-order.ts may hold it back, and a batcher (batcher.ts) sends it. To "end" a call is to resolve or reject it.
// A batcher has other names too: it is a call's `carrier`, it implements `CallQueue`, and it is one of the `lanes`, as
// `Client` calls its pool of batchers. In a sharded service, a `CallRouter` takes the batcher's place.

import type { CallOptions, Internal, KeySet, LastReply } from "../../runtime/index.js";

/** A queue that sends calls of one kind to the servers. */
export interface CallQueue {
  add(call: Call): void;
  /** Called when one of the queue's calls is cancelled or times out. */
  onLimit(): void;
  /** @internal True if a `CallRouter` has taken the call. */
  readonly isRouted?: boolean;
  /** @internal A queue that relays its call through another client says here whether that client has sent it. */
  hasSent?(): boolean;
  /** @internal A queue that relays its call through another client says here what the call is waiting for. */
  lastReplies?(): readonly LastReply[];
}

/**
 * @internal Relays calls to the groups of a sharded service, in place of a pool's batchers. It receives each call once
 * the client's call order allows it, and must keep the order of one client's commands and `goesFirst` queries within a
 * shard.
 */
export interface CallRouter extends CallQueue {
  /** The number of shards, or undefined until the router has routed a call. */
  readonly shardCount: number | undefined;
  /** Returns the shard of a key, or undefined until the router has routed a call. */
  shardOf(key: string): number | undefined;
  /** Says why the shard of a key does not answer, or nothing if it does. */
  describeStall?(key: string, timeoutMs: number): readonly LastReply[];
  close(): Promise<void>;
}

/** Whether the caller of a query needs only its key's value, or the version too. See `QueryForwarder`. */
export type Reads = "value" | "version";

/** @internal The options of a call that a `CallRouter` or a `QueryForwarder` reads. */
export interface RoutingOptions extends CallOptions {
  /** The name of the call in error messages. It selects no behaviour. */
  readonly name?: string;
  readonly reads?: Reads | undefined;
  /** The position of the multi-call operation that makes the call. */
  readonly claim?: Claim | undefined;
  /**
   * The number of the call's shard, or a key whose folder (the prefix that decides its shard) the call must stay
   * within. Default: the call's first key.
   */
  readonly route?: string | number | undefined;
  /** True if a watch is for exactly one key. Its prefix then need not name a folder. */
  readonly isExact?: boolean | undefined;
  readonly longPoll?: boolean;
  readonly isUrgent?: boolean;
  readonly goesFirst?: boolean;
}

/** The client that a call belongs to. It may share its batchers with other clients. */
export interface CallOwner {
  /** Called when a call ends. `error` is undefined if the call succeeded. */
  onOver(call: Call, error?: Error): void;
  /**
   * Called when a query must be resent in its own request, because its result may take long or be too large for a
   * batch.
   */
  onAlone(call: Call): void;
  /**
   * @internal Called when a router has taken a `goesFirst` query, which then need not hold back the calls of other
   * shards.
   */
  onRouted(): void;
  /**
   * @internal Called before a command fails because its group's cluster version is too low. `takeBack` removes the
   * client's other unsent commands for that shard from the router, and returns them in order.
   */
  onTooNew(call: Call, takeBack: () => Call[]): void;
  /**
   * Offers the client another batcher for `count` unsent commands. Returns false if moving could reorder its commands.
   */
  moveTo(carrier: CallQueue, count: number): boolean;
}

/** The keys of a call that touches more than one key. */
export interface Span {
  readonly keys: readonly string[];
  /** The call also touches every key that begins with one of these prefixes. */
  readonly prefixes?: readonly string[];
  /**
   * @internal Set if a command has increments: those of `keys` that it only increments, so that it need not follow
   * other increments of them.
   */
  readonly [Internal.commuting]?: KeySet;
}

/**
 * Reserves a position in a client's call order for an operation of several calls, such as a transaction. The operation
 * adds its keys as it discovers them.
 */
export interface Claim {
  /**
   * The reserved position in the client's call order, which all calls of the operation share. Undefined after
   * `release`.
   */
  readonly sequence: number | undefined;
  /**
   * Makes the client's later commands on this key wait until the multi-call operation releases its position. If
   * `isWrite` is true, the queries of later multi-call operations wait too.
   */
  add(key: string, isWrite: boolean): void;
  /**
   * @internal Like `add`, for all keys with this prefix.
   */
  addPrefix(prefix: string, isWrite: boolean): void;
  /** @internal Like `add` for a write, but later commands that only increment the key do not wait. */
  addIncrement(key: string): void;
  /**
   * @internal Lets later commands go before the operation ends, because its last command holds its keys from now on.
   * The operation keeps its position.
   */
  yieldKeys(): void;
  /** Returns whether a command on this key could be sent without waiting for an earlier operation of the client. */
  isFirst(key: string): boolean;
  /** Returns whether an earlier operation of the client is about to write this key, or with `isPrefix` one under it. */
  followsWrite(key: string, isPrefix?: boolean): boolean;
  release(): void;
}

/** @internal How a call has ended: with a result, or with an error. */
export interface Ending {
  readonly result: unknown;
  readonly error: Error | undefined;
  /** Settles the caller's promise. */
  readonly deliver: () => void;
}

/** One pending command or query of a client. */
export interface Call {
  /** The batcher or router that sends this call. */
  carrier: CallQueue;
  readonly owner: CallOwner;
  readonly isCommand: boolean;
  /** The command or query itself, or null once the call has ended. */
  what: unknown;
  /** The number of commands that the client had made when this call began, including this call. */
  readonly number: number;
  readonly bytes: number;
  key: string | undefined;
  /** @internal */
  readonly span: Span | undefined;
  /** @internal */
  readonly options: RoutingOptions;
  /**
   * @internal The call's position among all calls of its client, for key-order.ts. It is never sent, and is not the
   * sequence number by which the servers deduplicate a command: command-batcher.ts assigns that one.
   */
  readonly sequence: number;
  /** @internal The call's bookkeeping in `KeyOrder`, which orders a client's calls on the same key. */
  ticket: object | undefined;
  /** Only `settle` and `fail` may call `resolve` and `reject`, which ensures that a call ends once. */
  resolve: (result: never, call?: Call) => void;
  reject: (error: Error, call?: Call) => void;
  /** Stops watching the call's deadline and abort signal. */
  release: (() => void) | undefined;
  /** @internal Learns of the call's end before the caller does, and must deliver the ending, at once or later. */
  onEnd: ((call: Call, ending: Ending) => void) | undefined;
  /** Whether a server may receive the call, now or later. The network can deliver a duplicate even after a refusal. */
  wasSent: boolean;
  /** Whether the call is held back by earlier calls on the same key, or by a query that must precede later commands. */
  isHeld: boolean;
  isOver: boolean;
}

export const bytesOf = (calls: readonly Call[]): number => calls.reduce((bytes, call) => bytes + call.bytes, 0);

/** Marks commands as sent. A cancelled one is sent as null, because dropping it would change later sequence numbers. */
export function slotsToSend(calls: readonly Call[]): unknown[] {
  for (const call of calls) call.wasSent = true;
  return calls.map((call) => (call.isOver ? null : call.what));
}

export function settle(call: Call, result: unknown): void {
  const { resolve, onEnd } = call;
  if (!end(call)) return;
  if (onEnd === undefined) {
    resolve(result as never, call);
  } else {
    onEnd(call, { result, error: undefined, deliver: () => resolve(result as never, call) });
  }
}

export function fail(call: Call, error: Error): void {
  const { reject, onEnd } = call;
  if (!end(call, error)) return;
  if (onEnd === undefined) {
    reject(error, call);
  } else {
    onEnd(call, { result: undefined, error, deliver: () => reject(error, call) });
  }
}

/** Cancels a pending call with the error that `errorOf` returns, and notifies its batcher. */
export function endEarly(call: Call, errorOf: (maybeApplied: boolean) => Error): void {
  fail(call, errorOf(call.carrier.hasSent?.() ?? call.wasSent));
  call.carrier.onLimit();
}

function end(call: Call, error?: Error): boolean {
  if (call.isOver) return false;
  call.isOver = true;
  call.release?.();
  // A finished call may stay in a queue for a long time, so drop its payload.
  call.what = null;
  call.release = undefined;
  call.resolve = call.reject = nothing;
  call.owner.onOver(call, error);
  return true;
}

const nothing = (): void => {};
