import { closeWithin, decode, encode, EncodeError, InvalidArgumentError, refusal } from "../../runtime/index.js";
import { withDeadline, watchDeadline, type CallOptions, type Clock, type LastReply } from "../../runtime/index.js";
import { endEarly, type Call, type CallOwner, type CallQueue, type Claim, type Span } from "./call.js";
import type { CommandBatcher } from "./command-batcher.js";
import { ClosedError } from "../errors.js";
import { OrderBarrier, KeyOrder } from "./key-order.js";
import { BatcherPool, type BatcherPoolOptions } from "./batcher-pool.js";
import { LongPoller, type QueryBatcher } from "./query-batcher.js";

export interface ClientOptions extends BatcherPoolOptions {
  /**
   * About how many bytes a command or question takes, where nobody changes one after the call. Default: it is copied, and its
   * bytes are counted.
   */
  readonly sizeOf?: (what: never) => number;
  /** Told when it is closed and has nothing under way. */
  readonly onClosed?: () => void;
}

export interface ServiceCallOptions extends CallOptions {
  /** How errors call it. Default: "the call". */
  readonly name?: string;
  /** Calls of this client that name the same key take effect in the order in which they were made. */
  readonly key?: string | undefined;
  /** Replaces `key` for a command that touches several keys. */
  readonly span?: Span | undefined;
  /** The call takes this claim's position in the order, and not the last one. */
  readonly claim?: Claim | undefined;
  /** A question whose answer may take for ever. It travels by itself from the beginning, and ends when the client is closed. */
  readonly longPoll?: boolean;
  /** @deprecated Use `longPoll`. */
  readonly waits?: boolean;
  /** A small query without a key, such as a keep-alive, that overtakes this client's backlog of other calls. */
  readonly isUrgent?: boolean;
  /** A question without a key whose answer must show no later command of this client. Those wait until it has ended. */
  readonly goesFirst?: boolean;
  /** It belongs to a `whole` that began before the client was closed, and is not refused. */
  readonly isTracked?: boolean;
  /** @deprecated Use `isTracked`. */
  readonly isPart?: boolean;
  /** Gets the call, for `endEarly`. Cheaper than a signal for a caller that asks again and again. */
  readonly onBegin?: (call: Call) => void;
}

export const DISPOSE_TIMEOUT_MS = 1000;

function send(calls: readonly Call[]): void {
  for (const call of calls) call.carrier.add(call);
}

/**
 * A client of a replicated service. Every call waits until the service has answered, through any number of failures, unless
 * its options limit it; each command then happened exactly once. Many calls may be outstanding. Commands take effect in the
 * order in which they were made, unless one waits for an earlier question: these travel apart, see `key`.
 *
 * Calls throw TimeoutError (code TIMEOUT) or AbortError (ABORTED) when a limit ended them; SessionExpiredError when the
 * servers have forgotten this client while the fate of a command was open; StateMachineError (STATE_MACHINE) when the
 * service has stopped on most servers; LostAnswerError (BAD_REPLY); ClosedError (CLOSED) after close(); EncodeError for what
 * cannot be carried or is too large; RemoteError where the servers do not understand them. `maybeApplied` of an error says
 * whether the command may happen all the same.
 */
export class Client<C, R, Q = never, A = unknown> implements AsyncDisposable {
  readonly #clock: Clock;
  readonly #maxBytes: number;
  readonly #sizeOf: ClientOptions["sizeOf"];
  readonly #onClosed: ClientOptions["onClosed"];
  protected readonly lanes: BatcherPool;
  readonly #ownsLanes: boolean;
  /** Where the last command and the last question went. */
  #commandLane: CommandBatcher | undefined;
  #questionLane: QueryBatcher | undefined;
  /** Commands without an answer. */
  #commands = 0;
  /** Number of the newest one, and of the newest when one was given up: a copy of that may be on its way until a later one is answered. */
  #newest = 0;
  #newestInDoubt = 0;
  readonly #order = new KeyOrder();
  #sequence = 0;
  #gate: OrderBarrier | undefined;
  /** Calls without an answer. */
  #waiting = 0;
  /** Those that `close` does not wait for. */
  readonly #endless = new Set<Call>();
  #idleWaiters: (() => void)[] = [];
  #closing: Promise<void> | undefined;

  /** `lanes`: shared with other clients. Whoever has made them closes them. */
  constructor(options: ClientOptions, lanes?: BatcherPool) {
    this.#clock = options.runtime.clock;
    this.#maxBytes = options.maxBytes ?? Infinity;
    this.#sizeOf = options.sizeOf;
    this.#onClosed = options.onClosed;
    this.lanes = lanes ?? new BatcherPool(options, 1);
    this.#ownsLanes = lanes === undefined;
  }

  /** Has a command applied, and resolves to its answer. */
  submit(command: C, options: ServiceCallOptions = {}): Promise<R> {
    if ((command ?? null) !== null) return this.#call(true, command, options);
    return Promise.reject(new InvalidArgumentError(`a command must not be ${String(command)}`));
  }

  /** Asks a linearizable question: the answer shows every command that was answered before the call. */
  query(question: Q, options: ServiceCallOptions = {}): Promise<A> {
    return this.#call(false, question, options);
  }

  /** @deprecated Use `query`. */
  ask(query: Q, options?: ServiceCallOptions): Promise<A> {
    return this.query(query, options);
  }

  /** @deprecated Use `track`. */
  whole<T>(work: () => Promise<T>): Promise<T> {
    return this.track(work);
  }

