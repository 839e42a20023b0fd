// Escape characters, by which a text can name a key whose bytes are not valid UTF-8. keys.ts uses them in the rare
// cases that plain UTF-8 does not cover.
//
// As in Python's "surrogateescape", 128 private-use characters stand for the bytes 0x80 to 0xFF: the *escape* for a
// byte is U+10FE00 plus that byte. Every other character is *ordinary*, and stands for its UTF-8.
//
// Below, <FF> is the escape for the byte FF. So the text a<FF> names the key with the bytes 61 FF.
//
// Each text must name exactly one key, and each key must have exactly one text. That takes two more rules:
// 1. The bytes C3 A9 already have the text "é", so the text <C3><A9> must not name them too. In such a run, the escapes
//    are *literal*: they stand for their own UTF-8, as ordinary characters do.
// 2. The UTF-8 of <FF> is F4 8F BB BF. A key with those four bytes cannot have the text <FF>, which names the single
//    byte FF. So its bytes are escaped one by one: <F4><8F><BB><BF>.

import type { ByteString } from "./etcd-commands.js";

// The UTF-8 of an escape has four bytes. The last two carry the escaped byte, whose bits are 1xyyyyyy:
//
//     F4  8F  1011101x  10yyyyyy
const ESCAPE_LENGTH = 4;
const ESCAPE_FIRST = 0xf4;
const ESCAPE_SECOND = 0x8f;
/** The third byte if x is 0, and if it is 1. */
const ESCAPE_THIRD_LOW = 0xba;
const ESCAPE_THIRD_HIGH = 0xbb;

/** Whether a byte of UTF-8 continues a character, which means that its bits are 10xxxxxx. */
export function isContinuation(byte: number): boolean {
  return byte >> 6 === 0b10;
}

/** Returns the bytes that a text stands for. */
export function encodeWithEscapes(text: string): ByteString {
  const utf8 = Buffer.from(text);
  // `needsEscapes` may read up to three bytes beyond those written so far. They must be zeros, because random memory
  // could look like the rest of a character.
  const bytes = Buffer.alloc(utf8.length);
  let length = 0;
  let at = 0;
  while (at < utf8.length) {
    if (!isEscapeAt(utf8, at)) {
      bytes[length++] = utf8[at++] as number;
      continue;
    }

    // Convert a whole run of escapes to the bytes that they usually stand for.
    const runStartInUtf8 = at;
    const runStartInBytes = length;
    for (; isEscapeAt(utf8, at); at += ESCAPE_LENGTH) bytes[length++] = unescapedAt(utf8, at);

    // Rule 1: if those bytes have another text, the escapes are literal, so overwrite the bytes with the run's UTF-8.
    if (!needsEscapes(bytes, runStartInBytes, length)) {
      const copied = utf8.copy(bytes, runStartInBytes, runStartInUtf8, at);
      length = runStartInBytes + copied;
    }
  }
  return bytes.toString("latin1", 0, length);
}

/** Returns the text that stands for these bytes. It is the inverse of `encodeWithEscapes`. */
export function decodeWithEscapes(bytes: Buffer): string {
  const utf8 = Buffer.allocUnsafe(ESCAPE_LENGTH * bytes.length);
  let length = 0;
  let at = 0;
  while (at < bytes.length) {
    // The next piece is one ordinary character, or else all the bytes up to the next ordinary character.
    const ordinary = ordinaryLength(bytes, at);
    const end = ordinary > 0 ? at + ordinary : nextOrdinary(bytes, at + 1);
    const isEscaped = ordinary === 0 && needsEscapes(bytes, at, end);

    for (; at < end; at++) {
      const byte = bytes[at] as number;
      if (isEscaped) {
        utf8[length++] = ESCAPE_FIRST;
        utf8[length++] = ESCAPE_SECOND;
        utf8[length++] = byte < 0b1100_0000 ? ESCAPE_THIRD_LOW : ESCAPE_THIRD_HIGH;
        utf8[length++] = byte & 0b1011_1111;
      } else {
        utf8[length++] = byte;
      }
    }
  }
  return utf8.toString("utf8", 0, length);
}

/** Whether the text for a non-empty run of bytes has one escape for each byte. */
function needsEscapes(bytes: Uint8Array, from: number, to: number): boolean {
  // An ordinary character is never escaped.
  for (let at = from; at < to; at++) if (ordinaryLength(bytes, at) > 0) return false;

  // Without ordinary characters, the only valid UTF-8 is that of escapes. Anything else is invalid: the usual case.
  for (let at = from; at < to; at += ESCAPE_LENGTH) if (!isEscapeAt(bytes, at)) return true;

  // The run is the UTF-8 of some escapes, and `inner` has the bytes that those usually stand for.
  // - If `inner` needs escapes, as FF does, that text is taken. So the run needs escapes too (rule 2).
  // - If it needs none, as C3 A9 does, the escapes are literal, and are the text of this run (rule 1).
  const count = (to - from) / ESCAPE_LENGTH;
  const inner = new Uint8Array(count).map((_, i) => unescapedAt(bytes, from + ESCAPE_LENGTH * i));
  return needsEscapes(inner, 0, inner.length);
}

/** Whether the UTF-8 of an escape begins at a position. */
function isEscapeAt(bytes: Uint8Array, at: number): boolean {
  if (at + ESCAPE_LENGTH > bytes.length) return false;
  if (bytes[at] !== ESCAPE_FIRST || bytes[at + 1] !== ESCAPE_SECOND) return false;
  const third = bytes[at + 2];
  return (third === ESCAPE_THIRD_LOW || third === ESCAPE_THIRD_HIGH) && isContinuation(bytes[at + 3] as number);
}

/** Returns the byte that the escape at a position stands for. */
function unescapedAt(bytes: Uint8Array, at: number): number {
  const x = (bytes[at + 2] as number) & 1;
  // The fourth byte is 10yyyyyy, so only x is missing from it.
  return (x << 6) | (bytes[at + 3] as number);
}

/** Returns the position of the first ordinary character from `from` on, or the end of the bytes. */
function nextOrdinary(bytes: Uint8Array, from: number): number {
  let at = from;
  while (at < bytes.length && ordinaryLength(bytes, at) === 0) at++;
  return at;
}

/** Returns the length of the ordinary character at a position, or 0 if an escape or invalid UTF-8 begins there. */
function ordinaryLength(bytes: Uint8Array, at: number): number {
  const lead = bytes[at] ?? 0xff;
  if (lead < 0x80) return 1;
  if (lead < 0xc2 || lead > 0xf4) return 0;

  // Decode the character, as RFC 3629 describes.
  const length = lead < 0xe0 ? 2 : lead < 0xf0 ? 3 : 4;
  let code = lead & (0x7f >> length);
  for (let i = 1; i < length; i++) {
    const byte = bytes[at + i] ?? 0;
    if (!isContinuation(byte)) return 0;
    code = (code << 6) | (byte & 0x3f);
  }

  const isOverlong = (length === 3 && code < 0x800) || (length === 4 && code < 0x10000);
  const isSurrogate = code >= 0xd800 && code <= 0xdfff;
  const isEscape = code >= 0x10fe80 && code <= 0x10feff;
  return isOverlong || isSurrogate || isEscape || code > 0x10ffff ? 0 : length;
}
