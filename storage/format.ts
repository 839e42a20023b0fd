// The on-disk format of a log's directory: the header of each file, and the checksummed frame around each record.
// log/records.ts defines the payload of a frame, and file-names.ts the names of the files.

import { BufferPool, crc32 } from "../runtime/index.js";
import type { Checksum } from "./types.js";

import { CorruptLogError, FormatTooNewError } from "./errors.js";

/** The current file format. Earlier ones can still be read. Magic and version have the same offsets in every format. */
export const FORMAT_VERSION = 2;

export const checksum: Checksum = crc32;

// ---- file headers ---------------------------------------------------------------------------------------------------
//
//   magic 8 | version 4 | salt 4 | number 6 | zeros 6 | crc 4
//
// Sizes are in bytes. The number is the one in the file's name, and a segment's salt is random. In a segment, frames
// follow the header; for a snapshot see snapshots/snapshots.ts.

const MAGIC = { segment: Buffer.from("kvraftWL"), snapshot: Buffer.from("kvraftSN") };
export const HEADER_BYTES = 32;
const HEADER_CRC_AT = HEADER_BYTES - 4;

export function encodeHeader(kind: keyof typeof MAGIC, number: number, salt: number): Buffer {
  const bytes = Buffer.alloc(HEADER_BYTES);
  MAGIC[kind].copy(bytes);
  bytes.writeUInt32LE(FORMAT_VERSION, 8);
  bytes.writeUInt32LE(salt, 12);
  bytes.writeUIntLE(number, 16, 6);
  bytes.writeUInt32LE(checksum(bytes.subarray(0, HEADER_CRC_AT), 0), HEADER_CRC_AT);
  return bytes;
}

/** Returns the format version in a file's header. @throws CorruptLogError, FormatTooNewError */
export function versionOf(kind: keyof typeof MAGIC, file: string, bytes: Buffer): number {
  if (bytes.length < HEADER_BYTES) {
    throw new CorruptLogError(file, bytes.length, `its header has ${bytes.length} of ${HEADER_BYTES} bytes`);
  }
  if (!bytes.subarray(0, 8).equals(MAGIC[kind])) throw new CorruptLogError(file, 0, "it has the wrong magic number");
  const version = bytes.readUInt32LE(8);
  if (version <= FORMAT_VERSION) return version;
  if (hasKnownChecksum(bytes)) throw new CorruptLogError(file, 8, "the version in its header is damaged");
  throw new FormatTooNewError(file, version, FORMAT_VERSION);
}

/**
 * Whether a header's checksum would match with a version that this release knows. If so, its version field is damaged,
 * and the file is not from a later release.
 */
function hasKnownChecksum(bytes: Buffer): boolean {
  const header = Buffer.from(bytes.subarray(0, HEADER_CRC_AT));
  for (let version = 1; version <= FORMAT_VERSION; version++) {
    header.writeUInt32LE(version, 8);
    if (checksum(header, 0) === bytes.readUInt32LE(HEADER_CRC_AT)) return true;
  }
  return false;
}

/** Verifies a file's header, and returns its format version and salt. @throws CorruptLogError, FormatTooNewError */
export function decodeHeader(
  kind: keyof typeof MAGIC,
  file: string,
  bytes: Buffer,
  number: number,
): { version: number; salt: number } {
  const version = versionOf(kind, file, bytes);
  const good = checksum(bytes.subarray(0, HEADER_CRC_AT), 0) === bytes.readUInt32LE(HEADER_CRC_AT);
  if (!good) throw new CorruptLogError(file, 0, "the checksum of its header does not match");
  const found = bytes.readUIntLE(16, 6);
  if (found !== number) throw new CorruptLogError(file, 16, `it is ${kind} ${found} under a wrong name`);
  return { version, salt: bytes.readUInt32LE(12) };
}

// ---- frames ---------------------------------------------------------------------------------------------------------
//
//   offset 0    length of the payload
//          4    CRC of the payload
//          8    syncedEnd
//         12    CRC of the twelve bytes above
//         16    payload, then zeros up to a multiple of 8 bytes
//
// The header's CRC is seeded with the segment's salt and the frame's offset, so bytes from another file, another offset
// or a client's value never pass for a frame. `syncedEnd` is the segment's durable length when the frame was written,
// and distinguishes a torn tail from corruption. Bytes written between two syncs may reach the disk in any order, so a
// good frame after a bad one proves nothing by itself. But if its `syncedEnd` covers the bad frame, that frame was
// corrupted later.

