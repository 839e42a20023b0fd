// The form in which cluster version 1 stores a key, and its conversion to the current form (../../keys.ts).
//
// Cluster version 1 sorts keys as JavaScript compares strings, by UTF-16 code units. Version 2 sorts them by their
// bytes. The orders differ in one respect: UTF-16 puts U+E000 to U+FFFF after the characters above U+FFFF.
//
// So version 1 stores a key as its UTF-8, but *shifts* some bytes by adding 0x100 to them:
// - The lead bytes of U+E000 to U+FFFF, which makes those characters sort last.
// - The last byte of each escape character, which version 1 treats as ordinary text. That marks the key for the
//   upgrade.
//
// When the version rises, each node converts and reorders the keys with shifted bytes. They keep their values, leases
// and history.

import type { ByteString } from "../../etcd-commands.js";
import { ESCAPE_START, fromByteString, isAscii, toByteString, utf8Of } from "../../keys.js";

const BYTES_TO_SHIFT = /[\xee\xef]|(?<=\xf4\x8f[\xba\xbb])[\x80-\xbf]/g;

/** Returns the form in which cluster version 1 stores a key. */
export function toVersion1Key(text: string): string {
  if (isAscii(text)) return text;
  return utf8Of(text).replace(BYTES_TO_SHIFT, (byte) => String.fromCharCode(0x100 + byte.charCodeAt(0)));
}

/** Returns the form that a key of cluster version 1 has in cluster version 2. */
export function upgradedKey(key: string): ByteString {
  // The key keeps its text. But in version 2, an escape character in that text may stand for a single byte.
  if (ESCAPE_START.test(key)) return toByteString(fromByteString(key));
  // Latin-1 keeps only the low byte of each character.
  return Buffer.from(key, "latin1").toString("latin1");
}
