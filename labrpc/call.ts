// One RPC on the simulated network of MIT's labs (network.ts): its random delays, and the loss of its request or reply.
// An `End` is a caller's endpoint, and starts a `LabCall` for each call that can reach a server. A request that arrives
// goes through serve.ts to its handler, which is in service/server/handlers.ts for a Clerk's.

import { decode, Internal, type Clock, type Random } from "../runtime/index.js";
import { RemoteError } from "./errors.js";
import { Refusals } from "./refusals.js";
import { checkHint, encodeRequest, serve } from "./serve.js";
import type { Server } from "./server.js";
import type { CallHint, ClientEnd } from "./types.js";

// The delays of the labs' network, in integer milliseconds. The bounds are inclusive.
const SHORT_DELAY_MAX_MS = 26;
/** A call to an unreachable server fails after up to this delay. */
const UNREACHABLE_DELAY_MAX_MS = 99;
/** With `longDelays`, a call to an unreachable server fails after up to this delay. */
const UNREACHABLE_LONG_DELAY_MAX_MS = 6999;
/** An unreliable network drops this many of 1,000 requests, and this many of 1,000 replies. */
const DROPPED_IN_1000 = 100;
/** Long reordering delays this many of 900 replies. */
const REORDERED_IN_900 = 600;
const REORDER_DELAY_MIN_MS = 200;
const REORDER_DELAY_SPREAD_MS = 2000;
/** How often the labs' network checks whether a call whose handler is running has been disconnected. */
const CUT_CHECK_MS = 100;

/**
 * Holds the server that is registered under one name. Endpoints point at the slot, so they reach a restarted server
 * without being connected again.
 */
export interface Slot {
  readonly name: string;
  /** Null before addServer and after deleteServer. */
  server: Server | null;
  /** The most recently added server, even if it was deleted since. `getCount` reads its request count. */
  lastServer: Server | null;
}

/** A call as an observer sees it. Every event of one call gets the same object. */
export interface ObservedCall {
  readonly end: { readonly name: string };
  readonly method: string;
  /** The encoded arguments. */
  readonly request: Uint8Array;
}

/** Receives an event at each stage of every call. An observer must not change anything. */
export interface CallObserver {
  /** Called when the caller makes the call. */
  sent(call: ObservedCall): void;
  /** Called when the request reaches the server and its handler starts. */
  arrived(call: ObservedCall): void;
  /** Called when the handler has finished and the encoded reply leaves the server. */
  replied(call: ObservedCall, reply: Uint8Array | RemoteError): void;
  /** Called when a successful reply reaches the caller. */
  answered(call: ObservedCall): void;
  /** Called when the request or reply is lost, so that the caller gets null. */
  lost(call: ObservedCall, why: string): void;
}

/** The state that all endpoints and calls of one network share. */
export class NetworkState {
  readonly clock: Clock;
  readonly random: Random;
  /** Calls whose handler has not finished. */
  readonly running = new Set<LabCall>();
  /** The last calls that reached no server or got an error, for the report of a stuck simulation. */
  readonly refusals: Refusals;
  observer: CallObserver | null = null;
  closed = false;
  reliable = true;
  longDelays = false;
  longReordering = false;
  totalCount = 0;
  totalBytes = 0;

  constructor(clock: Clock, random: Random) {
    this.clock = clock;
    this.random = random;
    this.refusals = new Refusals(clock);
  }
}

export class End implements ClientEnd {
  readonly name: string;
  readonly #state: NetworkState;
  enabled = false;
  slot: Slot | null = null;

  constructor(name: string, state: NetworkState) {
    this.name = name;
    this.#state = state;
  }

  /** @internal */
  [Internal.isUnlimited](): boolean {
    return true;
  }

  call<Reply = unknown>(method: string, args: unknown, hint?: CallHint): Promise<Reply | null> {
    const state = this.#state;
    let request: Uint8Array;
    try {
      // Scheduling hints matter only over TCP. This network ignores them, but validates them in the same way.
      checkHint(hint);
      request = encodeRequest(method, args);
    } catch (error) {
      return Promise.reject(error);
    }
    if (state.closed) return Promise.resolve(null);

    state.totalCount++;
    state.totalBytes += request.length;
    return new Promise<unknown>((resolve, reject) => {
      const server = this.slot?.server;
      if (this.enabled && this.slot && server) {
        new LabCall(state, this, this.slot, server, method, request, resolve, reject).send();
      } else {
        // The server is unreachable. Fail after a delay, so that the caller cannot tell this from a slow server.
        const delayMs = state.random.int(
          0,
          state.longDelays ? UNREACHABLE_LONG_DELAY_MAX_MS : UNREACHABLE_DELAY_MAX_MS,
        );
        state.clock.setTimeout(() => resolve(null), delayMs);
        state.refusals.add(this.name, method, this.#whyUnreachable());
        if (state.observer !== null) {
          const call = { end: this, method, request };
          state.observer.sent(call);
          state.observer.lost(call, this.enabled ? "the server is down" : "cut off");
        }
      }
    }) as Promise<Reply | null>;
  }

  #whyUnreachable(): string {
    if (this.slot === null) return "the end is not connected; see network.connect";
    if (!this.enabled) return "the end is disabled; see network.enable";
    return `there is no server "${this.slot.name}"; see network.addServer`;
  }
}

