// Reads the log and the snapshot of data format 1, which release 0.1.0 wrote. ../open.ts converts the result to the
// current format.

import { SnapshotBlob, decode } from "../../runtime/index.js";
import { CorruptLogError } from "../errors.js";
import type { Directory } from "../files.js";
import { oldSnapshotName } from "../file-names.js";
import { checksum, versionOf } from "../format.js";
import { parseFrame } from "../log/replay.js";
import type { Survey } from "../recovery/survey.js";
import type { Row, StoredSnapshot, StoredState } from "../types.js";

/**
 * A record is a list of steps, each a tuple that starts with a tag:
 *
 *     [base, term, vote, last index]   the state at the start of a segment
 *     [hardState, term, vote]
 *     [entries, first index, entries]  the entries are flattened: term, type, data, term, type, data, ...
 *     [reset, index]                   a snapshot up to that index was installed
 */
const Tag = { base: 0, hardState: 1, entries: 2, reset: 3 } as const;
type Step = readonly [tag: number, termOrIndex: number, voteOrEntries: unknown, baseLastIndex: number];

/** Replays a log of format version 1, which has no holes and is reset when a snapshot is installed. */
class OldLog {
  hardState: Row | null = null;
  entries: Row[] = [];
  /** The index of the first entry. The snapshot must cover all earlier entries. */
  firstIndex = 1;
  /** The index at which the log was last reset, or 0 if it never was. The snapshot must reach this index too. */
  resetIndex = 0;

  get lastIndex(): number {
    return this.firstIndex + this.entries.length - 1;
  }

  /** Applies one step. @throws Error if the step does not continue the log. */
  apply([tag, termOrIndex, voteOrEntries, baseLastIndex]: Step): void {
    if (tag === Tag.entries) return this.#store(termOrIndex, voteOrEntries as Row);
    if (tag === Tag.reset) {
      this.resetIndex = termOrIndex;
      return this.#begin(termOrIndex + 1);
    }

    // The first base step says where the log begins, and each later one must continue it.
    if (tag === Tag.base && this.hardState === null) {
      this.#begin(baseLastIndex + 1);
    } else if (tag === Tag.base && baseLastIndex !== this.lastIndex) {
      throw new Error(`it continues after ${baseLastIndex}, not ${this.lastIndex}`);
    }

    // Both `base` and `hardState` set the term and the vote.
    this.hardState = [termOrIndex, voteOrEntries as number | null];
  }

  #begin(index: number): void {
    this.firstIndex = index;
    this.entries = [];
  }

  #store(index: number, flat: Row): void {
    if (index > this.lastIndex + 1) throw new Error(`entry ${index} follows entry ${this.lastIndex}`);
    if (index < this.firstIndex) this.#begin(index);
    this.entries.length = index - this.firstIndex;
    for (let i = 0; i < flat.length; i += 3) this.entries.push(flat.slice(i, i + 3));
  }
}

/**
 * Reads a directory written by version 0.1, which stored the hard state as [term, vote], entries as [term, type, data],
 * and snapshot metadata as [term].
 * @throws CorruptLogError
 */
export async function readVersion1(directory: Directory, { names, oldSegments }: Survey): Promise<StoredState> {
  const newest = names.oldSnapshots.at(-1);
  const snapshot = newest === undefined ? null : await readSnapshot(directory, newest);
  const log = new OldLog();
  for (const { content, problem } of oldSegments) {
    if (content === null) throw problem;
    for (const { offset, payload } of content.frames) {
      parseFrame(content.file, offset, () => (decode(payload) as Step[]).forEach((step) => log.apply(step)));
    }
  }

  const { hardState, entries, firstIndex, resetIndex } = log;
  const index = snapshot?.index ?? 0;
  if (index < Math.max(resetIndex, firstIndex - 1)) {
    throw new CorruptLogError(directory.path, 0, "the log begins after a snapshot that is missing");
  }

  // If the log holds the snapshot's last entry with the same term, keep the entries after it. Otherwise discard the
  // whole log. A log that begins just after the snapshot has nothing to compare, and is kept.
  const coveredCount = index - firstIndex + 1;
  const [entryTerm] = entries[coveredCount - 1] ?? [];
  const [snapshotTerm] = snapshot?.metadata ?? [];
  const isContinued = coveredCount === 0 || entryTerm === snapshotTerm;
  return { hardState, snapshot, entries: isContinued ? entries.slice(coveredCount) : [] };
}

// The layout of a snapshot file:
//
//   offset 0   magic         18   term                32   length of the data
//          8   version       24   zeros               38   zeros
//         12   index         28   CRC of the header   40   data, then 4 bytes with the CRC of the data
const Offset = { index: 12, term: 18, headerCrc: 28, dataLength: 32, data: 40 } as const;
const CRC_BYTES = 4;
const NUMBER_BYTES = 6;

async function readSnapshot(directory: Directory, index: number): Promise<StoredSnapshot> {
  const name = oldSnapshotName(index);
  const file = directory.pathOf(name);
  const { buffer, byteOffset, length } = await directory.read(name);
  const bytes = Buffer.from(buffer, byteOffset, length);
  const numberAt = (offset: number): number => bytes.readUIntLE(offset, NUMBER_BYTES);
  // This throws if the magic number is wrong, or the version is unknown.
  versionOf("snapshot", file, bytes);

  // The header's CRC covers the bytes before its own field, and then those after it.
  const crcOfStart = checksum(bytes.subarray(0, Offset.headerCrc), 0);
  const headerCrc = checksum(bytes.subarray(Offset.headerCrc + CRC_BYTES, Offset.data), crcOfStart);
  const data = bytes.subarray(Offset.data, -CRC_BYTES);
  const isWhole =
    headerCrc === bytes.readUInt32LE(Offset.headerCrc) &&
    data.length === numberAt(Offset.dataLength) &&
    checksum(data, 0) === bytes.readUInt32LE(bytes.length - CRC_BYTES);
  if (!isWhole || numberAt(Offset.index) !== index) throw new CorruptLogError(file, 0, "its checksums do not match");
  return { index, metadata: [numberAt(Offset.term)], data: new SnapshotBlob([data]) };
}
