// Converts between a key's text, which the Clerk uses, and its bytes, which the store keeps and etcd's clients use.
//
// The conversion is one-to-one, so every Clerk call can name every key. The bytes of a text are its UTF-8, with one
// exception, as in Python's "surrogateescape": the 128 private-use characters U+10FE80 to U+10FEFF stand for the bytes
// 0x80 to 0xFF if those are not valid UTF-8. A run of such escapes that would spell an ordinary character is no escape,
// and stands for its own UTF-8.
//
// Cluster version 2 sorts keys by their bytes. When the version rises, each node reorders the keys with characters from
// U+E000 on. They keep their values, leases and history, and watches continue. A list or a transaction in progress
// starts over, and a scan fails with COMPACTED.

import { isBytes, isWellFormed, mustBe } from "../runtime/index.js";
import type { ByteString } from "./etcd-commands.js";

const NOT_ASCII = /[\u0080-\uffff]/;
/** The first UTF-16 code unit of every escape character. */
const HIGH_SURROGATE = "\udbff";
/** The first three of the four bytes of an escape character. */
const ESCAPE_START = /\xf4\x8f[\xba\xbb]/;
/** The lead bytes of U+E000 to U+FFFF, and the last byte of an escape character. */
const SHIFTED_BYTES = /[\xee\xef]|(?<=\xf4\x8f[\xba\xbb])[\x80-\xbf]/g;
const SHIFTED = /[\u0100-\u01ff]/;

/** Whether a key is ASCII. Such a key is the same string as text and as bytes. */
export function isAscii(key: string): boolean {
  return !NOT_ASCII.test(key);
}

/** Returns the UTF-8 of a text, without treating any character as an escape. */
export function utf8Of(text: string): ByteString {
  return isAscii(text) ? text : Buffer.from(text).toString("latin1");
}

/** Decodes bytes if they are valid UTF-8, without using escapes. */
export function decodeUtf8(key: ByteString): string | undefined {
  const bytes = Buffer.from(key, "latin1");
  const text = bytes.toString();
  return text.includes("\ufffd") && !bytes.equals(Buffer.from(text)) ? undefined : text;
}

/** Returns the UTF-16 length of a stored key that is valid UTF-8. */
export function utf16LengthOf(key: string): number {
  if (isAscii(key)) return key.length;
  let length = 0;
  for (let i = 0; i < key.length; i++) {
    const byte = key.charCodeAt(i) & 0xff;
    if (byte >> 6 !== 2) length += byte >= 0xf0 ? 2 : 1;
  }
  return length;
}

/** Returns the bytes that a Clerk's key, prefix or bound stands for from cluster version 2 on. */
export function toByteString(text: string): ByteString {
  if (!text.includes(HIGH_SURROGATE)) return utf8Of(text);
  const utf8 = Buffer.from(text);
  // The zeros after a run keep `needsEscapes` from reading a character that reaches beyond it.
  const bytes = Buffer.alloc(utf8.length);
  let length = 0;
  for (let at = 0; at < utf8.length;) {
    const start = at;
    const runStart = length;
    for (; isEscapeAt(utf8, at); at += 4) bytes[length++] = unescapedAt(utf8, at);
    if (at === start) {
      bytes[length++] = utf8[at++] as number;
    } else if (!needsEscapes(bytes, runStart, length)) {
      length = runStart + utf8.copy(bytes, runStart, start, at);
    }
  }
  return bytes.toString("latin1", 0, length);
}

/**
 * Returns the text by which the Clerk names a stored key. It is the inverse of `toByteString` and of `toVersion1Key`.
 */
export function fromByteString(key: ByteString): string {
  if (isAscii(key)) return key;
  const bytes = Buffer.from(key, "latin1");
  // Latin-1 keeps the low byte of each character, which undoes the shift of cluster version 1.
  if (isVersion1Key(key)) return bytes.toString();
  return (ESCAPE_START.test(key) ? undefined : decodeUtf8(key)) ?? decodeWithEscapes(bytes);
}

function decodeWithEscapes(bytes: Buffer): string {
  const utf8 = Buffer.allocUnsafe(4 * bytes.length);
  let length = 0;
  for (let at = 0; at < bytes.length;) {
    const ordinary = ordinaryLength(bytes, at);
    let end = at + (ordinary || 1);
    if (ordinary === 0) while (end < bytes.length && ordinaryLength(bytes, end) === 0) end++;
    for (const isEscaped = ordinary === 0 && needsEscapes(bytes, at, end); at < end; at++) {
      const byte = bytes[at] as number;
      if (isEscaped) {
        utf8[length++] = 0xf4;
        utf8[length++] = 0x8f;
        utf8[length++] = 0xb8 + (byte >> 6);
      }
      utf8[length++] = isEscaped ? byte & 0xbf : byte;
    }
  }
  return utf8.toString("utf8", 0, length);
}

