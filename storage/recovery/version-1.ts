// Reads the log and the snapshot of data format 1, which release 0.1.0 wrote. open.ts converts the result to the
// current format.

import { SnapshotBlob, decode } from "../../runtime/index.js";
import { CorruptLogError } from "../errors.js";
import type { Directory } from "../files.js";
import { checksum, HEADER_BYTES, oldSnapshotName, versionOf } from "../format.js";
import { parseFrame } from "../log/replay.js";
import type { Survey } from "./survey.js";
import type { Row, StoredSnapshot, StoredState } from "../types.js";

/**
 * A record is a list of steps, each a tuple that starts with one of these tags. Entries are flattened: term, type,
 * data, ...
 */
const Tag = { base: 0, hardState: 1, entries: 2, reset: 3 } as const;
/**
 * After the tag come [term, vote, last index] for `base`, [term, vote] for `hardState`, [first index, entries] for
 * `entries`, and [index] for `reset`.
 */
type Step = readonly [tag: number, a: number, b: unknown, c: number];

/** Replays a log of format version 1, which has no holes and is reset when a snapshot is installed. */
class OldLog {
  head: Row | null = null;
  rows: Row[] = [];
  /**
   * The index of the first entry. The snapshot must cover all earlier entries, and the index at which the log was last
   * reset.
   */
  firstIndex = 1;
  resetIndex = 0;

  get lastIndex(): number {
    return this.firstIndex + this.rows.length - 1;
  }

  /** Applies one step. @throws Error if the step does not continue the log. */
  take([tag, a, b, c]: Step): void {
    if (tag === Tag.entries) return this.#store(a, b as Row);
    if (tag === Tag.reset) {
      this.resetIndex = a;
      return this.#begin(a + 1);
    }
    if (tag === Tag.base && this.head === null) {
      this.#begin(c + 1);
    } else if (tag === Tag.base && c !== this.lastIndex) {
      throw new Error(`it continues after ${c}, not ${this.lastIndex}`);
    }
    this.head = [a, b as number | null];
  }

  #begin(index: number): void {
    this.firstIndex = index;
    this.rows = [];
  }

  #store(index: number, flat: Row): void {
    if (index > this.lastIndex + 1) throw new Error(`entry ${index} follows entry ${this.lastIndex}`);
    if (index < this.firstIndex) this.#begin(index);
    this.rows.length = index - this.firstIndex;
    for (let i = 0; i < flat.length; i += 3) this.rows.push(flat.slice(i, i + 3));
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
      parseFrame(content.file, offset, () => (decode(payload) as Step[]).forEach((step) => log.take(step)));
    }
  }
  const { head, rows, firstIndex, resetIndex } = log;
  const index = snapshot?.index ?? 0;
  if (index < Math.max(resetIndex, firstIndex - 1)) {
    throw new CorruptLogError(directory.path, 0, "the log begins after a snapshot that is missing");
  }
  const covered = index - firstIndex + 1;
  // If the log holds the snapshot's last entry, keep the entries after it. Otherwise discard the whole log.
  const isContinued = covered === 0 || rows[covered - 1]?.[0] === snapshot?.about[0];
  return { head, snapshot, rows: isContinued ? rows.slice(covered) : [] };
}

// magic 8 | version 4 | index 6 | term 6 | 0 4 | crc 4 | length 6 | 0 2    then data, then crc of the data 4
const SNAPSHOT_HEADER_BYTES = 40;

async function readSnapshot(directory: Directory, index: number): Promise<StoredSnapshot> {
  const name = oldSnapshotName(index);
  const file = directory.pathOf(name);
  const { buffer, byteOffset, length } = await directory.read(name);
  const bytes = Buffer.from(buffer, byteOffset, length);
  versionOf("snapshot", file, bytes);
  const crc = checksum(bytes.subarray(HEADER_BYTES, SNAPSHOT_HEADER_BYTES), checksum(bytes.subarray(0, 28), 0));
  const data = bytes.subarray(SNAPSHOT_HEADER_BYTES, -4);
  const isWhole =
    crc === bytes.readUInt32LE(28) &&
    data.length === bytes.readUIntLE(32, 6) &&
    checksum(data, 0) === bytes.readUInt32LE(bytes.length - 4);
  if (!isWhole || bytes.readUIntLE(12, 6) !== index) throw new CorruptLogError(file, 0, "its checksums do not match");
  return { index, about: [bytes.readUIntLE(18, 6)], data: new SnapshotBlob([data]) };
}
