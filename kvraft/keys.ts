// Converts between a key's text, which the Clerk uses, and its bytes, which the store keeps and etcd's clients use.
//
// The bytes of a text are normally its UTF-8. But etcd's clients may write keys that are not valid UTF-8, and the Clerk
// must be able to name those too. So 128 private-use *escape characters* stand for single bytes (key-escapes.ts), which
// makes the conversion one-to-one.
//
// Old data can have keys with *shifted* bytes, which are above 0xFF (store/old/keys.ts).

import { isBytes, isWellFormed, mustBe } from "../runtime/index.js";
import type { ByteString } from "./etcd-commands.js";
import { decodeWithEscapes, encodeWithEscapes, isContinuation } from "./key-escapes.js";

const NOT_ASCII = /[\u0080-\uffff]/;
/** What `Buffer` decodes invalid UTF-8 to. */
const REPLACEMENT_CHARACTER = "\ufffd";
/** The first UTF-16 code unit of every escape character. */
const HIGH_SURROGATE = "\udbff";
/** The first three of the four bytes of an escape character. */
export const ESCAPE_START = /\xf4\x8f[\xba\xbb]/;
const SHIFTED_BYTE = /[\u0100-\u01ff]/;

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
  if (!text.includes(REPLACEMENT_CHARACTER)) return text;

  // The key is invalid, unless it holds that character itself. Encoding the text again shows which.
  return bytes.equals(Buffer.from(text)) ? text : undefined;
}

/** Returns the UTF-16 length of a stored key that is valid UTF-8. */
export function utf16LengthOf(key: string): number {
  if (isAscii(key)) return key.length;
  let length = 0;
  for (let i = 0; i < key.length; i++) {
    // The mask undoes any shift.
    const byte = key.charCodeAt(i) & 0xff;
    if (isContinuation(byte)) continue;
    const beginsSurrogatePair = byte >= 0xf0;
    length += beginsSurrogatePair ? 2 : 1;
  }
  return length;
}

/** Returns the bytes that a Clerk's key, prefix or bound stands for. */
export function toByteString(text: string): ByteString {
  const mayHaveEscapes = text.includes(HIGH_SURROGATE);
  return mayHaveEscapes ? encodeWithEscapes(text) : utf8Of(text);
}

/**
 * Returns the text by which the Clerk names a stored key. It is the inverse of `toByteString`.
 */
export function fromByteString(key: ByteString): string {
  if (isAscii(key)) return key;
  // Latin-1 keeps only the low byte, which undoes any shift.
  const bytes = Buffer.from(key, "latin1");
  // Cluster version 1 has no escapes, so its keys are plain UTF-8.
  if (isVersion1Key(key)) return bytes.toString();
  // Plain decoding would turn these bytes into an escape character, which may name a different key.
  if (ESCAPE_START.test(key)) return decodeWithEscapes(bytes);
  return decodeUtf8(key) ?? decodeWithEscapes(bytes);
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

/**
 * Returns the first string after all that begin with `prefix`, or "" if there is none. It works on UTF-16 code units,
 * whose highest is 0xFFFF, so the prefix may be text or a stored key.
 */
export function prefixEnd(prefix: string): string {
  let end = prefix.length;
  while (end > 0 && prefix.charCodeAt(end - 1) === 0xffff) end--;
  if (end === 0) return "";
  // Unlike `+`, `join` returns a flat string, which is faster to compare.
  return [prefix.slice(0, end - 1), String.fromCharCode(prefix.charCodeAt(end - 1) + 1)].join("");
}

/** Whether UTF-16 order and byte order can disagree on which keys come before this text. */
export function dependsOnOrder(text: string): boolean {
  return /[\ud800-\uffff]/.test(text);
}

/** Whether a stored key has shifted bytes, and so has a form that only cluster version 1 uses. */
export function isVersion1Key(key: string): boolean {
  return SHIFTED_BYTE.test(key);
}
