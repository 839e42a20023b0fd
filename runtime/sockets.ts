import type * as Internal from "./internal-keys.js";

/**
 * The subset of `node:net` that the transport needs. It is defined in the lowest layer, like Disk, so that the same
 * transport runs over real and simulated sockets. A socket of `node:net` or `node:tls` fits without an adapter.
 */
export interface Sockets {
  /**
   * Connects in the background: "connect" or "error" follows. Only kvraft's own sockets get the host's resolved
   * `addresses`.
   */
  connect(to: { readonly host: string; readonly port: number }, addresses?: readonly string[]): Socket;
  makeListener(): Listener;
  /** @internal The resolver of simulated sockets. Without one, `connect` gets only the name. */
  readonly [Internal.resolver]?: Resolver | undefined;
}

/** The DNS resolver of one process. */
export interface Resolver {
  /** How many lookups can run at once. */
  readonly threads: number;
  /** Reads a monotonic clock, in milliseconds. */
  now(): number;
  /** Resolves to at least one address, the preferred one first. It cannot be cancelled. */
  lookup(name: string): Promise<readonly string[]>;
}

/** One side of an ordered byte stream. It closes when the other side has ended. */
export interface Socket {
  readonly remoteAddress?: string | undefined;
  readonly remotePort?: number | undefined;
  /** The number of written bytes that the operating system has not accepted yet. */
  readonly writableLength: number;
  /** Backpressure: if true, the writer should wait for "drain" before it writes more. */
  readonly writableNeedDrain: boolean;
  /** Queues `chunk` for sending. The caller must not modify it afterwards. */
  write(chunk: Uint8Array): boolean;
  /** Buffers writes, so that they are sent together at `uncork`. */
  cork(): void;
  uncork(): void;
  /** Stops "data" events until `resume`. Once the buffers are full, backpressure reaches the sender. */
  pause(): unknown;
  resume(): unknown;
  /** Closes the writing side. */
  end(): unknown;
  /** Closes at once, in both directions. */
  destroy(): unknown;
  on(event: "data", listener: (chunk: Uint8Array) => void): unknown;
  on(event: "drain", listener: () => void): unknown;
  once(event: "connect" | "end" | "close", listener: () => void): unknown;
  once(event: "error", listener: (error: Error & { readonly code?: string }) => void): unknown;
}

/** A server socket, which accepts connections. */
export interface Listener {
  /** Connections beyond this number are closed at once, with a "drop" event. */
  maxConnections: number;
  /** Starts listening. `backlog` is the maximum number of connections that wait to be accepted. */
  listen(
    at: { readonly host: string; readonly port: number; readonly backlog?: number },
    onListening: () => void,
  ): unknown;
  /** Returns the bound address. A string is the name of a pipe, which the transport never uses. */
  address(): { readonly address: string; readonly port: number } | string | null;
  /** Stops accepting connections. `onClosed` is called once the existing ones have ended. */
  close(onClosed: () => void): unknown;
  on(event: "connection", listener: (socket: Socket) => void): unknown;
  on(event: "drop", listener: (info?: object) => void): unknown;
  on(event: "error", listener: (error: Error) => void): unknown;
  off(event: "error", listener: (error: Error) => void): unknown;
}
