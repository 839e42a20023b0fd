import type { Socket } from "../runtime/index.js";
import { hostAndPort } from "./text.js";

/** The socket members that the limiter uses. The sockets of an HTTP server have them too. */
type Guest = Pick<Socket, "remoteAddress" | "remotePort" | "destroy"> & {
  once(event: "close", listener: () => void): unknown;
};

/** Returns the remote "host:port", which is unique among open connections. */
export function addressOf({
  remoteAddress = "?",
  remotePort = 0,
}: Pick<Guest, "remoteAddress" | "remotePort">): string {
  return hostAndPort(remoteAddress, remotePort);
}

/**
 * Limits the connections that have not authenticated yet, so that they cannot lock others out. At the limit it closes the
 * oldest connection from the host that has the most, and never the newest.
 */
export class HandshakeLimiter {
  readonly #maxGuests: number;
  /** The unauthenticated sockets by remote address, oldest first. */
  readonly #guests = new Map<string, Guest>();

  constructor(maxGuests: number) {
    this.#maxGuests = maxGuests;
  }

  /** Tracks a new socket. Returns true if another one was closed to stay within the limit. */
  enter(guest: Guest): boolean {
    const address = addressOf(guest);
    this.#guests.set(address, guest);
    guest.once("close", () => {
      if (this.#guests.get(address) === guest) this.#guests.delete(address);
    });
    if (this.#guests.size <= this.#maxGuests) return false;
    this.closeOldest();
    return true;
  }

  /** Stops tracking a socket that has authenticated. */
  leave(address: string): void {
    this.#guests.delete(address);
  }

  /** Closes the oldest unauthenticated socket of the host that has the most. */
  closeOldest(): void {
    const counts = new Map<string | undefined, number>();
    for (const { remoteAddress } of this.#guests.values()) {
      counts.set(remoteAddress, (counts.get(remoteAddress) ?? 0) + 1);
    }
    const most = Math.max(...counts.values());
    for (const [address, guest] of this.#guests) {
      if (counts.get(guest.remoteAddress) !== most) continue;
      this.#guests.delete(address);
      guest.destroy();
      return;
    }
  }
}
