// When a lease's TTL began to run, and on which clock.

/** A group of leases whose TTLs count from the same time. They share this object, so one change starts them all. */
export interface Epoch {
  /**
   * The clock on which the TTLs run (lease-clock.ts, ttl-clock.ts). The other three states precede a start on the lease
   * clock, and lease-clock.ts explains them.
   */
  state: "onLeaseClock" | "onTtlClock" | "fresh" | "closing" | "renewing";
  /** The start on that clock, or 0 before the start. */
  startMs: number;
}

export function ttlEpochAt(startMs: number): Epoch {
  return { state: "onTtlClock", startMs };
}

/** Returns when an epoch began on the TTL clock, or undefined if it does not count by that clock. */
export function ttlStartOf({ state, startMs }: Epoch): number | undefined {
  return state === "onTtlClock" ? startMs : undefined;
}
