// Puts a `net.Socket` on the simulated TCP. The socket stays Node's own object, so HTTP and all libraries accept it.
// Only the methods that implement its stream, and the properties that Node would read from the operating system, are
// replaced on it.
//
// An `Endpoint` (endpoint.ts) is the network state of one simulated process. Its `place` is the machine that the
// process runs on, with that machine's hooks into the test.

import { isIP, type Socket as NetSocket } from "node:net";

import type { SimulatedSocket } from "../../sim/internal.js";
import { systemError, type Connection, type Endpoint, type Tap } from "./endpoint.js";
import { LOOPBACK } from "./names.js";
import { callingFile, packageOf } from "./refusal.js";

type Callback = (error?: Error | null) => void;

/** The arguments of `connect` and `listen`, from any of their forms. */
export interface Address {
  readonly port?: number | string | null;
  readonly host?: string | null;
  readonly path?: string | null;
  readonly signal?: AbortSignal;
}

/**
 * The npm packages of database clients. If one connects to an unknown host, or to an unused port of its own machine, it
 * expects a real server, so the seed fails with advice.
 */
const DATABASE_DRIVER =
  /^(pg|postgres|mysql2?|mariadb|tedious|oracledb|mongodb|io(redis|valkey)|@redis\/client|memcached|amqplib|kafkajs|@nats-io\/.*)$/;
const MAX_PORT = 65_535;

const drivers = new WeakMap<NetSocket, SocketDriver>();
/** A socket may get its timeout before it connects. */
const idleTimers = new WeakMap<NetSocket, NodeJS.Timeout>();

export const driverOf = (socket: NetSocket): SocketDriver | undefined => drivers.get(socket);

export function addressIn(args: readonly unknown[]): Address {
  const [first, second] = args;
  if (typeof first === "object" && first !== null) return first;
  if (typeof first === "string" && Number.isNaN(Number(first))) return { path: first };
  return {
    port: typeof first === "function" ? 0 : (first as number),
    host: typeof second === "string" ? second : null,
  };
}

export function callbackIn(args: readonly unknown[]): Callback | undefined {
  return args.findLast((each) => typeof each === "function") as Callback | undefined;
}

export function portOf({ port, path }: Address, endpoint: Endpoint): number {
  if (path) endpoint.refuse(`the Unix socket ${path}`, "node:net");
  const number = Number(port ?? 0);
  if (Number.isInteger(number) && number >= 0 && number <= MAX_PORT) return number;
  throw Object.assign(new RangeError(`a port must be from 0 to ${MAX_PORT}, not ${port}`), {
    code: "ERR_SOCKET_BAD_PORT",
  });
}

export function connect(socket: NetSocket, args: readonly unknown[], endpoint: Endpoint): NetSocket {
  const address = addressIn(args);
  const port = portOf(address, endpoint);
  const name = address.host || "localhost";
  const { host: ownHost, sockets } = endpoint.place;
  const target = endpoint.names.find(name, ownHost);

  const isUnknownHost = target === undefined;
  const isUnusedOwnPort = target === ownHost && !endpoint.ports.has(port);
  if ((isUnknownHost || isUnusedOwnPort) && DATABASE_DRIVER.test(packageOf(callingFile()) ?? "")) {
    endpoint.refuse(`a database at ${name}:${port}`, "node:net");
  }

  if (socket.destroyed) revive(socket);
  const onConnect = callbackIn(args);
  if (onConnect !== undefined) socket.once("connect", onConnect);

  const driver = new SocketDriver(socket, endpoint);
  if (target !== undefined) {
    driver.dial(sockets.connect({ host: target.name, port }) as SimulatedSocket);
  } else if (isIP(name) === 0) {
    driver.fail(systemError("getaddrinfo", "ENOTFOUND", name, { hostname: name }));
  } else {
    driver.fail(systemError("connect", "EHOSTUNREACH", `${name}:${port}`, { address: name, port }));
  }
  return socket;
}

/** Node lets a closed socket connect again, and offers no other way to reset its stream. */
function revive(socket: NetSocket): void {
  // After the peer's FIN, Node may have given the socket a `write` of its own that always fails.
  Reflect.deleteProperty(socket, "write");
  (socket as NetSocket & { _undestroy(): void })._undestroy();
}

