// The simulated implementations (stand-ins) of Node's network and thread-pool functions. They take effect once a test
// starts a service with `cluster.run`. They replace methods of prototypes where possible, so that they also reach the
// test's body and its libraries, which have loaded the real `node:net` and `node:http`.

import http from "node:http";
import net from "node:net";

import { getOrMake } from "../../runtime/index.js";
import { runningScopes, type StandIns, type WrappedCall } from "../../sim/internal.js";
import type { Endpoint } from "./endpoint.js";
import { observeEvents } from "./http-server.js";
import { copyOf, type RealWork } from "./real-work.js";
import { listen, serverDriverOf, type ServerDriver } from "./server.js";
import { addressIn, callbackIn, connect, driverOf, setIdleTimeout } from "./socket.js";

type StandIn<This> = (call: WrappedCall<This>) => unknown;
type Table<This> = Record<string, StandIn<This>>;

/** Every agent has this method, also those of libraries, but Node's types lack it. */
interface Agent extends http.Agent {
  addRequest(...args: unknown[]): void;
}

/** Node's own settings for its global agents. */
const GLOBAL_AGENT = { keepAlive: true, scheduling: "lifo", timeout: 5000 } as const;
/** The methods of `crypto.subtle` whose results may be random. A repeated run reuses the results of the first run. */
const RANDOMIZED_CRYPTO_METHODS = /^(generateKey|sign|encrypt|wrapKey|encapsulate\w+)$/;

/** `current` returns the endpoint of the calling code. */
export function standInsOf(current: () => Endpoint, realWork: RealWork, fetch: StandIn<unknown>): StandIns {
  const subtle = Object.getPrototypeOf(crypto.subtle) as object;
  const { WebAssembly } = globalThis as unknown as { WebAssembly: object };
  const blobReaders = threadPoolTable(Blob.prototype, ["arrayBuffer", "bytes", "text"], realWork);
  return new Map<object, Table<never>>([
    [globalThis, { fetch }],
    [net.Socket.prototype, socketTable(current)],
    [net.Server.prototype, serverTable(current)],
    [http.Server.prototype, HTTP_SERVER_TABLE],
    [http.Agent.prototype, { addRequest: (call: WrappedCall<Agent>) => addRequest(call, current()) }],
    [process.getBuiltinModule("node:tls"), { connect: ({ args }) => connectTls(args) }],
    [subtle, threadPoolTable(subtle, Object.keys(subtle), realWork)],
    [Blob.prototype, { ...blobReaders, stream: blobStream }],
    [WebAssembly, threadPoolTable(WebAssembly, ["compile", "instantiate"], realWork)],
  ]);
}

function threadPoolTable(holder: object, names: readonly string[], realWork: RealWork): Table<unknown> {
  return Object.fromEntries(names.map((name) => [name, offloadedMethod(holder, name, realWork)]));
}

/**
 * Returns a stand-in for a method that works in Node's thread pool. The stand-in offloads the call to `realWork`, which
 * runs it outside the simulation, while virtual time stands still. It starts later, so it gets copies of the caller's
 * bytes.
 */
function offloadedMethod(holder: object, name: string, realWork: RealWork): StandIn<unknown> {
  return ({ self, args, proceed }) => {
    const isOutsideSimulation = runningScopes() === null;
    if (isOutsideSimulation) return proceed();

    const copies = args.map(copyOf);
    // `start` calls the same method again. It does so outside the simulation, where the real function runs.
    const start = (): Promise<unknown> => Reflect.apply(Reflect.get(holder, name), self, copies);
    return RANDOMIZED_CRYPTO_METHODS.test(name) ? realWork.runRepeatably(name, start) : realWork.run(start);
  };
}

/** Node's own stream of a blob waits for a real timer. */
function blobStream({ self }: WrappedCall<Blob>): ReadableStream {
  const pull = async (controller: ReadableStreamDefaultController): Promise<void> => {
    if (self.size > 0) controller.enqueue(new Uint8Array(await self.arrayBuffer()));
    controller.close();
  };
  return new ReadableStream({ pull }, { highWaterMark: 0 });
}

function socketTable(current: () => Endpoint): Table<net.Socket> {
  const setRef =
    (hasRef: boolean): StandIn<net.Socket> =>
    ({ self, proceed }) => {
      const driver = driverOf(self);
      if (driver === undefined) return proceed();
      driver.setRef(hasRef);
      return self;
    };
  return {
    // `net.connect` passes its arguments as one list.
    connect: ({ self, args }) => connect(self, args.flat(), current()),
    setTimeout: ({ self, args }) => setIdleTimeout(self, args[0] as number, callbackIn(args)),
    ref: setRef(true),
    unref: setRef(false),
  };
}

