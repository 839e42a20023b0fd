import { DEFAULT_ENGINE, ENGINE_NAMES, type EngineName } from "../../../server/config/settings.js";

/** The size at which a tier runs a heavy test. The two sizes have different seeds, so that no case runs twice. */
export class Size {
  readonly isFull: boolean;
  readonly firstSeed: number;
  readonly engines: readonly EngineName[];

  constructor(isFull: boolean) {
    this.isFull = isFull;
    this.firstSeed = isFull ? 1 : 100_001;
    this.engines = isFull ? ENGINE_NAMES : [DEFAULT_ENGINE];
  }

  /** Returns the number of cases, given their number at the full size. */
  count(full: number): number {
    return this.isFull ? full : Math.ceil(full / 20);
  }

  /** Returns the seeds, given their number at the full size. */
  seeds(full: number): number[] {
    return Array.from({ length: this.count(full) }, (_, i) => this.firstSeed + i);
  }
}

/** The small case that `npm test` runs. */
export const SMALL = new Size(false);
/** The size of the soak tier. */
export const FULL = new Size(true);
