// Turns the bytes of a file or of standard input into text. They are UTF-8, unless a byte order mark selects UTF-16,
// which Windows PowerShell writes for `>`.

import { TextDecoder } from "node:util";

import { getBOMEncoding } from "@exodus/bytes/encoding-lite.js";

import { InvalidArgumentError } from "../errors.js";

/** Returns the encoding of an input, given at least its first two bytes. */
export function encodingOf(head: Uint8Array): string {
  return getBOMEncoding(head) ?? "utf-8";
}

/** Decodes the next piece of an input. @throws InvalidArgumentError that says what to do, but names no input. */
export type Decode = (piece: Uint8Array, isLast: boolean) => string;

/** Returns the decoder of the input that begins with `head`. It drops the byte order mark. */
export function decoderFor(head: Uint8Array): Decode {
  const encoding = encodingOf(head);
  const decoder = new TextDecoder(encoding, { fatal: true });
  return (piece, isLast) => {
    let text: string;
    try {
      text = decoder.decode(piece, { stream: !isLast });
    } catch {
      const name = encoding.toUpperCase();
      throw new InvalidArgumentError(
        `it is not ${name} text; save it as UTF-8, or if it is compressed, unpack it first`,
      );
    }
    if (!text.includes("\0")) return text;
    throw new InvalidArgumentError(
      "it has a NUL character, as in a binary file or in UTF-16 without a byte order mark; save it as UTF-8 text",
    );
  };
}

/** Decodes a whole input. @throws InvalidArgumentError that says what to do, but names no input. */
export function decodeText(bytes: Uint8Array): string {
  return decoderFor(bytes)(bytes, /* isLast */ true);
}
