import type { Link } from "./host.js";

/** The initial retransmission backoff. It doubles with each attempt. */
const FIRST_PAUSE_MS = 200;
/** Once the retransmission backoff reaches this value, the peer counts as dead: three minutes in total. */
const LONGEST_PAUSE_MS = 60_000;

/**
 * One direction of a simulated TCP connection (sockets.ts): data arrives once and in order. Data that meets a cut link
 * or a powered-off machine is retransmitted with exponential backoff. Random loss only delays data, by the initial
 * backoff.
 */
export class DirectedLink {
  readonly link: Link;
  readonly #onTimeout: () => void;
  /** The delivery callbacks of the data in flight, in send order. */
  readonly #flying: (() => void)[] = [];
  /** The earliest time at which further data may arrive. It keeps the data in order. */
  #landsAtMs = 0;
  /** Incremented by `cancelRetransmissions`. A retransmission from an earlier epoch does nothing. */
  #epoch = 0;

  constructor(link: Link, onTimeout: () => void) {
    this.link = link;
    this.#onTimeout = onTimeout;
  }

  /** Calls `sent` once the sender has processed `bytes` and the link has transmitted them at its current bandwidth. */
  load(bytes: number, sent: () => void): void {
    this.link.prepareSend(bytes, () => this.link.pipe.send(bytes, sent));
  }

  /** Calls `onSent` once delivery is certain, and then `arrive` on the receiving machine. */
  carry(arrive: () => void, onSent?: () => void, pauseMs = FIRST_PAUSE_MS): void {
    const { link } = this;
    const { clock } = link.from.network;
    if (link.isCut || link.to.isDark) {
      if (pauseMs > LONGEST_PAUSE_MS) return this.#onTimeout();
      const epoch = this.#epoch;
      clock.setTimeout(() => {
        if (this.#epoch === epoch) this.carry(arrive, onSent, 2 * pauseMs);
      }, pauseMs);
      return;
    }
    const nowMs = clock.now();
    this.#landsAtMs = Math.max(this.#landsAtMs, nowMs + this.#delayMs());
    this.#flying.push(arrive);
    clock.setTimeout(this.#land, this.#landsAtMs - nowMs);
    onSent?.();
  }

  /** Keeps all data that is sent from now on from arriving within `ms`. */
  stall(ms: number): void {
    this.#landsAtMs = Math.max(this.#landsAtMs, this.link.from.network.clock.now() + ms);
  }

  /** Cancels all retransmissions. Data in flight still arrives. */
  cancelRetransmissions(): void {
    this.#epoch++;
  }

  #delayMs(): number {
    const { delayMs, isLost } = this.link.from.network.draw(this.link);
    return delayMs + this.link.distanceMs + (isLost ? FIRST_PAUSE_MS : 0);
  }

  /** Rounding can fire timers out of send order, so each timer delivers the oldest data in flight. */
  readonly #land = (): void => (this.#flying.shift() as () => void)();
}