  /** Several calls that are one to whoever asks: `close` waits for all that `work` does. */
  async track<T>(work: () => Promise<T>): Promise<T> {
    if (this.#closing !== undefined) throw new ClosedError();
    this.#waiting++;
    try {
      return await work();
    } finally {
      this.#onLess();
    }
  }

  /** Reserves the next position in this client's order. `onBlocking` is called when a later call waits for it, and must make no call. */
  claim(onBlocking: () => void): Claim {
    return this.#order.claim(++this.#sequence, onBlocking, send);
  }

  /** Resolves once no call waits. */
  idle(): Promise<void> {
    if (this.#waiting === 0) return Promise.resolve();
    return new Promise((resolve) => void this.#idleWaiters.push(resolve));
  }

  /**
   * Refuses further calls, waits for those outstanding, but for questions that may wait for ever, then tells the servers that this client is gone. One that does not
   * hear it forgets the client in time.
   */
  close(options: CallOptions = {}): Promise<void> {
    const refused = refusal("close", options);
    if (refused) return Promise.reject(refused);
    this.#closing ??= this.#end();
    return withDeadline(this.#clock, "close", options, this.#closing);
  }

  async #end(): Promise<void> {
    for (const call of this.#endless) endEarly(call, () => new ClosedError());
    await this.idle();
    this.#onClosed?.();
    if (this.#ownsLanes) await this.lanes.close();
  }

  /** close(), giving up after a second: a session that was not ended makes room for others in time. */
  [Symbol.asyncDispose](): Promise<void> {
    return closeWithin(this, DISPOSE_TIMEOUT_MS);
  }

  #call<T>(isCommand: boolean, what: unknown, options: ServiceCallOptions): Promise<T> {
    const { name = "the call", isTracked = options.isPart === true } = options;
    const isOpen = this.#closing === undefined || (isTracked && this.#waiting > 0);
    const refused = isOpen ? refusal(name, options) : new ClosedError();
    if (refused) return Promise.reject(refused);
    return new Promise((resolve, reject) => {
      // A copy: what is given may change before it is sent, or sent again.
      const copy = this.#sizeOf === undefined ? encode(what, name) : null;
      const bytes = copy?.length ?? this.#sizeOf?.(what as never) ?? 0;
      if (bytes > this.#maxBytes) {
        throw new EncodeError(`${name} takes ${bytes} bytes, and ${this.#maxBytes} are allowed; write less at a time`);
      }
      const call: Call = {
        owner: this.#owner,
        isCommand,
        carrier: this.#carrierFor(isCommand, bytes, options),
        number: this.#newest,
        what: copy === null ? what : decode(copy),
        bytes,
        key: options.key,
        span: options.span,
        sequence: options.claim?.sequence ?? ++this.#sequence,
        ticket: undefined,
        resolve,
        reject,
        release: undefined,
        wasSent: false,
        isHeld: false,
        isOver: false,
      };
      if (options.signal !== undefined || options.timeoutMs !== undefined) this.#limit(call, name, options);
      options.onBegin?.(call);
      this.#waiting++;
      if ((options.longPoll ?? options.waits) === true) this.#endless.add(call);
      if (options.goesFirst === true) (this.#gate ??= new OrderBarrier()).close(call);
      if (this.#gate?.enter(call) !== false) this.begin(call);
    });
  }

  #limit(call: Call, name: string, options: CallOptions): void {
    call.release = watchDeadline(this.#clock, name, options, (error) =>
      endEarly(call, (maybeApplied) => error(maybeApplied, this.#heard())),
    );
  }

  /**
   * Commands go where those before them are. So they keep their order, and no copy of one that was given up can be heard after a
   * later one.
   */
  #carrierFor(isCommand: boolean, bytes: number, { waits, longPoll = waits, isUrgent }: ServiceCallOptions): CallQueue {
    const { lanes } = this;
    if (!isCommand) {
      if (isUrgent === true) return lanes.forUrgent(bytes);
      return longPoll === true ? lanes.forLongPoll() : (this.#questionLane = lanes.forQuery(this.#questionLane, bytes));
    }
    this.#newest++;
    const mayMove = this.#commands++ === 0 && this.#newestInDoubt === 0;
    if (mayMove || this.#commandLane === undefined) this.#commandLane = lanes.forCommand(this.#commandLane, bytes);
    return this.#commandLane;
  }

  #heard(): readonly LastReply[] {
    return this.lanes.lastReplies.describe(this.#clock.now());
  }

  /** The call may go, once those before it that name the same key have ended. */
  protected begin(call: Call): void {
    if (this.#order.enter(call)) call.carrier.add(call);
  }

  readonly #owner: CallOwner = {
    onOver: (call, error) => {
      if (this.#endless.size > 0) this.#endless.delete(call);
      if (call.isCommand) {
        this.#commands--;
        if (error !== undefined && call.wasSent) this.#newestInDoubt = this.#newest;
        else if (error === undefined && call.number > this.#newestInDoubt) this.#newestInDoubt = 0;
      }
      for (const next of this.#order.leave(call)) next.carrier.add(next);
      if (this.#gate !== undefined) for (const next of this.#gate.open()) this.begin(next);
      if (call.carrier instanceof LongPoller) this.lanes.free(call.carrier);
      this.#onLess();
    },
    onAlone: (call) => {
      // A call that has ended has left its line already.
      if (call.isOver) return;
      // It may be waiting for a later command with the same key.
      for (const next of this.#order.leave(call)) next.carrier.add(next);
      call.key = undefined;
      call.carrier = this.lanes.forLongPoll();
      call.carrier.add(call);
    },
    moveTo: (lane: CommandBatcher, count) => {
      if (count < this.#commands || this.#newestInDoubt > 0) return false;
      this.#commandLane = lane;
      return true;
    },
  };

  #onLess(): void {
    if (--this.#waiting > 0 || this.#idleWaiters.length === 0) return;
    for (const resolve of this.#idleWaiters.splice(0)) resolve();
  }
}
