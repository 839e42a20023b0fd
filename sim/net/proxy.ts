// A simulated TCP proxy in front of a host's ports, like HAProxy or a sidecar. sockets.ts consults it.

import type { Socket } from "../../runtime/index.js";
import type { Host } from "./host.js";

/** How a proxy closes a caller's connection if the program is down: with a FIN, or with a reset. */
export const PROXY_CLOSINGS = ["hangUp", "reset"] as const;
export type ProxyClosing = (typeof PROXY_CLOSINGS)[number];

/** The host's end of an incoming connection. */
type Incoming = Socket & { reset(): void };

const proxies = new WeakMap<Host, TcpProxy>();

export function proxyOf(host: Host): TcpProxy | undefined {
  return proxies.get(host);
}

/**
 * The proxy runs on the host's machine, so it outlives a crash of the program, but not a power loss. It adds no latency
 * and no buffer, and the program's outgoing connections bypass it.
 */
export class TcpProxy {
  readonly #host: Host;
  readonly #closing: ProxyClosing;
  readonly #connections = new Set<Incoming>();
  #downUntilMs = 0;

  /** Puts the proxy in front of `host`. Call it before the host accepts a connection. */
  constructor(host: Host, closing: ProxyClosing) {
    this.#host = host;
    this.#closing = closing;
    proxies.set(host, this);
  }

  get isListening(): boolean {
    return this.#host.network.clock.now() >= this.#downUntilMs;
  }

  /** Reloads gracefully. The ports stay open, and the old connections stay for `drainMs` before the proxy hangs up. */
  reload(drainMs: number): void {
    const old = [...this.#connections];
    this.#host.network.clock.setTimeout(() => {
      for (const socket of old) if (this.#connections.has(socket)) socket.destroy();
    }, drainMs);
  }

  /** Restarts abruptly. All connections to the host are reset, and its ports refuse new ones for `downMs`. */
  restart(downMs: number): void {
    this.#downUntilMs = Math.max(this.#downUntilMs, this.#host.network.clock.now() + downMs);
    for (const socket of this.#connections) socket.reset();
  }

  /** Notes a connection that the proxy has passed on to the program. */
  relay(socket: Incoming): void {
    this.#connections.add(socket);
    socket.once("close", () => this.#connections.delete(socket));
  }

  /** Closes a connection because the program is down. */
  close(socket: Incoming): void {
    if (this.#closing === "reset") {
      socket.reset();
    } else {
      socket.destroy();
    }
  }

  /** Called when the program crashes. If `power` is true, the proxy dies with it, and callers are not notified. */
  onCrash(power: boolean): void {
    if (!power) for (const socket of this.#connections) this.close(socket);
    this.#connections.clear();
  }
}
