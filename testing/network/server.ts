// Lets a `net.Server` listen on the simulated TCP. It accepts connections from all machines, whatever address it has
// asked for.

import http from "node:http";
import net from "node:net";

import type { Listener } from "../../runtime/index.js";
import type { SimulatedSocket } from "../../sim/internal.js";
import { systemError, type Endpoint } from "./endpoint.js";
import { HttpConnections } from "./http-server.js";
import { LOOPBACK } from "./names.js";
import { addressIn, callbackIn, portOf, SocketDriver } from "./socket.js";

const drivers = new WeakMap<net.Server, ServerDriver>();

export const serverDriverOf = (server: net.Server): ServerDriver | undefined => drivers.get(server);

export function listen(server: net.Server, args: readonly unknown[], endpoint: Endpoint): net.Server {
  const driver = drivers.get(server) ?? new ServerDriver(server, endpoint);
  drivers.set(server, driver);
  driver.listen(args);
  return server;
}

/** Does for one `net.Server` what the operating system would: it holds the port and accepts connections. */
export class ServerDriver {
  readonly http: HttpConnections | undefined;
  address: net.AddressInfo | null = null;
  connections = 0;
  readonly #server: net.Server;
  readonly #endpoint: Endpoint;
  #listener: Listener | undefined;

  constructor(server: net.Server, endpoint: Endpoint) {
    this.#server = server;
    this.#endpoint = endpoint;
    this.http = server instanceof http.Server ? new HttpConnections(server, endpoint) : undefined;
    Object.defineProperty(server, "listening", { get: () => this.address !== null, configurable: true });
  }

  listen(args: readonly unknown[]): void {
    const server = this.#server;
    const endpoint = this.#endpoint;
    if (this.address !== null) {
      throw Object.assign(new Error("the server is listening already"), { code: "ERR_SERVER_ALREADY_LISTEN" });
    }
    const wanted = addressIn(args);
    const wantedPort = portOf(wanted, endpoint);
    const address = wanted.host === "localhost" ? LOOPBACK : wanted.host || "0.0.0.0";
    const onListening = callbackIn(args);
    if (onListening !== undefined) server.once("listening", onListening);
    if (endpoint.ports.has(wantedPort)) {
      const error = systemError("listen", "EADDRINUSE", `${address}:${wantedPort}`, { address, port: wantedPort });
      setImmediate(() => server.emit("error", error));
      return;
    }
    const inContext = endpoint.captureContext();
    const listener = endpoint.place.sockets.makeListener();
    listener.listen({ host: address, port: wantedPort }, () =>
      inContext(() => this.#listener === listener && server.emit("listening")),
    );
    const { port } = listener.address() as { port: number };
    listener.on("connection", (tcp) => inContext(() => this.#accept(tcp as SimulatedSocket, port)));
    this.#listener = listener;
    this.address = { address, port, family: address.includes(":") ? "IPv6" : "IPv4" };
    endpoint.ports.add(port);
    this.setRef(true);
    wanted.signal?.addEventListener("abort", () => server.close());
  }

  setRef(hasRef: boolean): void {
    this.#endpoint.keepAlive(this, hasRef && this.address !== null);
  }

  close(onClosed: ((error?: Error) => void) | undefined): void {
    const { address } = this;
    const notRunning = (): Error =>
      Object.assign(new Error("Server is not running."), { code: "ERR_SERVER_NOT_RUNNING" });
    if (onClosed) this.#server.once("close", address === null ? () => onClosed(notRunning()) : onClosed);
    if (address !== null) this.#endpoint.ports.delete(address.port);
    this.#listener?.close(() => {});
    this.#listener = undefined;
    this.address = null;
    this.setRef(false);
    this.#closeIfDrained();
  }

  #closeIfDrained(): void {
    if (this.address === null && this.connections === 0) process.nextTick(() => this.#server.emit("close"));
  }

  #accept(tcp: SimulatedSocket, port: number): void {
    const server: net.Server & { allowHalfOpen?: boolean } = this.#server;
    // A paused program may find connections that arrived before it closed the server.
    if (this.address === null || this.connections >= server.maxConnections) {
      tcp.destroy();
      return;
    }
    const socket = Object.assign(new net.Socket({ allowHalfOpen: server.allowHalfOpen }), { server });
    const driver = new SocketDriver(socket, this.#endpoint);
    driver.accept(tcp, port);
    this.connections++;
    socket.once("close", () => {
      this.connections--;
      this.#closeIfDrained();
    });
    this.http?.add(socket, driver);
    server.emit("connection", socket);
  }
}
