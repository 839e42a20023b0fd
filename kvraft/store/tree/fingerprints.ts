// A fingerprint is a one-byte hash of a key, held as one character. A leaf of the B+tree keeps the fingerprints of its
// keys side by side, as in the FPTree (Oukid et al., 2016), so that a lookup usually reads a single record. They are
// never stored or sent.

import type { Page } from "./page.js";
import { HEADER_BYTES, keyLengthAt, type Keyed } from "./records.js";

/** Only the end of a long key is hashed, because the keys of one leaf mostly share their beginning. */
const HASHED_LENGTH = 48;

/** Fibonacci hashing: multiplying by 2^32 divided by the golden ratio spreads the input over the high bits. */
const mix = (hash: number, code: number): number => Math.imul(hash + code, 0x9e3779b1);

function hashOfText(key: string): number {
  let hash = 0;
  for (let at = Math.max(0, key.length - HASHED_LENGTH); at < key.length; at++) hash = mix(hash, key.charCodeAt(at));
  return hash >>> 24;
}

/** Returns the same as `hashOfText`, for the key of the record at `offset`. */
function hashOfRecord(bytes: Uint8Array, offset: number): number {
  const length = keyLengthAt(bytes, offset);
  const end = offset + HEADER_BYTES + length;
  let hash = 0;
  for (let at = end - Math.min(length, HASHED_LENGTH); at < end; at++) hash = mix(hash, bytes[at] as number);
  return hash >>> 24;
}

export function fingerprintOf(key: string): string {
  return String.fromCharCode(hashOfText(key));
}

/** Returns the fingerprints of a page's keys. A slot holds either the offset of a record, or the item as an object. */
export function fingerprintsOf({ slots, bytes }: Page<Keyed>): string {
  const hashes = slots.map((slot) => (typeof slot === "number" ? hashOfRecord(bytes, slot) : hashOfText(slot.key)));
  return String.fromCharCode(...hashes);
}
