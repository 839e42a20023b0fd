/** A queue that sends calls of one kind to the servers. */
export interface CallQueue {
  add(call: Call): void;
  /** Called when one of the queue's calls is cancelled or times out. */
  onLimit(): void;
}

/** The client that a call belongs to. It may share its batchers with other clients. */
export interface CallOwner {
  /** Called when a call ends. `error` is undefined if the call succeeded. */
  onOver(call: Call, error?: Error): void;
  /** Called when a query must be resent in its own request, because its result may take long or be too large for a batch. */
  onAlone(call: Call): void;
  /** Offers another batcher for `count` unsent commands. Returns false if the move could reorder the client's commands. */
  moveTo(carrier: CallQueue, count: number): boolean;
}

/** The keys that a command touches, if they are more than one. */
export interface Span {
  readonly keys: readonly string[];
  /** The command also touches every key that begins with one of these. */
  readonly prefixes?: readonly string[];
}

/** Reserves a position in a client's order for an operation of several calls, which names its keys as it goes. */
export interface Claim {
  /** The position that the operation's calls take. It is undefined after `release`. */
  readonly sequence: number | undefined;
  /** Makes later commands with this key wait for `release`, and the queries of later claims too if `isWrite` is true. */
  add(key: string, isWrite: boolean): void;
  /** Returns whether no earlier call or claim would hold back a command with this key. */
  isFirst(key: string): boolean;
  /** Returns whether an earlier call or claim is about to write this key. */
  followsWrite(key: string): boolean;
  release(): void;
}

/** One pending command or query of a client. */
export interface Call {
  carrier: CallQueue;
  readonly owner: CallOwner;
  readonly isCommand: boolean;
  what: unknown;
  /** The number of commands that the owner had made when this call began, including this call. */
  readonly number: number;
  readonly bytes: number;
  key: string | undefined;
  /** @internal */
  readonly span: Span | undefined;
  /** @internal The call's position among all calls of its owner. */
  readonly sequence: number;
  /** @internal The state that `KeyOrder` keeps for this call. */
  ticket: object | undefined;
  /** Only `settle` and `fail` may call `resolve` and `reject`, which ensures that a call ends once. */
  resolve: (result: never) => void;
  reject: (error: Error) => void;
  /** Stops watching the call's deadline and abort signal. */
  release: (() => void) | undefined;
  /** Whether a server may receive the call, now or later. The network can deliver a duplicate even after a refusal. */
  wasSent: boolean;
  /** Whether the call is held back by earlier calls with the same key, or by a query with `goesFirst`. */
  isHeld: boolean;
  isOver: boolean;
}

export const bytesOf = (calls: readonly Call[]): number => calls.reduce((bytes, call) => bytes + call.bytes, 0);

export function settle(call: Call, result: unknown): void {
  const { resolve } = call;
  if (end(call)) resolve(result as never);
}

export function fail(call: Call, error: Error): void {
  const { reject } = call;
  if (end(call, error)) reject(error);
}

/** Cancels a pending call with the error that `errorOf` returns, and notifies its batcher. */
export function endEarly(call: Call, errorOf: (maybeApplied: boolean) => Error): void {
  fail(call, errorOf(call.wasSent));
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
