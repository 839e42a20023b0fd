import { heaviestGroup, type Socket } from "../runtime/index.js";
import { hostAndPort } from "./text.js";

/** The socket members that the limiter uses. The sockets of an HTTP server have them too. */
type PendingSocket = Pick<Socket, "remoteAddress" | "remotePort" | "destroy"> & {
  once(event: "close", listener: () => void): unknown;
};

/** Returns the remote "host:port", which is unique among open connections. */
export function addressOf({
  remoteAddress = "?",
  remotePort = 0,
}: Pick<PendingSocket, "remoteAddress" | "remotePort">): string {
  return hostAndPort(remoteAddress, remotePort);
}

/**
 * Limits the connections that have not authenticated yet, so that they cannot lock others out. At the limit it closes the
 * oldest connection from the host that has the most, and never the newest.
 */
export class HandshakeLimiter {
  readonly #maxSockets: number;
  /** The unauthenticated sockets by remote address, oldest first. */
  readonly #sockets = new Map<string, PendingSocket>();

  constructor(maxSockets: number) {
    this.#maxSockets = maxSockets;
  }

  /** Tracks a new socket. Returns true if another one was closed to stay within the limit. */
  enter(socket: PendingSocket): boolean {
    const address = addressOf(socket);
    this.#sockets.set(address, socket);
    socket.once("close", () => {
      if (this.#sockets.get(address) === socket) this.#sockets.delete(address);
    });
    if (this.#sockets.size <= this.#maxSockets) return false;
    this.closeOldest();
    return true;
  }

  /** Stops tracking a socket that has authenticated. */
  leave(address: string): void {
    this.#sockets.delete(address);
  }

  /** Closes the oldest unauthenticated socket of the host that has the most. */
  closeOldest(): void {
    const [oldest] = heaviestGroup(this.#sockets, ([, socket]) => socket.remoteAddress);
    if (oldest === undefined) return;
    const [address, socket] = oldest;
    this.#sockets.delete(address);
    socket.destroy();
  }
}
