import { createServer, connect } from "node:net";
import type { AddressInfo, Socket } from "node:net";

import { TcpProxy } from "../harness/process/tcp-proxy.js";
import { makeService, Server } from "../../labrpc/index.js";
import type { Handler } from "../../labrpc/index.js";
import { FrameDecoder } from "../../transport/framing/frames.js";
import { connectTo, listen } from "../../transport/index.js";
import type { ConnectOptions, ListenOptions, Logger, TcpEnd, TransportServer } from "../../transport/index.js";
import { freePorts } from "../harness/process/nodes.js";
import { stallFreeRuntime } from "../harness/process/stalls.js";

export const runtime = stallFreeRuntime();
export const CLUSTER = "test-cluster";

/** A logger that records its lines. */
export class LogBook implements Logger {
  readonly lines: string[] = [];
  readonly debug = (details: object, message: string): void => this.#add("debug", details, message);
  readonly info = (details: object, message: string): void => this.#add("info", details, message);
  readonly warn = (details: object, message: string): void => this.#add("warn", details, message);
  readonly error = (details: object, message: string): void => this.#add("error", details, message);

  #add(level: string, details: object, message: string): void {
    const { err } = details as { err?: Error };
    this.lines.push(`${level}: ${message}${err === undefined ? "" : `: ${err.message}`}`);
  }
}

export function serverOf(handlers: Record<string, Handler>, name = "Test"): Server {
  const server = new Server();
  server.addService(makeService(name, handlers));
  return server;
}

const echo = (args: unknown): object => ({ args });

/** Everything that a test opens is closed when the test ends. */
export class World implements AsyncDisposable {
  readonly #open: AsyncDisposable[] = [];

  /** Serves the method Test.Echo by default. */
  async listen(options: Partial<ListenOptions> = {}): Promise<TransportServer> {
    const base = { runtime, clusterId: CLUSTER, nodeId: "n1", server: serverOf({ Echo: echo }) };
    const server = await listen({ ...base, ...options });
    this.#open.push(server);
    return server;
  }

  connect(port: number, options: Partial<ConnectOptions> = {}): TcpEnd {
    const base = { runtime, host: "127.0.0.1", port, clusterId: CLUSTER, as: "client" } as const;
    // Long: a busy machine must not turn a reply into null, where a test does not ask for it.
    const limits = { connectWaitMs: 2000, ...options.limits };
    const end = connectTo({ ...base, ...options, limits });
    this.#open.push(end);
    return end;
  }

  /** Stands between callers and the server on `port`. */
  async proxy(port: number): Promise<TcpProxy> {
    const proxy = await TcpProxy.listen(port, runtime.random);
    this.#open.push({ [Symbol.asyncDispose]: () => proxy.close() });
    return proxy;
  }

  /** A bare listener; what comes in is passed to `onSocket`. */
  async bare(onSocket: (socket: Socket) => void): Promise<number> {
    const sockets = new Set<Socket>();
    const server = createServer((socket) => {
      sockets.add(socket);
      socket.on("error", () => {});
      onSocket(socket);
    });
    this.#open.push({
      [Symbol.asyncDispose]: () => {
        for (const socket of sockets) socket.destroy();
        return new Promise<void>((resolve) => void server.close(() => resolve()));
      },
    });
    await new Promise<void>((resolve) => void server.listen(0, "127.0.0.1", resolve));
    return (server.address() as AddressInfo).port;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    // Callers first: a server's close waits for its callers.
    await Promise.all(this.#open.reverse().map((thing) => thing[Symbol.asyncDispose]()));
  }
}

/** Returns an unused port. */
export async function freePort(): Promise<number> {
  const [port] = await freePorts(1);
  return port as number;
}

export function say(socket: Socket, kind: number, body: Uint8Array): void {
  const head = Buffer.alloc(9);
  head.writeUInt32BE(body.length + 5);
  head[4] = kind;
  socket.write(Buffer.concat([head, body]));
}

/** Sends raw frames. Resolves to the frames received until the other side hangs up. */
export function speak(port: number, ...frames: [number, Uint8Array][]): Promise<{ kind: number; body: Buffer }[]> {
  return new Promise((resolve) => {
    const answers: { kind: number; body: Buffer }[] = [];
    const decoder = new FrameDecoder(10_000);
    const socket = connect(port, "127.0.0.1", () => {
      for (const [kind, body] of frames) say(socket, kind, body);
    });
    socket.on("error", () => {});
    socket.on("close", () => resolve(answers));
    socket.on("data", (chunk) =>
      decoder.push(chunk, (kind, _id, body) => {
        answers.push({ kind, body: Buffer.from(body) });
        return true;
      }),
    );
  });
}

/** Waits until `condition` holds; fails after five seconds. */
export async function until(condition: () => boolean, what: string): Promise<void> {
  const end = runtime.clock.now() + 5000;
  while (!condition()) {
    if (runtime.clock.now() > end) throw new Error(`not within five seconds: ${what}`);
    await new Promise((resolve) => void setTimeout(resolve, 2));
  }
}

export async function timed<T>(act: () => Promise<T>): Promise<{ value: T; ms: number }> {
  const started = runtime.clock.now();
  const value = await act();
  return { value, ms: runtime.clock.now() - started };
}
