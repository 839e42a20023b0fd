import { decode, DecodeError, encode, valuesDecoded } from "../runtime/index.js";
import { carryOut, RemoteError, type Caller, type Handler, type Services } from "../labrpc/index.js";
import type { Channel } from "./channel.js";
import { FrameError } from "./errors.js";
import { FrameKind, HEAD_BYTES } from "./frames.js";
import { Held } from "./memory.js";
import type { Endpoint } from "./settings.js";
import { clip } from "./text.js";
import type { QueuedRequest, FairQueue, Flow } from "./fair-queue.js";

const MAX_ERROR_LENGTH = 2000;
/**
 * Values in one request of a client, keys included. The store's largest request holds some 700; a frame of 16 MiB could
 * hold 16 million, which keep the node busy for seconds.
 */
const MAX_CLIENT_VALUES = 65_536;

let lastRoute = "";

/** Reads the route of a request. Most name the same one as the last, and a string that is known is quicker to look up. */
function routeIn(body: Buffer, end: number): string {
  let isSame = end - 2 === lastRoute.length;
  for (let at = 2; isSame && at < end; at++)
    isSame = body[at] === lastRoute.charCodeAt(at - 2) && (body[at] as number) < 0x80;
  if (!isSame) lastRoute = body.toString("utf8", 2, end);
  return lastRoute;
}

/** What the requests of all connections share. */
export interface RequestHost {
  readonly party: Endpoint;
  readonly nodeId: string;
  readonly turns: FairQueue;
  /** Requests are refused from now on: the server is closing. */
  readonly isClosing: boolean;
  /** A request was answered, or nobody waits for its answer any more. */
  onAnswered(): void;
}

/** The other side, as it has proven to be. */
export interface Sender {
  readonly caller: Caller;
  readonly services: Services;
  /** The largest reply that it takes. */
  readonly maxFrameBytes: number;
}

/** The connection's side of a request that becomes a long poll. */
interface LongPollBudget {
  hasCapacity(request: Request): boolean;
  hold(request: Request): void;
}

/** A request that was taken, and has no reply yet. To its handler it is the caller. */
class Request implements QueuedRequest, Caller {
  readonly id: number;
  readonly route: string;
  readonly handler: Handler;
  readonly bytes: number;
  /** Once it is decoded. */
  values = 0;
  cost = 0;
  age = 0;
  begin: (() => void) | null = null;
  readonly role: Caller["role"];
  readonly name: string;
  readonly address: string;
  /** It is a long poll that waits. */
  isHeld = false;
  readonly #budget: LongPollBudget;

