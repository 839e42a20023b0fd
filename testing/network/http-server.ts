// Tracks the connections of an `http.Server` in virtual time. Node would do that with the real clock and a real timer.
// It decides which connections are idle, and which have exceeded `headersTimeout` or `requestTimeout`.

import http from "node:http";
import type { Socket } from "node:net";

import type { Endpoint } from "./endpoint.js";
import type { SocketDriver } from "./socket.js";

interface State {
  /** When the client began the request that it is sending. A new connection counts as sending one. */
  beganMs: number | undefined;
  /** That request, once its headers have arrived. */
  request: http.IncomingMessage | undefined;
  /** The number of responses that are not finished. */
  responses: number;
}

const REQUEST_EVENTS = new Set<unknown>(["request", "checkContinue", "checkExpectation"]);

/**
 * Calls `observe` before each event. A listener would not do, because Node behaves differently once some events have
 * one.
 */
export function observeEvents(emitter: NodeJS.EventEmitter, observe: (event: unknown, ...args: never[]) => void): void {
  const emit = emitter.emit.bind(emitter);
  emitter.emit = (event: string | symbol, ...args: never[]): boolean => {
    observe(event, ...args);
    return emit(event, ...args);
  };
}

export class HttpConnections {
  readonly #server: http.Server & { connectionsCheckingInterval?: number };
  readonly #endpoint: Endpoint;
  readonly #states = new Map<Socket, State>();

  constructor(server: http.Server, endpoint: Endpoint) {
    this.#server = server;
    this.#endpoint = endpoint;
    for (const startRealTracking of new http.Server().listeners("listening")) {
      server.off("listening", startRealTracking as () => void);
    }
    setInterval(() => this.#expire(), this.#server.connectionsCheckingInterval).unref();
    observeEvents(server, (event, request: http.IncomingMessage, response: http.ServerResponse) => {
      if (REQUEST_EVENTS.has(event)) {
        this.#onRequest(request, response);
      } else if (event === "upgrade" || event === "connect") {
        this.#states.delete(request.socket);
      }
    });
  }

  add(socket: Socket, driver: SocketDriver): void {
    const state: State = { beganMs: performance.now(), request: undefined, responses: 0 };
    this.#states.set(socket, state);
    socket.once("close", () => this.#states.delete(socket));
    driver.onData = () => {
      if (!isSending(state)) Object.assign(state, { beganMs: performance.now(), request: undefined });
    };
  }

  closeIdle(): void {
    for (const [socket, state] of this.#states) if (!isSending(state) && state.responses === 0) socket.destroy();
  }

  closeAll(): void {
    for (const socket of this.#states.keys()) socket.destroy();
  }

  #onRequest(request: http.IncomingMessage, response: http.ServerResponse): void {
    const state = this.#states.get(request.socket);
    if (state === undefined || state.request === request) return;
    state.request = request;
    state.responses++;
    const end = this.#endpoint.place.beginRequest("served", `${request.method} ${request.url}`);
    response.once("finish", () => {
      state.responses--;
      end("ok", String(response.statusCode));
    });
    response.once("close", () => end("info", "closed early"));
  }

  #expire(): void {
    const { headersTimeout, requestTimeout, listening } = this.#server;
    for (const [socket, state] of listening ? this.#states : []) {
      const limitMs = (state.request === undefined && headersTimeout) || requestTimeout || Infinity;
      if (!isSending(state) || performance.now() - (state.beganMs as number) < limitMs) continue;
      state.beganMs = undefined;
      socket.emit("error", Object.assign(new Error("Request timeout"), { code: "ERR_HTTP_REQUEST_TIMEOUT" }));
    }
  }
}

function isSending({ beganMs, request }: State): boolean {
  return beganMs !== undefined && request?.complete !== true;
}
