// When a lease's TTL began to run, and on which clock.
//
// Snapshots store both facts in one number, `startMs`. `clockOf` decodes it:
//
//     0 and above    a start on the lease clock (lease-clock.ts)
//     -1 to -3       the TTL has not begun (`Pending`)
//     -4 and below   a start on the TTL clock (ttl-clock.ts), stored as `ORIGIN - start`, so 100 becomes -104

/** A group of leases whose TTLs count from the same time. They share this object, so one change starts them all. */
export interface Epoch {
  /** When the group's TTLs began to run, or a `Pending` placeholder if they have not begun. */
  startMs: number;
}

/** The `startMs` of an epoch that has not begun. lease-clock.ts explains the states. Snapshots store the numbers. */
export const Pending = { fresh: -1, closing: -2, renewing: -3 } as const;

const ORIGIN = -4;

export function clockOf({ startMs }: Epoch): "leaseClock" | "ttlClock" | "notStarted" {
  if (startMs <= ORIGIN) return "ttlClock";
  return startMs < 0 ? "notStarted" : "leaseClock";
}

/** Returns when an epoch began on the TTL clock, or undefined if it does not count by that clock. */
export function ttlStartOf(epoch: Epoch): number | undefined {
  return clockOf(epoch) === "ttlClock" ? decodeTtlStart(epoch) : undefined;
}

/** Like `ttlStartOf`, for an epoch that is known to come from `ttlEpochAt`. */
export function decodeTtlStart({ startMs }: Epoch): number {
  return ORIGIN - startMs;
}

export function ttlEpochAt(clockMs: number): Epoch {
  return { startMs: ORIGIN - clockMs };
}
