// Describes the byte layout of log segments and snapshots to the simulator's fault injection, which must know where
// recovery can detect a corrupted byte. Recovery cannot detect one in padding, and it takes damage in the last write
// for a torn tail.

import { CorruptLogError } from "./errors.js";
import { ALIGNMENT, checksum, FRAME_HEADER_BYTES, frameBytes } from "./format.js";
import { scanSegment } from "./log/replay.js";

/** The positions from `start` up to, but not including, `end`. */
export type ByteRange = readonly [start: number, end: number];

export interface SegmentLayout {
  /** The number of good records, including the one that repeats the state before the segment. */
  readonly records: number;
  /** The offset after the last good record. */
  readonly end: number;
  /** A later record proves that the bytes before this offset were durable. */
  readonly syncedEnd: number;
  /** The zeros that only align a record, and that no checksum covers. */
  readonly padding: readonly ByteRange[];
}

/** Returns null if the segment is damaged. */
export function segmentLayoutOf(sequence: number, bytes: Uint8Array): SegmentLayout | null {
  try {
    const { frames, end, syncedEnd } = scanSegment("the segment", Buffer.from(bytes), sequence, checksum);
    const padding = frames.map(({ offset, payload: { length } }): ByteRange => [
      offset + FRAME_HEADER_BYTES + length,
      offset + frameBytes(length),
    ]);
    return { records: frames.length, end, syncedEnd, padding };
  } catch (error) {
    if (error instanceof CorruptLogError) return null;
    throw error;
  }
}

/**
 * Returns where the padding of a snapshot file may be. The file ends with one record, and with the four bytes of its
 * length.
 */
export function snapshotPaddingOf({ length }: Uint8Array): ByteRange {
  return [length - 4 - ALIGNMENT, length - 4];
}
