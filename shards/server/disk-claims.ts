// The disk space that a group's leader has reserved for shards that are about to arrive. Other writes may not take it.
//
// Such a reservation, a claim, exists only in the leader's memory. It shrinks as the parts arrive, and ends when its
// shard is installed or dropped. All claims expire once no part has arrived for a while, so a mover that has died holds
// no space.
//
// A claim thus ends with the move, or after 30 s without progress.

import type { Clock } from "../../runtime/index.js";
import type { Slot } from "./slot.js";

const MAX_IDLE_MS = 30_000;

export class DiskClaims {
  readonly #claims = new Map<number, { readonly epoch: number; readonly bytes: number }>();
  readonly #slotOf: (shard: number) => Slot | undefined;
  readonly #clock: Clock;
  #expiresAtMs = 0;

  constructor(slotOf: (shard: number) => Slot | undefined, clock: Clock) {
    this.#slotOf = slotOf;
    this.#clock = clock;
  }

  /** The claimed bytes that have yet to arrive. */
  get bytes(): number {
    if (this.#claims.size === 0) return 0;
    if (this.#clock.now() >= this.#expiresAtMs) this.#claims.clear();
    let total = 0;
    for (const [shard, { epoch, bytes }] of this.#claims) {
      const slot = this.#slotOf(shard);
      const isOver = slot !== undefined && (slot.epoch > epoch || (slot.epoch === epoch && slot.state !== "arriving"));
      if (isOver) {
        this.#claims.delete(shard);
      } else {
        total += this.#growthOf(shard, bytes);
      }
    }
    return total;
  }

  /** Replaces a shard's claim. Returns false if `roomBytes` do not hold it beside the other claims. */
  claim(shard: number, epoch: number, bytes: number, roomBytes: number): boolean {
    this.#claims.delete(shard);
    if (this.#growthOf(shard, bytes) > Math.max(0, roomBytes - this.bytes)) return false;
    this.#expiresAtMs = this.#clock.now() + MAX_IDLE_MS;
    this.#claims.set(shard, { epoch, bytes });
    return true;
  }

  /** Call it for each part that arrives. */
  renew(): void {
    if (this.bytes > 0) this.#expiresAtMs = this.#clock.now() + MAX_IDLE_MS;
  }

  /**
   * Returns the further bytes that a shard needs. An install replaces whatever the group has of the shard, so that part
   * is subtracted.
   */
  #growthOf(shard: number, bytes: number): number {
    const slot = this.#slotOf(shard);
    return Math.max(0, bytes - (slot?.arrival?.received ?? slot?.store?.bytes ?? 0));
  }
}
