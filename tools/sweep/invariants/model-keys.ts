// Converts between etcd's byte keys and the string keys of the reference model (model-store.ts). A byte that is not
// part of valid UTF-8 becomes a lone surrogate, as in Python's "surrogateescape", so that every key of etcd's API has a
// name too.

import type { ByteString, Value } from "../../../kvraft/internal.js";

const ESCAPE = 0xdc00;
const encoder = new TextEncoder();
const decoder = new TextDecoder("utf-8", { ignoreBOM: true });
const NON_ASCII = /[\u0080-\u{10ffff}]/gu;

/** Returns the bytes of a key or a value, one character for each. */
export function bytesOf(value: Value): ByteString {
  if (typeof value !== "string") return String.fromCharCode(...value);
  return value.replace(NON_ASCII, (character) => {
    const escaped = (character.codePointAt(0) as number) - ESCAPE;
    return escaped >= 0x80 && escaped <= 0xff ? String.fromCharCode(escaped) : bytesOf(encoder.encode(character));
  });
}

/** Converts a key of etcd's API to the model's key. */
export function decodeKey(key: ByteString): string {
  return key.replace(/[\u0080-\u00ff]+/g, (run) => {
    const text = decoder.decode(Uint8Array.from(run, (byte) => byte.charCodeAt(0)));
    return bytesOf(text) === run
      ? text
      : run.replace(/./gs, (byte) => String.fromCharCode(ESCAPE + byte.charCodeAt(0)));
  });
}
