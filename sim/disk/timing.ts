import type { Clock, Random } from "../../runtime/index.js";
import { within } from "../net/index.js";
import type { DiskOperation } from "./sim-disk.js";

/** The latencies of a disk's operations. Each is in ms and is sampled uniformly from its range. */
export interface DiskTimes {
  readonly writeMs: readonly [min: number, max: number];
  readonly syncMs: readonly [min: number, max: number];
  /** The fraction of syncs that take `slowMs` instead. */
  readonly slowRate: number;
  readonly slowMs: readonly [min: number, max: number];
}

/** The latencies of a disk whose operations complete immediately. */
export const instantDisk: DiskTimes = { writeMs: [0, 0], syncMs: [0, 0], slowRate: 0, slowMs: [0, 0] };

/** Maximum latency that `factor` gives an operation. */
const MOST_MS = 500;

/** Samples the latency of each operation of one disk. Concurrent operations complete in any order. */
export class DiskTiming {
  /** Multiplies the latencies in `times`. */
  factor = 1;
  /** Operations that start before this time do not complete until then. */
  hungUntil = 0;
  /** Is added to every sync, as on a throttled volume. */
  extraSyncMs = 0;
  /** Disables the occasional slow syncs of `slowRate`, so that a run can bound the time of its recovery. */
  isCalm = false;
  readonly #times: DiskTimes;
  readonly #clock: Clock;
  readonly #random: Random;

  constructor(times: DiskTimes, clock: Clock, random: Random) {
    this.#times = times;
    this.#clock = clock;
    this.#random = random;
  }

  next(operation: DiskOperation): number {
    const left = this.hungUntil - this.#clock.now();
    const ms = Math.min(MOST_MS, this.#usual(operation) * this.factor) + (operation === "sync" ? this.extraSyncMs : 0);
    return left > 0 ? left + ms : ms;
  }

  #usual(operation: DiskOperation): number {
    const { writeMs, syncMs, slowMs, slowRate } = this.#times;
    // Directory operations and reads are served from the cache.
    if (operation === "names" || operation === "read") return 0;
    const [, maxWriteMs] = writeMs;
    if (operation === "write" && maxWriteMs === 0) return 0;
    const luck = this.#random.next();
    const place = this.#random.next();
    return within(operation === "write" ? writeMs : luck < slowRate && !this.isCalm ? slowMs : syncMs, place);
  }
}
