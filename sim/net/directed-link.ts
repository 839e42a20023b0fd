import type { Link } from "./host.js";

/** What was lost is sent again after this pause, then after twice as long, and so on. */
const FIRST_PAUSE_MS = 200;
/** Once the retransmission backoff reaches this value, the peer counts as dead: three minutes in total. */
const LONGEST_PAUSE_MS = 60_000;

/**
 * One direction of a connection, as TCP makes it: everything arrives once and in order. What meets a cut link, or a machine
 * without power, is sent again, with growing pauses; what the link would lose arrives later by the first of them.
 */
export class DirectedLink {
  readonly link: Link;
  readonly #onTimeout: () => void;
  /** In flight, in order. */
  readonly #flying: (() => void)[] = [];
  #landsAtMs = 0;
  /** Counts how often everything was forgotten. */
  #epoch = 0;

  constructor(link: Link, onTimeout: () => void) {
    this.link = link;
    this.#onTimeout = onTimeout;
  }

  /** Calls `sent` once the sender has processed `bytes` and the link has transmitted them at its current bandwidth. */
  load(bytes: number, sent: () => void): void {
    const { conditions, from, mostBytesPerMs, pipe } = this.link;
    const { computer, network } = from;
    const { bytesPerMs = Infinity } = conditions ?? network.conditions;
    pipe.bytesPerMs = Math.min(bytesPerMs, mostBytesPerMs);
    computer?.code(bytes);
    const busyMs = computer?.busyMs ?? 0;
    if (busyMs > 0) network.clock.setTimeout(() => pipe.send(bytes, sent), busyMs);
    else pipe.send(bytes, sent);
  }

  /** Calls `arrive` on the other machine, and before that `onSent`, once nothing can stop it any more. */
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

  /** Nothing is sent again. What is in flight still arrives. */
  forget(): void {
    this.#epoch++;
  }

  #delayMs(): number {
    const { delayMs, isLost } = this.link.from.network.draw(this.link);
    return delayMs + this.link.distanceMs + (isLost ? FIRST_PAUSE_MS : 0);
  }

  /** Timers of one moment may fire in another order than things were sent, by a rounding: what lands is always the first. */
  readonly #land = (): void => (this.#flying.shift() as () => void)();
}
