// Opens the input of `restore` and `inspectBackup`. Its first bytes tell an etcd snapshot or database from a kvraft
// backup, so that the module etcd/ is loaded only when it is needed.

import { concatBytes } from "../../runtime/index.js";
import { chunksOf, type BackupBytes } from "../backup/format.js";

/** bbolt's magic number, which follows the header of the first page. */
const BOLT_MAGIC = Uint8Array.of(0xed, 0xda, 0x0c, 0xed);
const BOLT_MAGIC_AT = 16;
const HEAD_BYTES = BOLT_MAGIC_AT + BOLT_MAGIC.length;

export type EtcdPass = "checking" | "reading" | "writing";

/**
 * Details of an input that the command line can supply. They matter for a file of etcd, which is read several times.
 */
export interface SourceHints {
  /** The path of a regular file with the same bytes, which saves a temporary copy. */
  readonly path?: string | undefined;
  readonly onProgress?: (pass: EtcdPass, fraction: number) => void;
}

export class HintedBytes implements AsyncIterable<Uint8Array> {
  readonly hints: SourceHints;
  readonly #chunks: AsyncIterable<Uint8Array>;

  constructor(chunks: AsyncIterable<Uint8Array>, hints: SourceHints) {
    this.#chunks = chunks;
    this.hints = hints;
  }

  [Symbol.asyncIterator](): AsyncIterator<Uint8Array> {
    return this.#chunks[Symbol.asyncIterator]();
  }
}

export interface Source extends SourceHints {
  readonly isEtcd: boolean;
  /** All bytes, from the first. */
  readonly chunks: AsyncIterable<Uint8Array>;
  /** Releases the stream, whether or not it has been read. */
  close(): Promise<unknown>;
}

/** Whether these first bytes of a file are those of an etcd snapshot or database. */
export function isEtcdFile(head: Uint8Array): boolean {
  return BOLT_MAGIC.every((byte, i) => head[BOLT_MAGIC_AT + i] === byte);
}

export async function openSource(backup: BackupBytes): Promise<Source> {
  const rest = chunksOf(backup);
  let head: Uint8Array = new Uint8Array(0);
  while (head.length < HEAD_BYTES) {
    const { done, value } = await rest.next();
    if (done) break;
    // A source may reuse its buffer for the next chunk.
    head = head.length === 0 && value.length >= HEAD_BYTES ? value : concatBytes([head, new Uint8Array(value)]);
  }
  const close = (): Promise<unknown> => rest.return();
  async function* chunks(): AsyncGenerator<Uint8Array> {
    try {
      yield head;
      yield* rest;
    } finally {
      await close();
    }
  }
  const isEtcd = isEtcdFile(head);
  return { ...(backup instanceof HintedBytes && backup.hints), isEtcd, chunks: chunks(), close };
}