/** Whether the UTF-8 of an escape character begins at a position. */
function isEscapeAt(bytes: Uint8Array, at: number): boolean {
  if (at + 4 > bytes.length || bytes[at] !== 0xf4 || bytes[at + 1] !== 0x8f) return false;
  return ((bytes[at + 2] as number) | 1) === 0xbb && (bytes[at + 3] as number) >> 6 === 2;
}

/** Returns the byte that the escape character at a position stands for. */
function unescapedAt(bytes: Uint8Array, at: number): number {
  return (((bytes[at + 2] as number) & 1) << 6) | (bytes[at + 3] as number);
}

/**
 * Whether a non-empty run of bytes is written as escapes. It must hold no ordinary character. The UTF-8 of escape
 * characters is escaped too, if those characters already stand for other bytes.
 */
function needsEscapes(bytes: Uint8Array, from: number, to: number): boolean {
  for (let at = from; at < to; at++) if (ordinaryLength(bytes, at) > 0) return false;
  for (let at = from; at < to; at += 4) if (!isEscapeAt(bytes, at)) return true;
  const inner = new Uint8Array((to - from) / 4).map((_, i) => unescapedAt(bytes, from + 4 * i));
  return needsEscapes(inner, 0, inner.length);
}

/** Returns the length of the UTF-8 character at a position, or 0 if there is none or it is an escape character. */
function ordinaryLength(bytes: Uint8Array, at: number): number {
  const lead = bytes[at] ?? 0xff;
  if (lead < 0x80) return 1;
  if (lead < 0xc2 || lead > 0xf4) return 0;
  const length = lead < 0xe0 ? 2 : lead < 0xf0 ? 3 : 4;
  let code = lead & (0x7f >> length);
  for (let i = 1; i < length; i++) {
    const byte = bytes[at + i] ?? 0;
    if (byte >> 6 !== 2) return 0;
    code = (code << 6) | (byte & 0x3f);
  }
  const isOverlong = code < (length === 4 ? 0x10000 : length === 3 ? 0x800 : 0x80);
  const isExcluded = (code >= 0xd800 && code <= 0xdfff) || (code >= 0x10fe80 && code <= 0x10feff) || code > 0x10ffff;
  return isOverlong || isExcluded ? 0 : length;
}

/**
 * Returns the form in which cluster version 1 stores a key: its UTF-8, with 0x100 added to some bytes. That sorts
 * U+E000 to U+FFFF after the characters above them, as UTF-16 does, and marks every key that is stored differently in
 * cluster version 2.
 */
export function toVersion1Key(text: string): string {
  if (isAscii(text)) return text;
  return utf8Of(text).replace(SHIFTED_BYTES, (byte) => String.fromCharCode(0x100 + byte.charCodeAt(0)));
}

/** Whether UTF-16 order and byte order can disagree on which keys come before this text. */
export function dependsOnOrder(text: string): boolean {
  return /[\ud800-\uffff]/.test(text);
}

/** Whether a stored key has a form that only cluster version 1 uses. */
export function isVersion1Key(key: string): boolean {
  return SHIFTED.test(key);
}

/** Returns the form that a key of cluster version 1 has in cluster version 2. */
export function upgradedKey(key: string): ByteString {
  return ESCAPE_START.test(key) ? toByteString(fromByteString(key)) : Buffer.from(key, "latin1").toString("latin1");
}

/**
 * Returns the bytes of a key, as etcd's clients see them. They are the key's UTF-8, except that the characters U+10FE80
 * to U+10FEFF stand for the bytes 0x80 to 0xFF of a key that is not valid UTF-8.
 * @throws InvalidArgumentError
 */
export function keyToBytes(key: string): Uint8Array {
  if (typeof key !== "string" || !isWellFormed(key)) throw mustBe("a key", "a well-formed string", key);
  return new Uint8Array(Buffer.from(toByteString(key), "latin1"));
}

/**
 * Returns the string by which a clerk names the key with these bytes. They need not be valid UTF-8.
 * @example
 * await clerk.delete(keyFromBytes(Uint8Array.of(0x69, 0x64, 0xff)));
 * @throws InvalidArgumentError
 */
export function keyFromBytes(bytes: Uint8Array): string {
  if (!isBytes(bytes)) throw mustBe("the bytes of a key", "a Uint8Array", bytes);
  return fromByteString(Buffer.from(bytes).toString("latin1"));
}

/** Returns the first string after all that begin with `prefix`, or "" if there is none. */
export function prefixEnd(prefix: string): string {
  let end = prefix.length;
  while (end > 0 && prefix.charCodeAt(end - 1) === 0xffff) end--;
  if (end === 0) return "";
  // Unlike `+`, `join` returns a flat string, which is faster to compare.
  return [prefix.slice(0, end - 1), String.fromCharCode(prefix.charCodeAt(end - 1) + 1)].join("");
}
