// Records the plain TCP traffic of simulated programs, for the HTML page of a failed seed. Each write is one message,
// which arrives when its last byte is read.
//
// The page draws each write as an arrow, with the readable text of its first 1,000 bytes.

import type { RunRecorder } from "../sim/internal.js";
import type { Tap } from "./network/index.js";

const MAX_SHOWN_BYTES = 1000;

/** Records one direction of a connection. */
export class TcpRecorder implements Tap {
  readonly #recorder: RunRecorder;
  readonly #from: number;
  readonly #to: number;
  /** Maps each message in flight to the offset of its end in the stream. */
  readonly #ends = new Map<number, number>();
  #writtenBytes = 0;
  #readBytes = 0;

  constructor(recorder: RunRecorder, from: number, to: number) {
    this.#recorder = recorder;
    this.#from = from;
    this.#to = to;
  }

  /** HTTP is only counted, because the page shows it as requests. */
  written(bytes: Buffer, isHttp: boolean): void {
    this.#writtenBytes += bytes.length;
    if (isHttp || bytes.length === 0) return;
    const message = this.#recorder.tcpMessage(this.#from, this.#to, readableText(bytes));
    this.#ends.set(message, this.#writtenBytes);
  }

  read(bytes: number): void {
    this.#readBytes += bytes;
    for (const [message, end] of this.#ends) {
      if (end > this.#readBytes) return;
      this.#ends.delete(message);
      this.#recorder.deliver(message);
    }
  }

  lost(): void {
    for (const message of this.#ends.keys()) this.#recorder.drop(message, "connection closed");
    this.#ends.clear();
  }
}

/**
 * Returns the text in the bytes as one line, with a dot for each run of binary data. If there is no text, it returns
 * the number of bytes.
 */
function readableText(bytes: Buffer): string {
  const line = bytes.toString("utf8", 0, MAX_SHOWN_BYTES).replaceAll(/[\t\n\r ]+/g, " ");
  const text = line.replaceAll(/[\p{C}\uFFFD]+/gu, "·").trim();
  const size = bytes.length === 1 ? "(1 byte)" : `(${bytes.length} bytes)`;
  if (/^[· ]*$/.test(text)) return size;
  return bytes.length > MAX_SHOWN_BYTES ? `${text}… ${size}` : text;
}
