import { setting, integer, type Resolved } from "../runtime/index.js";

const KIB = 1024;
const MIB = 1024 * KIB;

export const storageLimits = {
  /** The log moves on to a new file when one has this many bytes. */
  segmentBytes: setting(integer(KIB, 1024 * MIB), 64 * MIB),
  /** Rows that go to the disk together are put into records of about this many bytes. */
  recordBytes: setting(integer(1, 64 * MIB), MIB),
  /** About this many bytes go to the disk at once. */
  groupBytes: setting(integer(1, 256 * MIB), 2 * MIB),
  /** How long to wait before a full disk is tried again. */
  diskFullRetryMs: setting(integer(1, 60_000), 500),
};

export type StorageLimits = Resolved<typeof storageLimits>;
