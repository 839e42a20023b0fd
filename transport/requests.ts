// The server's path of an RPC after the handshake (session.ts): check the limits, forward the request or find its
// handler, wait in the fair queue, decode the arguments, run the handler, and send the reply.

import { DecodeError, decodePooled, encode, valuesDecoded } from "../runtime/index.js";
import { carryOut, RemoteError, type Caller, type Handler, type Services } from "../labrpc/internal.js";
import type { Channel } from "./framing/channel.js";
import { FrameError } from "./errors.js";
import { ADDRESS_MARK, type Forwarder } from "./forwarder.js";
import { FrameKind, HEAD_BYTES } from "./framing/frames.js";
import { Held, holderOf, Reservation } from "./limits/memory.js";
import { MAX_CLIENT_VALUES } from "./limits/values.js";
import type { Endpoint } from "./settings.js";
import { clip } from "./text.js";
import type { QueuedRequest, FairQueue, Flow } from "./limits/fair-queue.js";

const MAX_ERROR_LENGTH = 2000;
/**
 * Estimates of the heap that a client's request takes until its reply, apart from its arguments, and that a decoded
 * value takes.
 */
const REQUEST_BYTES = 2048;
const VALUE_BYTES = 64;

let lastRoute = "";

/**
 * Reads a request's route, which is its method name and follows two bytes of length. It usually equals the previous
 * one, and reusing that string makes the lookup faster.
 */
function routeIn(body: Buffer, end: number): string {
  let isSame = end - 2 === lastRoute.length;
  for (let at = 2; isSame && at < end; at++) {
    isSame = body[at] === lastRoute.charCodeAt(at - 2) && (body[at] as number) < 0x80;
  }
  if (!isSame) lastRoute = body.toString("utf8", 2, end);
  return lastRoute;
}

/** The server state that the requests of all connections share. */
export interface RequestHost {
  readonly endpoint: Endpoint;
  readonly nodeId: string;
  readonly fairQueue: FairQueue;
  /** Whether the server is shutting down and refuses new requests. */
  readonly isClosing: boolean;
  /** Called when a request has completed, even if its connection has closed meanwhile. */
  onCompleted(): void;
}

/** The authenticated remote side of a connection. */
export interface Sender {
  readonly caller: Caller;
  readonly services: Services;
  /** The largest reply that the sender accepts. */
  readonly maxFrameBytes: number;
  /** Passes on the requests that are addressed to other nodes. It is null if this sender may not address any. */
  readonly forwarder: Forwarder | null;
  /** Whether another node forwards this sender's requests. */
  readonly isForwarded: boolean;
}

/** A connection's limit on long polls, against which a request is counted once it begins to wait. */
interface LongPollBudget {
  hasCapacity(request: Request): boolean;
  hold(request: Request): void;
}

/** An accepted request that has no reply yet. It is also the `Caller` that its handler receives. */
class Request implements QueuedRequest, Caller {
  readonly id: number;
  readonly route: string;
  readonly handler: Handler;
  readonly bytes: number;
  /** The number of values in the arguments, set once they are decoded. */
  values = 0;
  cost = 0;
  age = 0;
  begin: (() => void) | null = null;
  readonly role: Caller["role"];
  readonly name: string;
  readonly address: string;
  readonly isForwarded: boolean;
  /** Whether the request is a parked long poll: its handler only waits for an event. */
  isParked = false;
  /** The heap of a client's decoded arguments. */
  reservation: Reservation | undefined;
  readonly #budget: LongPollBudget;

  constructor(
    id: number,
    route: string,
    handler: Handler,
    bytes: number,
    { caller: { role, name, address = "" }, isForwarded }: Sender,
    budget: LongPollBudget,
  ) {
    this.id = id;
    this.route = route;
    this.handler = handler;
    this.bytes = bytes;
    this.role = role;
    this.name = name;
    this.address = address;
    this.isForwarded = isForwarded;
    this.#budget = budget;
  }

  /** @deprecated Use `onParked`. */
  onRest(): void {
    this.onParked();
  }

  onParked(): void {
    this.#budget.hold(this);
  }

  canLongPoll(): boolean {
    return this.#budget.hasCapacity(this);
  }
}

/**
 * Executes the requests of one connection. Requests from nodes start at once. Those from clients pass the fair queue,
 * and then wait until the heap has room for their arguments. A request beyond a limit gets a `busy` frame, and the
 * client tries again.
 */
export class Requests {
  readonly #host: RequestHost;
  readonly #channel: Channel;
  readonly #sender: Sender;
  /** The connection's flow in the fair queue, or null for a node, whose requests bypass the queue. */
  readonly #flow: Flow | null;
  /** The user or host to which this connection's memory is charged. */
  readonly #holder: string;
  /** The number and total size of the requests without a reply, queued ones included. */
  count = 0;
  bytes = 0;
  /** The parked long polls, which count against `maxLongPolls` instead of `maxInFlight`. */
  #longPolls = 0;
  #longPollBytes = 0;
  /** The copies of the requests that wait, in the fair queue or for memory. */
  readonly #waiting: Held;
  readonly #waitingForMemory = new Set<Request>();

