// Frames a message as one chunk of HTTP/1.1's chunked transfer coding (RFC 9112 §7.1).
//
// etcd sends each message of a JSON stream as one chunk, and clients such as etcd3gw parse each chunk alone. node:http
// makes a chunk of each write, but a write of the outbox holds many small messages, or a slice of a large one.

import type { Slices } from "./slices.js";

const LINE_END = Buffer.from("\r\n");
const NO_BYTES = Buffer.alloc(0);

/** Ends a chunked response. */
export const LAST_CHUNK = Buffer.from("0\r\n\r\n");

function headerOf(length: number): Buffer {
  return Buffer.from(`${length.toString(16)}\r\n`);
}

export function chunkOf(message: Buffer): Buffer {
  return Buffer.concat([headerOf(message.length), message, LINE_END]);
}

/**
 * Frames a large message. A chunk begins with its length, so `measured` and `sent` are two encodings of the same
 * message, of which the first is only counted. That way the message is never in memory as a whole.
 */
export function* slicedChunkOf(measured: Slices, sent: Slices): Slices {
  let length = 0;
  for (const slice of measured) {
    length += slice.length;
    yield NO_BYTES;
  }
  yield headerOf(length);
  yield* sent;
  yield LINE_END;
}