export function setIdleTimeout(socket: NetSocket, ms: number, onTimeout: Callback | undefined): NetSocket {
  if (socket.destroyed) return socket;
  clearTimeout(idleTimers.get(socket));
  idleTimers.delete(socket);
  if (ms > 0) {
    idleTimers.set(socket, setTimeout(() => socket.emit("timeout"), ms).unref());
    if (onTimeout !== undefined) socket.once("timeout", onTimeout);
  } else if (onTimeout !== undefined) {
    socket.off("timeout", onTimeout);
  }
  return Object.assign(socket, { timeout: ms });
}

/** Connects one `net.Socket` to a simulated TCP socket, in place of the operating system. */
export class SocketDriver implements Connection {
  /** Called before the socket gets data. */
  onData: (() => void) | undefined;
  readonly #socket: NetSocket;
  readonly #endpoint: Endpoint;
  /** Runs a callback as code of the program that owns the socket, with that program's clock and error handling. */
  readonly #inOwnerContext: (act: () => void) => void;
  #tcp: SimulatedSocket | undefined;
  /** Records the connection's writes for the page of a failed seed. Only a recorded run has a tap. */
  #tap: Tap | undefined;
  /** The callback of the write in progress. */
  #onDrain: Callback | undefined;
  #hasRef = true;
  #isReading = true;
  /** Whether this side has opened the connection, to another machine. Its writes then count as requests. */
  #isClient = false;