  constructor(host: RequestHost, channel: Channel, sender: Sender) {
    const { role, name, address } = sender.caller;
    this.#holder = holderOf(name, address);
    this.#host = host;
    this.#channel = channel;
    this.#sender = sender;
    this.#flow = role === "node" ? null : host.fairQueue.addFlow(`${role} ${name}`);
    this.#waiting = new Held(host.endpoint.memory);
  }

  /** Returns the eviction score of the queued and forwarded requests: their bytes times their age in milliseconds. */
  costAt(nowMs: number): number {
    return this.#waiting.costAt(nowMs) + (this.#sender.forwarder?.held.costAt(nowMs) ?? 0);
  }

  /**
   * Drops the queued requests of a closed connection, as if they had never arrived. Started requests run to completion.
   */
  close(): void {
    this.#sender.forwarder?.close();
    if (this.#flow === null) return;
    for (const { bytes } of this.#flow.queue) {
      this.count--;
      this.bytes -= bytes;
    }
    this.#reserveCalls(-this.#flow.queue.length);
    this.#waiting.set(0);
    this.#host.fairQueue.removeFlow(this.#flow);
    for (const request of this.#waitingForMemory) this.#end(request, 0);
  }

  /** Accepts a request frame. `body` is valid only during the call. @throws FrameError if it is malformed. */
  take(id: number, body: Buffer): void {
    if (body.length < 2) throw new FrameError("a request has no method name");
    const routeEnd = 2 + body.readUInt16BE(0);
    if (routeEnd > body.length) throw new FrameError("a request's method name is longer than the request");
    const bytes = body.length;
    if (this.#isOverLimit(bytes)) {
      this.#channel.send(FrameKind.busy, id, null, null);
      return;
    }
    let route = routeIn(body, routeEnd);
    const { forwarder } = this.#sender;
    // An addressed route begins with the mark, the id of the node that is to serve it, and a slash.
    if (forwarder !== null && route.startsWith(ADDRESS_MARK)) {
      const slash = route.indexOf("/");
      const nodeId = route.slice(1, slash);
      route = route.slice(slash + 1);
      if (nodeId !== this.#host.nodeId) return this.#forward(forwarder, nodeId, id, route, body.subarray(routeEnd));
    }
    // Look up the handler before decoding, so that a request for an unknown method costs nothing.
    const handler = this.#sender.services.accept(route);
    if (handler instanceof RemoteError) {
      this.#sendError(id, handler);
      return;
    }
    this.count++;
    this.bytes += bytes;
    this.#reserveCalls(1);
    const args = body.subarray(routeEnd);
    const request = new Request(id, route, handler, bytes, this.#sender, this.#budget);
    if (this.#flow !== null && !this.#host.fairQueue.tryAdmit(this.#flow, request)) {
      this.#wait(request, args);
    } else {
      this.#begin(request, args);
    }
  }

  #forward(forwarder: Forwarder, nodeId: string, id: number, route: string, args: Uint8Array): void {
    this.#reserveCalls(1);
    forwarder.send(nodeId, route, args, (reply) => {
      this.#reserveCalls(-1);
      if (this.#channel.isClosed) return;
      if (reply === null) {
        this.#channel.send(FrameKind.busy, id, null, null);
      } else {
        this.#reply({ id, route }, reply);
      }
    });
  }

  #isOverLimit(bytes: number): boolean {
    const { isClosing, endpoint } = this.#host;
    const { limits, memory } = endpoint;
    const inFlight = this.count - this.#longPolls;
    if (isClosing || inFlight >= limits.maxInFlight || this.bytes + bytes > limits.maxQueuedBytes) return true;
    if (this.#flow === null) return false;
    return !memory.hasRoom(this.#holder, bytes) || !memory.calls.fits(this.#holder, REQUEST_BYTES);
  }

  /** Charges the fixed heap of `count` client requests to their user. A negative count gives it back. */
  #reserveCalls(count: number): void {
    if (this.#flow !== null) this.#host.endpoint.memory.calls.change(this.#holder, count * REQUEST_BYTES);
  }

  /** Reserves the heap for a client's arguments. If there is no room, it returns false and begins the request later. */
  #reserveArguments(request: Request, args: Uint8Array): boolean {
    if (this.#flow === null) return true;
    const bytes = request.bytes + request.values * VALUE_BYTES;
    const reservation = (request.reservation ??= new Reservation(this.#host.endpoint.memory.requests, this.#holder));
    if (reservation.tryResize(bytes)) return true;
    this.#waitingForMemory.add(request);
    this.#host.fairQueue.markAsync(this.#flow);
    this.#wait(request, args);
    if (this.#channel.isClosed) return false;
    reservation.wait(bytes, () => {
      // When `close` cancels one waiting request, the next may be granted the freed memory. It must not start.
      if (this.#channel.isClosed) return;
      this.#waitingForMemory.delete(request);
      request.begin?.();
    });
    return false;
  }

  /** Prepares a request to wait: copies its arguments out of the frame, and sets the `begin` that starts it later. */
  #wait(request: Request, args: Uint8Array): void {
    const copy = Uint8Array.from(args);
    const { clock } = this.#host.endpoint.runtime;
    // Assign to a constant first: V8 keeps a function literal assigned directly to a property, and the bytes that it
    // captures, alive until a full garbage collection.
    const begin = (): void => {
      request.begin = null;
      this.#waiting.set(this.#waiting.bytes - request.bytes, clock.now());
      try {
        this.#begin(request, copy);
      } catch (error) {
        this.#channel.destroy(error as Error);
      }
    };
    request.begin = begin;
    this.#waiting.set(this.#waiting.bytes + request.bytes, this.#waiting.bytes === 0 ? clock.now() : undefined);
  }

  #begin(request: Request, bytes: Uint8Array): void {
    const { nodeId, endpoint, fairQueue } = this.#host;
    const flow = this.#flow;
    if (!this.#reserveArguments(request, bytes)) return;
    let args: unknown;
    try {
      args = decodePooled(bytes, flow === null ? Infinity : MAX_CLIENT_VALUES);
      request.values = valuesDecoded();
    } catch (cause) {
      this.#end(request, 0);
      if (!(cause instanceof DecodeError)) throw cause;
      throw new FrameError(`the arguments of a request do not decode: ${cause.message}`, { cause });
    }
    // Only decoding shows the number of values, so reserve again. If there is no room, the decoded values are dropped,
    // and decoded again later. So only one request at a time uses heap that it has not reserved.
    if (!this.#reserveArguments(request, bytes)) return;
    endpoint.memory.change(request.bytes);
    const onReply = (reply: Uint8Array | RemoteError): void => {
      endpoint.memory.change(-request.bytes);
      if (!this.#channel.isClosed) this.#reply(request, reply);
      this.#end(request, reply instanceof RemoteError ? 0 : reply.length);
      this.#host.onCompleted();
    };
    const isAsync = carryOut(request.handler, request.route, args, nodeId, onReply, request);
    if (isAsync && flow !== null) fairQueue.markAsync(flow);
  }

  readonly #budget: LongPollBudget = {
    hasCapacity: ({ bytes, reservation }) => {
      const { limits, memory } = this.#host.endpoint;
      const { maxLongPolls, maxQueuedBytes } = limits;
      if (!memory.canPark(this.#holder, reservation?.bytes ?? 0)) return false;
      // The first long poll may have any size; otherwise a large one could never be served.
      const fits = this.#longPolls === 0 || this.#longPollBytes + bytes <= maxQueuedBytes / 2;
      return this.#longPolls < maxLongPolls && fits;
    },
    hold: (request) => {
      if (request.isParked) return;
      // A long poll that begins to wait when the connection is at its long-poll limit keeps counting against
      // `maxInFlight`.
      if (this.#budget.hasCapacity(request)) {
        this.#countLongPoll(request, 1);
        request.reservation?.park(this.#host.endpoint.memory);
      }
      if (this.#flow !== null) this.#host.fairQueue.park(this.#flow, request);
    },
  };

  #countLongPoll(request: Request, change: 1 | -1): void {
    request.isParked = change > 0;
    this.#longPolls += change;
    this.#longPollBytes += change * request.bytes;
  }

  #end(request: Request, replyBytes: number): void {
    if (request.isParked) this.#countLongPoll(request, -1);
    this.count--;
    this.bytes -= request.bytes;
    this.#reserveCalls(-1);
    request.reservation?.release();
    if (this.#flow !== null) this.#host.fairQueue.end(this.#flow, request, replyBytes, request.values);
  }

  #reply({ id, route }: Pick<Request, "id" | "route">, reply: Uint8Array | RemoteError): void {
    const maxBytes = this.#sender.maxFrameBytes - HEAD_BYTES;
    if (reply instanceof RemoteError) {
      this.#sendError(id, reply);
    } else if (reply.length > maxBytes) {
      const message = `the reply of "${route}" takes ${reply.length} bytes; the caller's maxFrameBytes allows ${maxBytes}`;
      this.#sendError(id, new RemoteError("BAD_REPLY", message));
    } else if (this.#channel.queuedBytes + reply.length > this.#host.endpoint.limits.maxQueuedBytes) {
      // The caller is not reading its replies. Drop this one and queue a small `busy` frame instead.
      this.#channel.send(FrameKind.busy, id, null, null);
    } else {
      this.#channel.send(FrameKind.reply, id, null, reply);
    }
  }

  #sendError(id: number, error: RemoteError): void {
    this.#channel.send(FrameKind.error, id, null, encode([error.code, clip(error.message, MAX_ERROR_LENGTH)]));
  }
}
