// Scrubbing: a running server reads its files back, to find damage while it still has the data in memory.
//
// A scrub reads through the page cache, so it sees damage on the device only in evicted pages.

import type { DiskFile } from "../runtime/index.js";
import { CorruptLogError, FormatTooNewError, isUnreadable } from "./errors.js";
import { CHUNK_BYTES, type Directory } from "./files.js";
import { checksum, decodeFrame, decodeHeader, FRAME_HEADER_BYTES, frameBytes, HEADER_BYTES } from "./format.js";
import { segmentName, snapshotName } from "./file-names.js";
import { readAt } from "./snapshots/snapshot-file.js";
import { checkSnapshot, type Snapshots } from "./snapshots/snapshots.js";
import type { Segment, Wal } from "./log/wal.js";

/** Is awaited after each read, with its size. It limits the rate of a scrub, and cancels it by rejecting. */
export type Pace = (bytes: number) => Promise<void>;

/**
 * Checks the snapshot and the segments, and notes their damage in `directory`. Writes and compaction may go on
 * meanwhile.
 */
export async function scrub(directory: Directory, wal: Wal, snapshots: Snapshots, pace: Pace): Promise<void> {
  const snapshotIndex = (): number => snapshots.newest?.index ?? 0;
  const index = snapshotIndex();
  if (index > 0) {
    const name = snapshotName(index);
    const damage = await examine(directory, name, (path, file) =>
      checkSnapshot(path, file, index, ({ length }) => pace(length)),
    );
    if (damage !== null && index === snapshotIndex()) directory.noteDamage(name, damage);
  }
  for (const segment of wal.segments.slice()) {
    const name = segmentName(segment.sequence);
    const damage = await examine(directory, name, (path, file) => checkSegment(path, file, segment, pace));
    // Compaction may have removed the file, or be about to.
    const isCovered = wal.segments.some(
      ({ sequence, previousLastIndex }) =>
        sequence > segment.sequence && previousLastIndex <= wal.droppableTo(snapshotIndex()),
    );
    if (damage !== null && !isCovered) directory.noteDamage(name, damage);
  }
}

/**
 * Opens a file by its name, as the next start would, and returns the damage that `check` finds. It rethrows other
 * errors.
 */
async function examine(
  directory: Directory,
  name: string,
  check: (path: string, file: DiskFile) => Promise<unknown>,
): Promise<CorruptLogError | null> {
  const path = directory.pathOf(name);
  try {
    const file = await directory.disk.open(path, "read");
    await check(path, file).finally(() => file.close());
    return null;
  } catch (error) {
    if (error instanceof CorruptLogError) return error;
    // This process has written or opened the file, so a newer version in its header can only be damage.
    if (error instanceof FormatTooNewError) return new CorruptLogError(path, 0, "its header has a wrong version");
    const { code } = error as NodeJS.ErrnoException;
    if (isUnreadable(error) || code === "ENOENT") return new CorruptLogError(path, 0, `it cannot be read (${code})`);
    throw error;
  }
}

/** Checks the records that a segment has now, with about one chunk in memory. @throws CorruptLogError */
async function checkSegment(path: string, file: DiskFile, segment: Segment, pace: Pace): Promise<void> {
  const { sequence, salt, bytes: end } = segment;
  decodeHeader("segment", path, await readAt(file, 0, HEADER_BYTES), sequence);
  let window: Buffer = Buffer.alloc(0);
  let start = HEADER_BYTES;
  const load = async (position: number, length: number): Promise<void> => {
    window = await readAt(file, position, Math.min(Math.max(length, CHUNK_BYTES), end - position));
    start = position;
    await pace(window.length);
  };
  const has = (position: number, length: number): boolean => position + length <= start + window.length;
  for (let position = HEADER_BYTES; position < end;) {
    if (!has(position, FRAME_HEADER_BYTES)) await load(position, FRAME_HEADER_BYTES);
    const length = has(position, FRAME_HEADER_BYTES) ? frameBytes(window.readUInt32LE(position - start)) : 0;
    if (!has(position, length)) await load(position, length);
    const frame = decodeFrame(window, position - start, salt, checksum, start);
    if (typeof frame === "string") throw new CorruptLogError(path, position, frame);
    position = start + frame.end;
  }
}
