/** What carries calls of one kind to the servers. */
export interface CallQueue {
  add(call: Call): void;
  /** A call has ended before its time. */
  onLimit(): void;
}

/** The client that a call belongs to, which may share its carriers with others. */
export interface CallOwner {
  /** `error`: undefined where the call has its answer. */
  onOver(call: Call, error?: Error): void;
  /** Its answer may take long, or be too large to travel with others. */
  onAlone(call: Call): void;
  /** Offers another carrier for `count` commands that were not sent yet. Returns false if their order would be in danger. */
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

/** One command or question of a client, on its way to an answer or an error. */
export interface Call {
  carrier: CallQueue;
  readonly owner: CallOwner;
  readonly isCommand: boolean;
  what: unknown;
  /** Commands of one owner are numbered. */
  readonly number: number;
  readonly bytes: number;
  key: string | undefined;
  /** @internal */
  readonly span: Span | undefined;
  /** @internal The call's position among all calls of its owner. */
  readonly sequence: number;
  /** @internal The state that `KeyOrder` keeps for this call. */
  ticket: object | undefined;
  /** Use `settle` and `fail`: a call ends once. */
  resolve: (answer: never) => void;
  reject: (error: Error) => void;
  /** Stops watching its limits. */
  release: (() => void) | undefined;
  /** A server may have it, now or later: a network can make copies, and bring one after a server has refused another. */
  wasSent: boolean;
  /** It waits for earlier calls that name the same key, or for a question that goes first. */
  isHeld: boolean;
  isOver: boolean;
}

export const bytesOf = (calls: readonly Call[]): number => calls.reduce((bytes, call) => bytes + call.bytes, 0);

export function settle(call: Call, answer: unknown): void {
  const { resolve } = call;
  if (end(call)) resolve(answer as never);
}

export function fail(call: Call, error: Error): void {
  const { reject } = call;
  if (end(call, error)) reject(error);
}

/** Ends a call before its time. */
export function endEarly(call: Call, errorOf: (maybeApplied: boolean) => Error): void {
  fail(call, errorOf(call.wasSent));
  call.carrier.onLimit();
}

function end(call: Call, error?: Error): boolean {
  if (call.isOver) return false;
  call.isOver = true;
  call.release?.();
  // It may stay in its place for long, and must not keep a large value there.
  call.what = null;
  call.release = undefined;
  call.resolve = call.reject = nothing;
  call.owner.onOver(call, error);
  return true;
}

const nothing = (): void => {};
