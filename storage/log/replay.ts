// Reads WAL segments, and replays their records on top of the newest snapshot.
//
// A bad record is either torn or damaged. If a crash tore it, it was never acknowledged, and can be truncated. If the
// disk damaged it later, data are lost. To tell them apart, each record notes how much of its file was already durable
// (`syncedEnd`). The last write has no successor to do that, so an idle log gets an empty record, the seal.
//
// For example, the record at byte 4096 is bad, and a good one follows. If the good one has a `syncedEnd` of 4096, both
// awaited the same sync, and the log is cut at 4096. If it has 8192, the bad one was durable, and the log is corrupt.
//
// Installing a snapshot changes two files, and a crash can come between them. So the log first gets a record that
// `needs` the snapshot. If the log ends with that record and the snapshot is missing, recovery revokes the record.

import { Contents, sizeOf } from "../contents.js";
import { CorruptLogError } from "../errors.js";
import { decodeFrame, decodeHeader, findProofOfDamage, frameBytes, HEADER_BYTES } from "../format.js";
import { type Checksum, fieldsOf, type Packed, type Row } from "../types.js";
import type { Extent } from "./log-reader.js";
import { RECORDS_PER_HEAP_CHECK, type PagedReplay } from "./paged-replay.js";
import { decodeBase, decodeRecord, isSeal, type LogRecord } from "./records.js";

interface ScannedFrame {
  readonly offset: number;
  readonly payload: Uint8Array;
}

/** The valid frames of a segment file, and the state of its tail. */
export interface ScannedSegment {
  readonly file: string;
  readonly sequence: number;
  readonly version: number;
  readonly salt: number;
  readonly frames: readonly ScannedFrame[];
  /** The offset after the last good record. */
  readonly end: number;
  /** The bytes before this offset were durable when the last good record was written. */
  readonly syncedEnd: number;
  /** What is wrong with the bytes after `end`, or null if there are none or only preallocated zeros. */
  readonly tail: string | null;
}

/**
 * Reads a segment up to its first bad record. That record is a torn tail unless a later one proves that it was durable.
 * `checkHeap` is called at intervals, so that it can throw before a large log exhausts the memory.
 * @throws CorruptLogError, FormatTooNewError
 */
export function scanSegment(
  file: string,
  bytes: Buffer,
  sequence: number,
  checksum: Checksum,
  checkHeap?: () => void,
): ScannedSegment {
  const { version, salt } = decodeHeader("segment", file, bytes, sequence);
  const frames: ScannedFrame[] = [];
  let end = HEADER_BYTES;
  let syncedEnd = 0;
  let tail: string | null = null;
  while (end < bytes.length && tail === null) {
    const frameOrProblem = decodeFrame(bytes, end, salt, checksum);
    if (typeof frameOrProblem === "string") {
      if (frames.length > 0 && isZeros(bytes, end)) break;
      // A segment gets its final name only after its first record is durable, so that record cannot be torn.
      if (frames.length === 0) throw new CorruptLogError(file, end, frameOrProblem);
      const proof = findProofOfDamage(bytes, end, salt, checksum);
      if (proof >= 0) {
        throw new CorruptLogError(file, end, `${frameOrProblem}, but the record at byte ${proof} was written later`);
      }
      tail = frameOrProblem;
    } else {
      frames.push({ offset: end, payload: frameOrProblem.payload });
      ({ end, syncedEnd } = frameOrProblem);
      if (frames.length % RECORDS_PER_HEAP_CHECK === 0) checkHeap?.();
    }
  }
  if (frames.length === 0) throw new CorruptLogError(file, HEADER_BYTES, "it has no first record");
  return { file, sequence, version, salt, frames, end, syncedEnd, tail };
}

/**
 * Returns the offset of the newest segment's last write, if no seal follows it. Recovery would take damage in that
 * write for a torn tail, and cut it off. Returns null if the segment is sealed, or has only its base record.
 */
export function unsealedFrom({ frames, syncedEnd }: ScannedSegment): number | null {
  const [, second] = frames;
  const last = frames.at(-1);
  if (second === undefined || last === undefined || isSeal(last.payload)) return null;
  // Damage in the base record is never taken for a torn tail, so the result is at least the second record's offset.
  return Math.max(syncedEnd, second.offset);
}

function isZeros(bytes: Buffer, from: number): boolean {
  for (let at = from; at < bytes.length; at++) if (bytes[at] !== 0) return false;
  return true;
}

/** Parses a frame whose checksum is valid, and reports a parse error as a CorruptLogError. */
export function parseFrame<T>(file: string, offset: number, parse: () => T): T {
  try {
    return parse();
  } catch (cause) {
    throw new CorruptLogError(file, offset, `its checksum matches, but ${(cause as Error).message}`, { cause });
  }
}

