// Reads the keys for `kvraft import` from a stream of bytes, and names the line of each error.

import { isUtf8 } from "node:buffer";

import { InvalidArgumentError, KvraftError } from "../../../runtime/index.js";
import { MAGIC } from "../../../server/backup/format.js";
import { isEtcdFile } from "../../../server/backup/source.js";
import { RecordParser, type KeyRecord } from "./format.js";

export interface NumberedRecord extends KeyRecord {
  readonly line: number;
}

const NEWLINE = 0x0a;
/** This holds the largest write even if JSON escapes each of its bytes. */
const MAX_LINE_BYTES = 128 << 20;

/** Puts the file and line in front of an error's message, and keeps its code. */
export function atLine(error: unknown, name: string, line: number): unknown {
  if (error instanceof KvraftError) error.message = `${name}, line ${line}: ${error.message}`;
  return error;
}

/** `name` is that of the input, for errors. @throws InvalidArgumentError */
export async function* recordsOf(chunks: AsyncIterable<Uint8Array>, name: string): AsyncGenerator<NumberedRecord> {
  const parser = new RecordParser();
  let line = 0;
  const located = <T>(work: () => T): T => {
    try {
      return work();
    } catch (error) {
      throw atLine(error, name, Math.max(line, 1));
    }
  };
  for await (const lines of linesOf(asUtf8(chunks))) {
    for (const bytes of lines) {
      line++;
      if (line === 1) refuseBackup(bytes, name);
      for (const record of located(() => parser.parse(decodeLine(bytes)))) yield { ...record, line };
    }
  }
  located(() => parser.finish());
}

function refuseBackup(head: Buffer, name: string): void {
  const isBackup = head.subarray(0, MAGIC.length).equals(MAGIC);
  if (!isBackup && !isEtcdFile(head)) return;
  throw new InvalidArgumentError(
    `${name} is ${isBackup ? "a backup" : "a snapshot of etcd"}, not an export; ` +
      'make a new store of it with "kvraft restore FILE --data-dir DIR". To copy its keys into an existing store, ' +
      'then import the output of "kvraft export --data-dir DIR"',
  );
}

function decodeLine(line: Buffer): string {
  if (line.length > MAX_LINE_BYTES) {
    throw new InvalidArgumentError("it is too long; write one key on each line, as an export does");
  }
  if (isUtf8(line)) return line.toString();
  throw new InvalidArgumentError("it is not UTF-8 text; unpack the file if it is compressed, or save it as UTF-8");
}

/**
 * Yields the lines that each chunk completes. It gives up on a line that exceeds the limit, and yields what it has of
 * that.
 */
async function* linesOf(chunks: AsyncIterable<Buffer>): AsyncGenerator<Buffer[]> {
  let parts: Buffer[] = [];
  let length = 0;
  for await (const chunk of chunks) {
    const lines: Buffer[] = [];
    let start = 0;
    for (let end = chunk.indexOf(NEWLINE); end >= 0; end = chunk.indexOf(NEWLINE, start)) {
      const last = chunk.subarray(start, end);
      lines.push(parts.length === 0 ? last : Buffer.concat([...parts, last]));
      parts = [];
      length = 0;
      start = end + 1;
    }
    yield lines;
    parts.push(chunk.subarray(start));
    length += chunk.length - start;
    if (length > MAX_LINE_BYTES) break;
  }
  if (length > 0) yield [Buffer.concat(parts)];
}

/** Converts UTF-16, which Windows PowerShell writes with `>`. It begins with a byte order mark. */
async function* asUtf8(chunks: AsyncIterable<Uint8Array>): AsyncGenerator<Buffer> {
  // Undefined before the first byte, and null if the input is UTF-8.
  let decoder: InstanceType<typeof TextDecoder> | null | undefined;
  for await (const chunk of chunks) {
    if (chunk.length === 0) continue;
    // Neither byte occurs in UTF-8, so the first one decides.
    if (decoder === undefined) {
      decoder =
        chunk[0] === 0xff ? new TextDecoder("utf-16le") : chunk[0] === 0xfe ? new TextDecoder("utf-16be") : null;
    }
    yield decoder === null
      ? Buffer.from(chunk.buffer, chunk.byteOffset, chunk.length)
      : Buffer.from(decoder.decode(chunk, { stream: true }));
  }
}