  constructor(
    id: number,
    route: string,
    handler: Handler,
    bytes: number,
    { role, name, address = "" }: Caller,
    budget: LongPollBudget,
  ) {
    this.id = id;
    this.route = route;
    this.handler = handler;
    this.bytes = bytes;
    this.role = role;
    this.name = name;
    this.address = address;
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

/** Carries out what one connection asks for. Requests of nodes begin at once; those of clients may have to wait their turn. */
export class Requests {
  readonly #host: RequestHost;
  readonly #channel: Channel;
  readonly #sender: Sender;
  /** Null: a node, whose requests take no turns. */
  readonly #visitor: Flow | null;
  /** Without a reply, and the bytes of their arguments: those that wait included. */
  count = 0;
  bytes = 0;
  /** The long polls among them, which count against `maxLongPolls` instead of `maxInFlight`. */
  #longPolls = 0;
  #longPollBytes = 0;
  readonly #waiting: Held;

  constructor(host: RequestHost, channel: Channel, sender: Sender) {
    const { role, name } = sender.caller;
    this.#host = host;
    this.#channel = channel;
    this.#sender = sender;
    this.#visitor = role === "node" ? null : host.turns.visit(`${role} ${name}`);
    this.#waiting = new Held(host.party.memory);
  }

  /** Of those that wait: bytes times milliseconds. */
  costAt(nowMs: number): number {
    return this.#waiting.costAt(nowMs);
  }

  /** The connection is gone. What waits is forgotten, as if it had not arrived; what has begun is carried out. */
  close(): void {
    if (this.#visitor === null) return;
    for (const { bytes } of this.#visitor.queue) {
      this.count--;
      this.bytes -= bytes;
    }
    this.#waiting.set(0);
    this.#host.turns.removeFlow(this.#visitor);
  }

  /** `body` is valid only during the call. @throws FrameError */
  take(id: number, body: Buffer): void {
    if (body.length < 2) throw new FrameError("a request without a route");
    const routeEnd = 2 + body.readUInt16BE(0);
    if (routeEnd > body.length) throw new FrameError("a request whose route is longer than itself");
    const bytes = body.length;
    if (this.#isTooMuch(bytes)) {
      this.#channel.send(FrameKind.busy, id, null, null);
      return;
    }
    const route = routeIn(body, routeEnd);
    // Before anything is decoded: what nobody serves must cost nothing.
    const handler = this.#sender.services.accept(route);
    if (handler instanceof RemoteError) {
      this.#sendError(id, handler);
      return;
    }
    this.count++;
    this.bytes += bytes;
    const args = body.subarray(routeEnd);
    const request = new Request(id, route, handler, bytes, this.#sender.caller, this.#budget);
    if (this.#visitor !== null && !this.#host.turns.tryAdmit(this.#visitor, request)) this.#wait(request, args);
    else this.#begin(request, args);
  }

  #isTooMuch(bytes: number): boolean {
    const { isClosing, party } = this.#host;
    const { limits, memory } = party;
    const inFlight = this.count - this.#longPolls;
    if (isClosing || inFlight >= limits.maxInFlight || this.bytes + bytes > limits.maxQueuedBytes) return true;
    return this.#visitor !== null && memory.bytes + bytes > memory.maxBytes;
  }

  #wait(request: Request, args: Uint8Array): void {
    const copy = Uint8Array.from(args);
    const { clock } = this.#host.party.runtime;
    // A constant first: V8 would keep a function that is written straight into a property, and its bytes, until a full collection.
    const begin = (): void => {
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
    const { nodeId, party, turns } = this.#host;
    const visitor = this.#visitor;
    party.memory.change(request.bytes);
    let args: unknown;
    try {
      args = decode(bytes, visitor === null ? Infinity : MAX_CLIENT_VALUES);
      request.values = valuesDecoded();
    } catch (cause) {
      this.#end(request, 0);
      if (!(cause instanceof DecodeError)) throw cause;
      throw new FrameError(`the arguments of a request do not decode: ${cause.message}`, { cause });
    }
    const answer = (reply: Uint8Array | RemoteError): void => {
      if (!this.#channel.isClosed) this.#answer(request, reply);
      this.#end(request, reply instanceof RemoteError ? 0 : reply.length);
      this.#host.onAnswered();
    };
    const isLater = carryOut(request.handler, request.route, args, nodeId, answer, request);
    if (isLater && visitor !== null) turns.stays(visitor);
  }

  readonly #budget: LongPollBudget = {
    hasCapacity: ({ bytes }) => {
      const { maxLongPolls, maxQueuedBytes } = this.#host.party.limits;
      // The first one may have any size, or it could never be served.
      const fits = this.#longPolls === 0 || this.#longPollBytes + bytes <= maxQueuedBytes / 2;
      return this.#longPolls < maxLongPolls && fits;
    },
    hold: (request) => {
      if (request.isHeld) return;
      // A handler that waits without asking for capacity must stay within some limit.
      if (this.#budget.hasCapacity(request)) this.#countLongPoll(request, 1);
      if (this.#visitor !== null) this.#host.turns.rest(this.#visitor, request);
    },
  };

  #countLongPoll(request: Request, change: 1 | -1): void {
    request.isHeld = change > 0;
    this.#longPolls += change;
    this.#longPollBytes += change * request.bytes;
  }

  #end(request: Request, answerBytes: number): void {
    const { party, turns } = this.#host;
    if (request.isHeld) this.#countLongPoll(request, -1);
    this.count--;
    this.bytes -= request.bytes;
    party.memory.change(-request.bytes);
    if (this.#visitor !== null) turns.end(this.#visitor, request, answerBytes, request.values);
  }

  #answer({ id, route }: Request, reply: Uint8Array | RemoteError): void {
    const maxBytes = this.#sender.maxFrameBytes - HEAD_BYTES;
    if (reply instanceof RemoteError) {
      this.#sendError(id, reply);
    } else if (reply.length > maxBytes) {
      const message = `the reply of "${route}" takes ${reply.length} bytes; the caller's maxFrameBytes allows ${maxBytes}`;
      this.#sendError(id, new RemoteError("BAD_REPLY", message));
    } else if (this.#channel.queuedBytes + reply.length > this.#host.party.limits.maxQueuedBytes) {
      // The caller does not read what it asked for. It hears that there is no answer, when it reads again.
      this.#channel.send(FrameKind.busy, id, null, null);
    } else this.#channel.send(FrameKind.reply, id, null, reply);
  }

  #sendError(id: number, error: RemoteError): void {
    this.#channel.send(FrameKind.error, id, null, encode([error.code, clip(error.message, MAX_ERROR_LENGTH)]));
  }
}
