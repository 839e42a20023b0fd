/** The options of a simulated disk, such as its latency and the way in which a power loss tears writes. */
export interface SimDiskOptions {
  /** The range of an operation's latency, in ms of the runtime's clock. Default: [0, 0]. */
  latencyMs?: readonly [min: number, max: number];
  /** Returns the latency of the next operation in ms. Overrides `latencyMs`. */
  latency?: (operation: DiskOperation) => number;
  /** The size of the blocks into which a power loss may tear a large write. Default: 4096. */
  blockBytes?: number;
  /** The bandwidth that all reads and writes in flight share. Default: no limit. */
  bytesPerMs?: number;
  /** Whether files offer `writeSynced`, as they do on Linux. */
  writesSynced?: boolean;
  /**
   * Intercepts every completion, so that it can be delayed while the process is paused. The operation has already taken
   * effect.
   */
  gate?: (complete: () => void) => void;
}

/**
 * The kind of an operation on a simulated disk. "names" covers metadata operations, such as opening or renaming a file.
 */
export type DiskOperation = "read" | "write" | "sync" | "names";

/** Faults that a disk injects while it has power. They may be changed at any time. */
export interface SimDiskFaults {
  /** The disk's capacity. A write that exceeds it stores what fits and then fails with ENOSPC. */
  capacityBytes: number;
  /** The probability that a file sync fails with EIO. The affected data may or may not ever become durable. */
  syncErrorRate: number;
  /** The probability that a write fails with EIO and has no effect. */
  writeErrorRate: number;
  /** The probability of a short write, which stores only some of its bytes. */
  shortWriteRate: number;
}
