// The latency model of a simulated machine's disk. A test makes the disk slow or hung through `machine.timing`.

import { InvalidArgumentError, type Clock, type Random } from "../../runtime/index.js";
import { within } from "../net/index.js";
import type { DiskOperation } from "./sim-disk.js";

/**
 * The latencies of a disk's operations. Each is in ms, is sampled uniformly from its range, and may be up to 500 ms.
 * For a longer wait, set `extraSyncMs` or `hungUntil` of a machine's
 * `timing`.
 */
export interface DiskTimes {
  readonly writeMs: readonly [min: number, max: number];
  readonly syncMs: readonly [min: number, max: number];
  /** The fraction of syncs that take `slowMs` instead. */
  readonly slowRate: number;
  readonly slowMs: readonly [min: number, max: number];
}

/** The latencies of a disk whose operations complete immediately. */
export const instantDisk: DiskTimes = { writeMs: [0, 0], syncMs: [0, 0], slowRate: 0, slowMs: [0, 0] };

/** Maximum latency that `DiskTimes` and `factor` give an operation. */
const MOST_MS = 500;

function checkTimes(times: DiskTimes): void {
  const used = ["writeMs", "syncMs", ...(times?.slowRate > 0 ? (["slowMs"] as const) : [])] as const;
  const capped = used.find((name) => Array.isArray(times?.[name]) && Math.max(...times[name]) > MOST_MS);
  if (capped === undefined) return;
  throw new InvalidArgumentError(
    `disk.${capped} reaches ${Math.max(...times[capped])} ms, but the simulator caps it at ${MOST_MS} ms; ` +
      "for a longer wait, set timing.extraSyncMs or timing.hungUntil of a machine",
    `disk.${capped}`,
  );
}

/** Samples the latency of each operation of one disk. Concurrent operations complete in any order. */
export class DiskTiming {
  /** Multiplies the latencies in `times`, up to their cap of 500 ms. */
  factor = 1;
  /** Operations that start before this time do not complete until then. */
  hungUntil = 0;
  /** Is added to every sync, as on a throttled volume. It has no cap. */
  extraSyncMs = 0;
  /** Disables the occasional slow syncs of `slowRate`, so that a run can bound the time of its recovery. */
  isCalm = false;
  readonly #times: DiskTimes;
  readonly #clock: Clock;
  readonly #random: Random;

  constructor(times: DiskTimes, clock: Clock, random: Random) {
    checkTimes(times);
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
