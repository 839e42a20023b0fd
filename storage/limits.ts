// The sizes and intervals that tune the write-ahead log (WAL), each with its range and default. They are options of
// `openStorage`.

import { setting, integer, type Resolved } from "../runtime/index.js";

const KIB = 1024;
const MIB = 1024 * KIB;

/**
 * On a real disk, a write of this size preallocates nothing. Zeros would double the bytes that reach the disk, which
 * then costs more than the allocation that they save. The next small write preallocates again, at the latest the seal
 * of an idle log. Until then, only the reserve (directory/reserve.ts) has room for the log on a full disk.
 */
export const LARGE_WRITE_BYTES = 96 * KIB;

export const storageLimits = {
  /** The WAL rotates to a new segment when the active one reaches this size. */
  segmentBytes: setting(integer(KIB, 1024 * MIB), 64 * MIB),
  /** The entries of one group commit are split into records of about this size. */
  recordBytes: setting(integer(1, 64 * MIB), MIB),
  /** The approximate maximum size of one group commit. */
  groupBytes: setting(integer(1, 256 * MIB), 2 * MIB),
  /**
   * After this long without a write, the log is sealed: damage in its last record then no longer looks like a torn
   * tail.
   */
  sealAfterMs: setting(integer(1, 3_600_000), 200),
  /** The interval between retries while the disk is full. */
  diskFullRetryMs: setting(integer(1, 60_000), 500),
};

export type StorageLimits = Resolved<typeof storageLimits>;
