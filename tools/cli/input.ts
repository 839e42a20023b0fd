// Reads a command's input, which is a file or standard input: as a stream, or whole and up to a limit.

import { stat } from "node:fs/promises";

import { InvalidArgumentError } from "../../runtime/index.js";
import { tooLarge } from "../../runtime/input/files.js";
import * as retrying from "../../runtime/retrying-fs.js";
import type { Outside } from "./outside.js";

/** The name of standard input on the command line. */
export const STDIN = "-";

export const nameOfInput = (file: string): string => (file === STDIN ? "standard input" : file);

/** @throws the error of the file system. */
function streamOf(file: string, { input }: Outside): AsyncIterable<Uint8Array> {
  return file === STDIN ? input() : retrying.createReadStream(file, { highWaterMark: 1 << 20 });
}

/** Streams a file, or standard input for "-". @throws InvalidArgumentError if it cannot be read. */
export async function* fileBytes(file: string, outside: Outside): AsyncGenerator<Uint8Array> {
  try {
    yield* streamOf(file, outside);
  } catch (error) {
    throw inputError(file, error);
  }
}

export interface InputLimit {
  readonly maxBytes: number;
  /** What to do about a larger input. */
  readonly advice: string;
}

/**
 * Reads a whole file, or standard input for "-". It stops reading at the limit.
 * @throws InvalidArgumentError that names no input if there is more, or the error of the file system.
 */
export async function readInput(file: string, outside: Outside, { maxBytes, advice }: InputLimit): Promise<Buffer> {
  if (file !== STDIN && (await stat(file)).size > maxBytes) throw tooLarge(maxBytes, advice);

  const chunks: Uint8Array[] = [];
  let length = 0;
  for await (const chunk of streamOf(file, outside)) {
    length += chunk.length;
    if (length > maxBytes) throw tooLarge(maxBytes, advice);
    chunks.push(chunk);
  }
  return Buffer.concat(chunks);
}

/** Returns the error to report for one that reading or decoding an input has thrown. `name` is that of the input. */
export function inputError(name: string, cause: unknown): InvalidArgumentError {
  if (cause instanceof InvalidArgumentError) return new InvalidArgumentError(`${name}: ${cause.message}`);
  const { code = String(cause) } = cause as NodeJS.ErrnoException;
  return new InvalidArgumentError(`${name} cannot be read (${code})`);
}

/**
 * Returns the offset of the quote that closes the string which opens at `start`, or the length of the text if none
 * does. A regular expression would overflow its stack on a string with millions of escapes.
 */
export function endOfString(text: string, start: number): number {
  for (let at = start + 1; at < text.length; at++) {
    if (text[at] === '"') return at;
    if (text[at] === "\\") at++;
  }
  return text.length;
}

/** Yields the lines of a text, which may end with LF, CRLF or CR. Unlike `split`, it holds only one at a time. */
export function* linesIn(text: string): Generator<string> {
  let start = 0;
  for (const { 0: end, index } of text.matchAll(/\r\n?|\n/g)) {
    yield text.slice(start, index);
    start = index + end.length;
  }
  yield text.slice(start);
}