export const FRAME_HEADER_BYTES = 16;
export const ALIGNMENT = 8;

const aligned = (bytes: number): number => Math.ceil(bytes / ALIGNMENT) * ALIGNMENT;
export const frameBytes = (payloadBytes: number): number => aligned(FRAME_HEADER_BYTES + payloadBytes);

/** The source of the results of `encodeFrames`. A caller may release its result once the write has finished. */
export const frameBuffers = new BufferPool();
const NO_FRAMES: Buffer = Buffer.alloc(0);

/**
 * Encodes `payloads` as frames to be written at `position` of a segment whose first `syncedEnd` bytes are durable. Each
 * payload is copied before the next one is requested. Here and below, `check` is the function `checksum`, unless a test
 * has replaced it.
 */
export function encodeFrames(
  payloads: Iterable<Uint8Array>,
  location: { position: number; syncedEnd: number; salt: number },
  check: Checksum,
): Buffer {
  let bytes = NO_FRAMES;
  for (const payload of payloads) {
    const at = bytes.length;
    bytes = frameBuffers.grow(bytes, at + frameBytes(payload.length)) as Buffer;
    bytes.writeUInt32LE(payload.length, at);
    bytes.writeUInt32LE(check(payload, 0), at + 4);
    bytes.writeUInt32LE(location.syncedEnd, at + 8);
    // The header's CRC covers the three fields above. Its seed ties the frame to this segment and this file offset.
    const seed = frameSeed(location.salt, location.position + at);
    const headerCheck = check(bytes.subarray(at, at + 12), seed);
    bytes.writeUInt32LE(headerCheck, at + 12);

    bytes.set(payload, at + FRAME_HEADER_BYTES);
    bytes.fill(0, at + FRAME_HEADER_BYTES + payload.length);
  }
  return bytes;
}

const frameSeed = (salt: number, position: number): number => (salt ^ position) >>> 0;

export interface Frame {
  /** The frame's payload, as a view into the file's bytes and not a copy. */
  readonly payload: Uint8Array;
  readonly end: number;
  readonly syncedEnd: number;
}

/**
 * Decodes the frame at `bytes[at]`, or returns a description of what is wrong with it. `bytes` may be only a part of a
 * file that begins at `fileOffset`, so the frame lies at `fileOffset + at` in the file.
 */
export function decodeFrame(bytes: Buffer, at: number, salt: number, check: Checksum, fileOffset = 0): Frame | string {
  if (at + FRAME_HEADER_BYTES > bytes.length) return "the header of the record is cut short";
  const length = bytes.readUInt32LE(at);
  const syncedEnd = bytes.readUInt32LE(at + 8);
  // Do the cheap checks first, because `findProofOfDamage` calls this for many offsets.
  if (length === 0 || syncedEnd > fileOffset + at) return "the header of the record is invalid";
  const headerCheck = check(bytes.subarray(at, at + 12), frameSeed(salt, fileOffset + at));
  if (headerCheck !== bytes.readUInt32LE(at + 12)) return "the checksum of the record's header does not match";

  const end = at + frameBytes(length);
  if (end > bytes.length) return "the record is cut short";
  const payload = bytes.subarray(at + FRAME_HEADER_BYTES, at + FRAME_HEADER_BYTES + length);
  if (check(payload, 0) !== bytes.readUInt32LE(at + 4)) return "the checksum of the record does not match";
  return { payload, end, syncedEnd };
}

/**
 * Distinguishes corruption from a torn tail. Returns the offset of a later valid frame which proves that the bad frame
 * at `position` had been durable, or -1 if there is none.
 */
export function findProofOfDamage(bytes: Buffer, position: number, salt: number, check: Checksum): number {
  for (let at = position + ALIGNMENT; at + FRAME_HEADER_BYTES <= bytes.length; at += ALIGNMENT) {
    // Only a frame whose `syncedEnd`, at offset 8, lies beyond the bad frame's start is a proof.
    if (bytes.readUInt32LE(at + 8) <= position) continue;
    if (typeof decodeFrame(bytes, at, salt, check) !== "string") return at;
  }
  return -1;
}
