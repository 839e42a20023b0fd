// Detects that this node's disk, or its link to a peer, stays slow, for the node's log and status. Several samples must
// be slow, so a single stall reports nothing.

import { getOrMake } from "../../../runtime/index.js";
import type { StorageStats } from "../../../storage/index.js";
import type { Logger } from "../../../transport/index.js";
import type { Slowness } from "../../protocol/status.js";
import { describeSlowness, ROUND_TRIPS_PER_TIMEOUT } from "../../health/slowness-text.js";

export const SLOWNESS_CHECK_MS = 1000;
/** A disk is slow if `SLOW_SYNCS` of its last `SYNC_SAMPLES` sampled syncs were, even with fast ones in between. */
const SYNC_SAMPLES = 10;
const SLOW_SYNCS = 3;
/** A fast sync after this many checks without any sync clears the samples, because the disk may have been repaired. */
const IDLE_CHECKS = 10;
const PING_SAMPLES = 5;
const SLOW_SYNC_MS = 200;
/** A round trip below this time is never slow, however short the election timeout is. */
const SLOW_LINK_MS = 100;

export interface SlownessOptions {
  readonly electionTimeoutMs: number;
  readonly logger: Logger;
  readonly storages: () => readonly Pick<StorageStats, "syncs" | "lastSyncMs">[];
  /** Returns the round-trip time of the last ping to each connected peer, in milliseconds, by id. */
  readonly pings: () => ReadonlyMap<number, number>;
}

export class SlownessWatch {
  /** The latest check has found these disks and links slow. */
  found: readonly Slowness[] = [];
  readonly #options: SlownessOptions;
  /** The number of syncs that each storage had made at the last check. */
  readonly #syncCounts: number[] = [];
  readonly #syncDurationsMs: number[] = [];
  readonly #roundTripsMs = new Map<number, number[]>();
  #idleChecks = 0;

  constructor(options: SlownessOptions) {
    this.#options = options;
  }

  /** Call it every `SLOWNESS_CHECK_MS`. It logs what has become slow. */
  check(): void {
    const found = [...this.#slowDisk(), ...this.#slowLinks()];
    for (const slowness of found) {
      if (this.#wasSlow(slowness.peer)) continue;
      const { text, advice } = describeSlowness(slowness);
      this.#options.logger.warn({ ...slowness }, `${text}; ${advice}`);
    }
    this.found = found;
  }

  #slowDisk(): Slowness[] {
    this.#idleChecks++;
    for (const [i, { syncs, lastSyncMs }] of this.#options.storages().entries()) {
      if (syncs > (this.#syncCounts[i] ?? 0)) {
        const mayBeRepaired = this.#idleChecks > IDLE_CHECKS && lastSyncMs < SLOW_SYNC_MS;
        if (mayBeRepaired) this.#syncDurationsMs.length = 0;
        this.#idleChecks = 0;
        addSample(this.#syncDurationsMs, lastSyncMs, SYNC_SAMPLES);
      }
      this.#syncCounts[i] = syncs;
    }
    return this.#judge(null, this.#syncDurationsMs, SLOW_SYNCS, SLOW_SYNC_MS);
  }

  #slowLinks(): Slowness[] {
    const pings = this.#options.pings();
    const limitMs = Math.max(SLOW_LINK_MS, this.#options.electionTimeoutMs / ROUND_TRIPS_PER_TIMEOUT);
    for (const peer of this.#roundTripsMs.keys()) if (!pings.has(peer)) this.#roundTripsMs.delete(peer);
    return [...pings].flatMap(([peer, ms]) => {
      const samples = getOrMake(this.#roundTripsMs, peer, (): number[] => []);
      addSample(samples, ms, PING_SAMPLES);
      return this.#judge(peer, samples, PING_SAMPLES, limitMs);
    });
  }

  /**
   * Reports a link, or the disk if `peer` is null, as slow if `needed` samples have reached `limitMs`. It then stays
   * slow down to 80 % of the limit. This hysteresis keeps a time near the limit from filling the log.
   */
  #judge(peer: number | null, samples: readonly number[], needed: number, limitMs: number): Slowness[] {
    // `needed` samples have reached the limit exactly if the `needed`-th slowest sample has.
    const ms = Math.round(samples.toSorted((a, b) => b - a)[needed - 1] ?? 0);
    return ms >= (this.#wasSlow(peer) ? 0.8 * limitMs : limitMs) ? [{ peer, ms }] : [];
  }

  #wasSlow(peer: number | null): boolean {
    return this.found.some((slowness) => slowness.peer === peer);
  }
}

function addSample(samples: number[], ms: number, kept: number): void {
  samples.push(ms);
  if (samples.length > kept) samples.shift();
}