/**
 * Returns a stand-in for a method of `net.Server`. If the server has listened in a simulation, it has a driver, and the
 * stand-in calls `act`. Otherwise the real method runs. If `act` returns nothing, the stand-in returns the server.
 */
function ifDriven(act: (driver: ServerDriver, args: unknown[]) => unknown): StandIn<net.Server> {
  return ({ self, args, proceed }) => {
    const driver = serverDriverOf(self);
    if (driver === undefined) return proceed();
    const result = act(driver, args);
    return result === undefined ? self : result;
  };
}

function serverTable(current: () => Endpoint): Table<net.Server> {
  return {
    listen: ({ self, args }) => listen(self, args, current()),
    close: ifDriven((driver, args) => driver.close(callbackIn(args))),
    address: ifDriven((driver) => driver.address),
    getConnections: ifDriven((driver, [callback]) =>
      process.nextTick(callback as () => void, null, driver.connections),
    ),
    ref: ifDriven((driver) => driver.setRef(true)),
    unref: ifDriven((driver) => driver.setRef(false)),
  };
}

const HTTP_SERVER_TABLE: Table<net.Server> = {
  closeIdleConnections: ifDriven((driver) => driver.http?.closeIdle()),
  closeAllConnections: ifDriven((driver) => driver.http?.closeAll()),
};

/**
 * Each endpoint has its own replacement for the global agent of `node:http` or `node:https`, so that machines share no
 * connection pool. Returns an object with that agent in a writable property, because a program may assign another
 * agent.
 */
export function ownGlobalAgent(
  endpoint: Endpoint,
  module: Pick<typeof http, "globalAgent" | "Agent">,
): { globalAgent: http.Agent } {
  // The real agent only serves as the key that tells the two modules apart.
  const realAgent = module.globalAgent;
  return getOrMake(endpoint.globalAgents, realAgent, () => ({ globalAgent: new module.Agent(GLOBAL_AGENT) }));
}

/** Stands in for `Agent.addRequest`, through which outgoing HTTP requests pass. */
function addRequest({ self, args, proceed }: WrappedCall<Agent>, endpoint: Endpoint): unknown {
  // A real global agent hands the request to the endpoint's own agent, which calls this stand-in again.
  const module = [http, process.getBuiltinModule("node:https")].find(({ globalAgent }) => globalAgent === self);
  if (module !== undefined) return (ownGlobalAgent(endpoint, module).globalAgent as Agent).addRequest(...args);

  // Record the request and its outcome for the report of a failure. "info" means that the outcome is unknown.
  const [request, { host, port }] = args as [http.ClientRequest, http.RequestOptions];
  const end = endpoint.place.beginRequest("sent", `${request.method} ${host}:${port}${request.path}`);
  observeEvents(request, (event, detail: http.IncomingMessage & NodeJS.ErrnoException) => {
    if (event === "response" || event === "upgrade") {
      end("ok", String(detail.statusCode));
    } else if (event === "close") {
      end("info", "closed early");
    } else if (event === "error") {
      const code = typeof detail.code === "string" ? detail.code : detail.name;
      // A request without a connection has certainly had no effect.
      const neverConnected = detail.syscall === "connect" || detail.syscall === "getaddrinfo";
      end(neverConnected ? "fail" : "info", code);
    }
  });
  return proceed();
}

/** TLS is plain text, with a peer that is always trusted. */
function connectTls(args: readonly unknown[]): net.Socket {
  // `tls.connect` takes an options object, or a port and a host followed by options. Merge them into one object.
  const optionObjects = args.filter((each) => typeof each === "object");
  const options: net.TcpNetConnectOpts & { socket?: net.Socket } = Object.assign({}, addressIn(args), ...optionObjects);
  const socket = options.socket ?? net.connect({ ...options, path: undefined });

  const onSecure = callbackIn(args);
  if (onSecure !== undefined) socket.once("secureConnect", onSecure);
  const announce = (): boolean => socket.emit("secureConnect");
  if (socket.connecting) {
    socket.once("connect", announce);
  } else {
    setImmediate(announce);
  }
  return Object.assign(socket, { encrypted: true, authorized: true, alpnProtocol: false });
}
