import { crc32 } from "../runtime/index.js";

/** Returns the CRC-32 of a stream after `bytes`, given the one before them. That of an empty stream is 0. */
export function extendChecksum(checksum: number, bytes: Uint8Array): number {
  // zlib returns 0 for an empty array that has no memory behind it.
  return bytes.length === 0 ? checksum : crc32(bytes, checksum);
}
