import { heaviestGroup, type Socket } from "../../runtime/index.js";
import type { ConnectionBudget, CountedConnection } from "./connection-budget.js";
import { addressText } from "../text.js";

/** The socket members that the limiter uses. The sockets of an HTTP server have them too. */
type PendingSocket = Pick<Socket, "remoteAddress" | "remotePort" | "destroy"> & {
  once(event: "close", listener: () => void): unknown;
};

/** Returns the remote "host:port", which is unique among open connections. */
export function addressOf({
  remoteAddress = "?",
  remotePort = 0,
}: Pick<PendingSocket, "remoteAddress" | "remotePort">): string {
  return addressText({ host: remoteAddress, port: remotePort });
}

/**
 * Limits the connections that have not authenticated yet, so that they cannot lock others out. At the limit it closes
 * the oldest connection from the host that has the most, and never the newest.
 *
 * While the `overflow` budget has free room, that connection moves there instead. Otherwise thousands of clients that
 * reconnect after a restart would close each other's connections before any had finished its handshake.
 */
export class HandshakeLimiter {
  readonly #maxSockets: number;
  /** The unauthenticated sockets by remote address, oldest first. */
  readonly #sockets = new Map<string, PendingSocket>();
  readonly #overflow: ConnectionBudget | undefined;
  readonly #inOverflow = new Map<string, CountedConnection>();

  constructor(maxSockets: number, overflow?: ConnectionBudget) {
    this.#overflow = overflow;
    this.#maxSockets = maxSockets;
  }

  /** Tracks a new socket. Returns true if another one was closed to stay within the limit. */
  enter(socket: PendingSocket): boolean {
    const address = addressOf(socket);
    this.#sockets.set(address, socket);
    socket.once("close", () => {
      if (this.#sockets.get(address) === socket) this.#sockets.delete(address);
    });
    if (this.#sockets.size <= this.#maxSockets || this.#moveToOverflow()) return false;
    this.closeOldest();
    return true;
  }

  /** Stops tracking a socket that has authenticated. */
  leave(address: string): void {
    const counted = this.#inOverflow.get(address);
    if (counted !== undefined) this.#overflow?.release(counted);
    this.#inOverflow.delete(address);
    this.#sockets.delete(address);
  }

  /** Closes the oldest unauthenticated socket of the host that has the most. */
  closeOldest(): void {
    this.#takeOldest()?.socket.destroy();
  }

  #moveToOverflow(): boolean {
    const budget = this.#overflow;
    const oldest = budget?.hasFreeRoom ? this.#takeOldest() : undefined;
    if (budget === undefined || oldest === undefined) return false;
    const { address, socket } = oldest;
    const counted = { evict: (): void => void socket.destroy() };
    this.#inOverflow.set(address, counted);
    budget.addUnauthenticated(counted, socket.remoteAddress ?? "");
    socket.once("close", () => {
      budget.release(counted);
      if (this.#inOverflow.get(address) === counted) this.#inOverflow.delete(address);
    });
    return true;
  }

  #takeOldest(): { address: string; socket: PendingSocket } | undefined {
    const [oldest] = heaviestGroup(this.#sockets, ([, socket]) => socket.remoteAddress);
    if (oldest === undefined) return undefined;
    const [address, socket] = oldest;
    this.#sockets.delete(address);
    return { address, socket };
  }
}
