// Reads the keys for `kvraft import` from a stream of bytes, and names the line of each error.

import { InvalidArgumentError, KvraftError } from "../../../runtime/index.js";
import { tooLarge } from "../../../runtime/input/files.js";
import { decoderFor, type Decode } from "../../../runtime/input/text.js";
import { MAGIC } from "../../../server/backup/format.js";
import { isEtcdFile } from "../../../server/offline/source.js";
import { RecordParser, type KeyRecord } from "./format.js";

export interface NumberedRecord extends KeyRecord {
  readonly line: number;
}

const NEWLINE = 0x0a;
/** This holds the largest write even if JSON escapes each of its bytes. */
const MAX_LINE_LENGTH = 128 << 20;
const ONE_KEY_PER_LINE = "write one key on each line, as an export does";
/** This many bytes tell an encoding, a backup and a file of etcd. */
const HEAD_BYTES = 64;

/** Puts the file and line in front of an error's message, and keeps its code. */
export function atLine(error: unknown, name: string, line: number): unknown {
  if (error instanceof KvraftError) error.message = `${name}, line ${line}: ${error.message}`;
  return error;
}

/** `name` is that of the input, for errors. @throws InvalidArgumentError */
export async function* recordsOf(chunks: AsyncIterable<Uint8Array>, name: string): AsyncGenerator<NumberedRecord> {
  let reader: RecordReader | undefined;
  for await (const chunk of withWholeHead(chunks)) {
    if (reader === undefined) refuseBackup(chunk, name);
    reader ??= new RecordReader(decoderFor(chunk), name);
    for (const record of reader.read(chunk)) yield record;
  }
  yield* reader?.finish() ?? [];
}

/** Splits the chunks of one input into lines, and parses those. */
class RecordReader {
  readonly #parser = new RecordParser();
  readonly #decode: Decode;
  readonly #name: string;
  /** The number of the line that is being read, and what has arrived of it. */
  #line = 1;
  #text = "";

  constructor(decode: Decode, name: string) {
    this.#decode = decode;
    this.#name = name;
  }

  /** Yields the keys of the lines that a chunk completes. */
  *read(chunk: Uint8Array): Generator<NumberedRecord> {
    try {
      for (const piece of piecesOf(chunk)) {
        for (const [i, part] of this.#decode(piece, /* isLast */ false).split("\n").entries()) {
          if (i > 0) yield* this.#endLine();
          this.#text += part;
        }
        if (this.#text.length > MAX_LINE_LENGTH) throw tooLarge(MAX_LINE_LENGTH, ONE_KEY_PER_LINE);
      }
    } catch (error) {
      throw atLine(error, this.#name, this.#line);
    }
  }

  /** Returns the keys of a last line that has no line end, and checks that the input may end here. */
  finish(): NumberedRecord[] {
    try {
      this.#text += this.#decode(new Uint8Array(), /* isLast */ true);
      // An error about the end names the last line that exists.
      if (this.#text === "" && this.#line > 1) this.#line--;
      const records = this.#parseLine();
      this.#parser.finish();
      return records;
    } catch (error) {
      throw atLine(error, this.#name, this.#line);
    }
  }

  #endLine(): NumberedRecord[] {
    const records = this.#parseLine();
    this.#line++;
    this.#text = "";
    return records;
  }

  #parseLine(): NumberedRecord[] {
    return this.#parser.parse(this.#text).map((record) => ({ ...record, line: this.#line }));
  }
}

function refuseBackup(head: Uint8Array, name: string): void {
  const isBackup = Buffer.compare(head.subarray(0, MAGIC.length), MAGIC) === 0;
  if (!isBackup && !isEtcdFile(head)) return;
  throw new InvalidArgumentError(
    `${name} is ${isBackup ? "a backup" : "a snapshot of etcd"}, not an export; ` +
      'make a new store of it with "kvraft restore FILE --data-dir DIR". To copy its keys into an existing store, ' +
      'then import the output of "kvraft export --data-dir DIR"',
  );
}

/** Cuts a chunk after each line feed. Decoded one by one, the pieces reveal the line of an invalid byte. */
function* piecesOf(chunk: Uint8Array): Generator<Uint8Array> {
  for (let start = 0; start < chunk.length;) {
    const end = chunk.indexOf(NEWLINE, start) + 1 || chunk.length;
    yield chunk.subarray(start, end);
    start = end;
    // In UTF-16LE, a zero completes the line feed.
    if (chunk[start] === 0) yield chunk.subarray(start, ++start);
  }
}

/** Yields at least one chunk. The first has `HEAD_BYTES`, or else all of the input. */
async function* withWholeHead(chunks: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array> {
  let head: Buffer | undefined = Buffer.alloc(0);
  for await (const chunk of chunks) {
    if (head === undefined) {
      yield chunk;
      continue;
    }
    head = Buffer.concat([head, chunk]);
    if (head.length < HEAD_BYTES) continue;
    yield head;
    head = undefined;
  }
  if (head !== undefined) yield head;
}
