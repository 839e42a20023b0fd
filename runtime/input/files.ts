// Reads a whole file that a user has named, up to a limit. The name may be that of a device or a pipe, which has no
// size and may never end.

import { closeSync, fstatSync, readSync } from "node:fs";

import { InvalidArgumentError } from "../errors.js";
import * as retrying from "../retrying-fs.js";
import { decodeText, encodingOf } from "./text.js";

/** The limit on a file that a person writes, such as a configuration, a certificate or a lesson. */
export const MAX_FILE_BYTES = 4 << 20;
const CHUNK_BYTES = 64 << 10;

/** Returns the error for an input of more than `maxBytes`. The caller adds the name of the input. */
export function tooLarge(maxBytes: number, advice: string): InvalidArgumentError {
  return new InvalidArgumentError(`it is larger than ${Math.floor(maxBytes / 2 ** 20)} MiB; ${advice}`);
}

/** @throws InvalidArgumentError if the file is too large, or the error of the file system. */
export function readBytes(path: string, maxBytes = MAX_FILE_BYTES): Buffer {
  const fd = retrying.openSync(path, "r");
  try {
    const { size } = fstatSync(fd);
    const chunks: Buffer[] = [];
    const buffer = Buffer.allocUnsafe(CHUNK_BYTES);
    let length = 0;
    while (Math.max(size, length) <= maxBytes) {
      const count = readSync(fd, buffer);
      if (count === 0) return Buffer.concat(chunks);
      chunks.push(Buffer.from(buffer.subarray(0, count)));
      length += count;
    }
    throw tooLarge(maxBytes, "check that this is the right file");
  } finally {
    closeSync(fd);
  }
}

/**
 * If the format has comments, `withoutComments` removes them from a text, and they may then be in any encoding.
 * @throws InvalidArgumentError if the file is too large or not text, or the error of the file system.
 */
export function readTextFile(path: string, withoutComments?: (text: string) => string): string {
  const bytes = readBytes(path);
  if (withoutComments === undefined) return decodeText(bytes);
  // This decoder turns each invalid byte into U+FFFD.
  const text = new TextDecoder(encodingOf(bytes)).decode(bytes);
  return ["\0", "\ufffd"].some((mark) => text.includes(mark) && withoutComments(text).includes(mark))
    ? decodeText(bytes)
    : text;
}