  constructor(socket: NetSocket, endpoint: Endpoint) {
    this.#socket = socket;
    this.#endpoint = endpoint;
    this.#inOwnerContext = endpoint.captureContext();
    drivers.set(socket, this);
    this.#define({
      connecting: true,
      pending: true,
      bytesRead: 0,
      bytesWritten: 0,
      resetAndDestroy: () => this.#reset(),
      _read: () => this.#tcp?.resume(),
      _write: (chunk: Buffer | string, encoding: BufferEncoding, done: Callback) =>
        this.#write(copyBytes({ chunk, encoding }), done),
      _writev: (chunks: Chunk[], done: Callback) => this.#write(Buffer.concat(chunks.map(copyBytes)), done),
      _final: (done: Callback) => this.#end(done),
      _destroy: (error: Error | null, done: Callback) => this.#destroy(error, done),
    });
    endpoint.connections.add(this);
    this.setRef(true);
  }

  dial(tcp: SimulatedSocket): void {
    const socket = this.#socket;
    this.#attach(tcp);
    this.#isClient = !this.#isLocal(tcp);
    tcp.once("connect", () =>
      this.#inOwnerContext(() => {
        this.#onConnected(tcp, tcp.ephemeralPort);
        socket.emit("connect");
        socket.emit("ready");
      }),
    );
  }

  accept(tcp: SimulatedSocket, port: number): void {
    this.#attach(tcp);
    this.#onConnected(tcp, port);
  }

  fail(error: Error): void {
    setImmediate(() => this.#socket.destroy(error));
  }

  setRef(hasRef: boolean): void {
    this.#hasRef = hasRef;
    this.#updateKeepAlive();
  }

  hangUp(): void {
    this.#tcp?.destroy();
  }

  /**
   * Frees the socket without running any of the program's code. Until a socket closes, Node keeps its HTTP parser in
   * memory, and through the parser the whole program. Closing the socket would call the program's listeners, so this
   * closes only the parser.
   */
  discard(): void {
    const socket: NetSocket & { parser?: { close(): void } | null } = this.#socket;
    socket.parser?.close();
    Object.assign(socket, { parser: null, destroyed: true });
  }

  /** As in Node, a pending connect or write keeps the program alive, even after `unref`. */
  #updateKeepAlive(): void {
    const isBusy = this.#socket.connecting || this.#onDrain !== undefined;
    this.#endpoint.keepAlive(this, isBusy || (this.#hasRef && this.#isReading));
  }

  #isLocal(tcp: SimulatedSocket): boolean {
    return tcp.remoteAddress === this.#endpoint.place.host.name;
  }

  #define(properties: Record<string, unknown>): void {
    Object.defineProperties(this.#socket, Object.getOwnPropertyDescriptors(properties));
  }

  #attach(tcp: SimulatedSocket): void {
    const socket = this.#socket;
    // After the peer's FIN, the `net.Socket` decides whether to end this side too. The simulated socket must not.
    this.#tcp = Object.assign(tcp, { allowHalfOpen: true });
    // Data from another machine may be split and joined at random, as on a real network.
    if (!this.#isLocal(tcp)) tcp.chunking = this.#endpoint.place.chunking;
    this.#tap = this.#endpoint.place.tapTo(tcp.remoteAddress);
    tcp.observer = this.#tap;

    tcp.on("data", (bytes) => this.#inOwnerContext(() => this.#receive(bytes)));
    tcp.on("drain", () => this.#inOwnerContext(() => this.#drain()));
    tcp.once("end", () =>
      this.#inOwnerContext(() => {
        this.#stopReading();
        socket.push(null);
        // As in Node, an empty read makes the stream emit "end" even if nobody reads it, unless data is left in its
        // buffer.
        socket.read(0);
      }),
    );
    tcp.once("error", ({ code = "" }) => this.#inOwnerContext(() => socket.destroy(this.#errorOf(tcp, code))));
  }

  #errorOf(tcp: SimulatedSocket, code: string): Error {
    const address = this.#remoteAddress(tcp);
    const port = tcp.remotePort;
    return systemError(this.#socket.connecting ? "connect" : "read", code, `${address}:${port}`, { address, port });
  }

  #remoteAddress({ remoteAddress }: SimulatedSocket): string {
    return this.#endpoint.names.addressOf(remoteAddress, this.#endpoint.place.host);
  }

  #onConnected(tcp: SimulatedSocket, localPort: number): void {
    const { names, place } = this.#endpoint;
    const localAddress = this.#isLocal(tcp) ? LOOPBACK : names.addressOf(place.host.name);
    this.#define({
      connecting: false,
      pending: false,
      remoteAddress: this.#remoteAddress(tcp),
      remotePort: tcp.remotePort,
      remoteFamily: "IPv4",
      localAddress,
      localPort,
      localFamily: "IPv4",
      address: () => ({ address: localAddress, family: "IPv4", port: localPort }),
    });
    this.#updateKeepAlive();
    idleTimers.get(this.#socket)?.refresh();
  }

  #receive(bytes: Uint8Array): void {
    const socket: Omit<NetSocket, "bytesRead"> & { bytesRead: number } = this.#socket;
    socket.bytesRead += bytes.length;
    idleTimers.get(this.#socket)?.refresh();
    this.onData?.();
    if (!socket.push(bytes)) this.#tcp?.pause();
  }

  #write(bytes: Buffer, done: Callback): void {
    const socket: Omit<NetSocket, "bytesWritten"> & { bytesWritten: number } = this.#socket;
    this.#onDrain = done;
    if (socket.connecting) {
      socket.once("connect", () => this.#write(bytes, done));
      return;
    }

    socket.bytesWritten += bytes.length;
    idleTimers.get(this.#socket)?.refresh();
    // The determinism check compares the noted bytes of two runs.
    this.#endpoint.note(bytes);
    // A socket has a parser for as long as `node:http` uses it, so not after an upgrade.
    const carriesHttp = Boolean(Reflect.get(socket, "parser"));
    this.#tap?.written(bytes, carriesHttp);
    if (this.#isClient && bytes.length > 0) this.#endpoint.place.onRequestData();

    if (this.#tcp?.write(bytes) === true) {
      this.#drain();
    } else {
      this.#updateKeepAlive();
    }
  }

  #drain(error?: Error): void {
    const done = this.#onDrain;
    this.#onDrain = undefined;
    this.#updateKeepAlive();
    done?.(error);
  }

  #end(done: Callback): void {
    if (this.#socket.connecting) {
      this.#socket.once("connect", () => this.#end(done));
      return;
    }
    this.#tcp?.end();
    done();
  }

  #stopReading(): void {
    this.#isReading = false;
    this.#updateKeepAlive();
  }

  #reset(): NetSocket {
    const socket = this.#socket;
    if (socket.connecting) return socket.once("connect", () => this.#reset());
    this.#tcp?.reset();
    return socket.destroy();
  }

  #destroy(error: Error | null, done: Callback): void {
    const socket = this.#socket;
    this.#define({ connecting: false, pending: true });
    clearTimeout(idleTimers.get(socket));
    this.#tcp?.destroy();
    this.#stopReading();
    done(error);
    // As in Node, "close" comes last: after "error", which `done` emits with `nextTick`, and after all other ticks.
    setImmediate(() => {
      this.#endpoint.connections.delete(this);
      this.#drain(error ?? systemError("write", "ECANCELED", "on a closed socket"));
      socket.emit("close", error !== null);
    });
  }
}

interface Chunk {
  readonly chunk: Buffer | string;
  readonly encoding: BufferEncoding;
}

/** Returns a copy, because the writer may reuse its buffer while the bytes are in flight. */
function copyBytes({ chunk, encoding }: Chunk): Buffer {
  return typeof chunk === "string" ? Buffer.from(chunk, encoding) : Buffer.from(chunk);
}
