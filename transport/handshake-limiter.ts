import type { Socket } from "../runtime/index.js";
import { hostAndPort } from "./text.js";

/** What the lobby needs of a socket: also those of an HTTP server fit. */
type Guest = Pick<Socket, "remoteAddress" | "remotePort" | "destroy"> & {
  once(event: "close", listener: () => void): unknown;
};

/** Where a connection comes from. No two open ones share it. */
export function addressOf({
  remoteAddress = "?",
  remotePort = 0,
}: Pick<Guest, "remoteAddress" | "remotePort">): string {
  return hostAndPort(remoteAddress, remotePort);
}

/**
 * Connections of which nobody knows yet what they are worth. They cannot keep others outside: when there are too many, the
 * oldest is closed, and never the newest. Who comes from one machine with most of them loses its own ones first.
 */
export class HandshakeLimiter {
  readonly #maxGuests: number;
  /** By address, the oldest first. */
  readonly #guests = new Map<string, Guest>();

  constructor(maxGuests: number) {
    this.#maxGuests = maxGuests;
  }

  /** Returns whether another one had to be closed for it. */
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

  /** It has said who it is. */
  leave(address: string): void {
    this.#guests.delete(address);
  }

  /** Of the machine that has most of them. */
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