/**
 * One call through an enabled endpoint to an existing server. It uses the network's modes as they were when it was
 * made. Its fields use TypeScript's `private`, because #-fields make a call 5 % slower and calls dominate a simulation.
 */
export class LabCall {
  readonly end: End;
  readonly slot: Slot;
  readonly method: string;
  private readonly state: NetworkState;
  private readonly server: Server;
  readonly request: Uint8Array;
  private readonly resolve: (reply: unknown) => void;
  private readonly reject: (error: Error) => void;
  private readonly reliable: boolean;
  private readonly longReordering: boolean;
  private dispatchedMs = 0;
  private checkPending = false;

  constructor(
    state: NetworkState,
    end: End,
    slot: Slot,
    server: Server,
    method: string,
    request: Uint8Array,
    resolve: (reply: unknown) => void,
    reject: (error: Error) => void,
  ) {
    this.state = state;
    this.end = end;
    this.slot = slot;
    this.server = server;
    this.method = method;
    this.request = request;
    this.resolve = resolve;
    this.reject = reject;
    this.reliable = state.reliable;
    this.longReordering = state.longReordering;
  }

  send(): void {
    const { clock, random, observer } = this.state;
    observer?.sent(this);
    if (this.reliable) {
      clock.setTimeout(() => this.dispatch(), 0);
      return;
    }
    const delayMs = random.int(0, SHORT_DELAY_MAX_MS);
    const dropped = random.int(0, 999) < DROPPED_IN_1000;
    clock.setTimeout(() => (dropped ? this.lose("request lost") : this.dispatch()), delayMs);
  }

  private dispatch(): void {
    this.dispatchedMs = this.state.clock.now();
    const { running, observer } = this.state;
    observer?.arrived(this);

    // A synchronous handler replies before `serve` returns. An asynchronous one replies later, and its call is in
    // `running` meanwhile. If the call is no longer there by then, it was cut off, and its caller has already got null.
    let hasServeReturned = false;
    const isAsync = serve(this.server, this.method, decode(this.request), this.slot.name, (reply) => {
      const isCallerWaiting = !hasServeReturned || running.delete(this);
      if (isCallerWaiting) this.finish(reply);
    });
    hasServeReturned = true;
    if (isAsync) running.add(this);
  }

  /**
   * Fails this call soon, unless it is reconnected by then. The network calls this if the call's endpoint is disabled,
   * or its server removed or replaced, while the handler runs.
   *
   * The labs' network polls for such a disconnection every 100 ms, counted from the handler's start. This method sets a
   * timer for the next of those polls only. For example, a call that is cut off at 230 ms fails at 300 ms, unless its
   * endpoint is enabled again before then.
   */
  scheduleDisconnectCheck(): void {
    if (this.checkPending) return;
    this.checkPending = true;
    const { clock, running } = this.state;
    const elapsedMs = clock.now() - this.dispatchedMs;
    clock.setTimeout(
      () => {
        this.checkPending = false;
        if (this.isCut() && running.delete(this)) this.lose("cut off while the handler worked");
      },
      CUT_CHECK_MS - (elapsedMs % CUT_CHECK_MS),
    );
  }

  private isCut(): boolean {
    return !this.end.enabled || this.slot.server !== this.server;
  }

  private finish(reply: Uint8Array | RemoteError): void {
    this.state.observer?.replied(this, reply);
    if (reply instanceof RemoteError) {
      this.state.refusals.addError(this.end.name, this.method, this.slot.name, reply);
    } else {
      this.state.refusals.onAnswer();
    }

    if (this.isReplyLost()) return this.lose("reply lost");

    const delayMs = this.drawReorderDelay();
    if (delayMs === null) {
      this.deliver(reply);
    } else {
      // A delayed reply arrives even if the end is disabled or the server deleted meanwhile.
      this.state.clock.setTimeout(() => this.deliver(reply), delayMs);
    }
  }

  /**
   * Decides whether the reply is lost. A server that was disconnected or replaced has run the handler, but cannot
   * reply.
   */
  private isReplyLost(): boolean {
    return this.isCut() || (!this.reliable && this.state.random.int(0, 999) < DROPPED_IN_1000);
  }

  /** Returns how long reordering holds this reply back, or null if the reply is delivered at once. */
  private drawReorderDelay(): number | null {
    const { random } = this.state;
    if (!this.longReordering || random.int(0, 899) >= REORDERED_IN_900) return null;

    // As in the labs, the delay's upper bound is itself random, which makes short delays likelier than long ones.
    const spreadMs = random.int(1, REORDER_DELAY_SPREAD_MS);
    return REORDER_DELAY_MIN_MS + random.int(0, spreadMs - 1);
  }

  private lose(why: string): void {
    this.state.observer?.lost(this, why);
    this.resolve(null);
  }

  private deliver(reply: Uint8Array | RemoteError): void {
    if (reply instanceof RemoteError) return this.reject(reply);

    this.state.observer?.answered(this);
    this.state.totalBytes += reply.length;
    this.resolve(decode(reply));
  }

  get waitedMs(): number {
    return this.state.clock.now() - this.dispatchedMs;
  }

  /** Describes this call for the deadlock report of a simulation. */
  describe(): string {
    return `a call of "${this.method}" through end "${this.end.name}": the handler on server "${this.slot.name}" has not returned for ${Math.round(this.waitedMs)} ms`;
  }
}