interface PlacedRecord extends LogRecord {
  readonly file: string;
  readonly extent: Extent;
}

/**
 * Replays the WAL, segment by segment, on top of the newest snapshot. It verifies that each segment has the size that
 * its successor recorded, and that the snapshot reaches as far as the log requires.
 */
export class Replay {
  readonly contents: Contents<Row>;
  readonly #snapshotIndex: number;
  readonly #paged: PagedReplay | undefined;
  #previous: ScannedSegment | null = null;
  /** A record that depends on a snapshot. The next record, or the end of the log, decides whether it takes effect. */
  #pending: PlacedRecord | null = null;

  /** `snapshotIndex` is the index of the newest snapshot, or 0 if there is none. */
  constructor(snapshotIndex: number, paged?: PagedReplay) {
    this.#snapshotIndex = snapshotIndex;
    this.#paged = paged;

    // Paging (../paging.ts) saves memory by leaving payloads on disk, so `paged` may keep an entry without its payload.
    const keep = (row: Row | Packed): Row => (paged === undefined ? fieldsOf(row) : paged.keep(fieldsOf(row)));
    this.contents = new Contents<Row>(keep, sizeOf, snapshotIndex);
  }

  /**
   * Replays a segment. Returns the highest index in all earlier segments, as this segment's base record gives it.
   * Compaction may remove those segments once a snapshot reaches that index.
   * @throws CorruptLogError if the segment does not continue the log.
   */
  add(segment: ScannedSegment): number {
    const { file, frames, sequence, salt } = segment;
    const [first, ...records] = frames as [ScannedFrame, ...ScannedFrame[]];
    const { hardState, lastIndex, previousEnd } = parseFrame(file, first.offset, () => decodeBase(first.payload));
    if (this.#previous === null) {
      this.#requireSnapshot(lastIndex, file, first.offset);
      this.contents.hardState = hardState;
      this.contents.lastIndex = lastIndex;
    } else if (this.#previous.end !== previousEnd) {
      const { file: before, end, tail } = this.#previous;
      const reason = `${tail ?? "it ends here"}, but it had ${previousEnd} bytes when the next segment was created`;
      throw new CorruptLogError(before, end, reason);
    }
    this.#previous = segment;

    for (const { offset, payload } of records) {
      const extent = { sequence, salt, start: offset, end: offset + frameBytes(payload.length) };
      const record = parseFrame(file, offset, () => decodeRecord(payload));

      // A revocation, which decodes to null, drops the pending record. Any other record confirms it.
      if (record === null) {
        this.#pending = null;
        continue;
      }
      this.#applyPending();

      if (record.needs > 0) {
        this.#pending = { ...record, file, extent };
      } else {
        this.#apply(record, extent);
      }
    }
    return lastIndex;
  }

  /**
   * Ends the WAL replay. If the last record began a snapshot installation, returns whether that snapshot reached the
   * disk; otherwise null. The caller must log that outcome before any other write, or a later snapshot could make an
   * aborted installation's record take effect, and the loss of this snapshot would go undetected.
   * @throws CorruptLogError
   */
  finish(): "arrived" | "never came" | null {
    const last = this.#pending;
    const isRevoked = last !== null && last.needs > this.#snapshotIndex;
    if (!isRevoked) this.#applyPending();
    this.#requireLogToReachSnapshot();

    if (last === null) return null;
    return isRevoked ? "never came" : "arrived";
  }

  #requireLogToReachSnapshot(): void {
    const { lastIndex } = this.contents;
    if (lastIndex >= this.#snapshotIndex) return;
    const { file, end } = this.#previous as ScannedSegment;
    throw new CorruptLogError(
      file,
      end,
      `the log ends with ${lastIndex}, before its snapshot at ${this.#snapshotIndex}`,
    );
  }

  #applyPending(): void {
    if (this.#pending === null) return;
    const { needs, file, extent } = this.#pending;
    this.#requireSnapshot(needs, file, extent.start);
    this.#apply(this.#pending, extent);
    this.contents.lastIndex = Math.max(this.contents.lastIndex, needs);
    this.#pending = null;
  }

  #apply({ changes }: LogRecord, extent: Extent): void {
    this.#paged?.reader.note(extent, changes);
    for (const change of changes) this.contents.note(change);
  }

  #requireSnapshot(index: number, file: string, offset: number): void {
    if (index <= this.#snapshotIndex) return;
    const found = this.#snapshotIndex === 0 ? "there is none" : `the newest one reaches ${this.#snapshotIndex}`;
    throw new CorruptLogError(file, offset, `the log continues after a snapshot up to ${index}, but ${found}`);
  }
}
