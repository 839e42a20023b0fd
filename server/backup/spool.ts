// Temporary storage for the groups of a backup between the two passes of a restore, which first checks all groups and
// then writes them. A stream can be read only once, and the first group cannot be written before the last one is known:
// the first revision and the owner of each shard depend on all of them.
//
// Small groups stay in memory. The others go to a temporary file, each as a backup of its own, so that checksums cover
// them there too. The file is unlinked as soon as it is open, so even a killed process leaves nothing behind.
//
// A snapshot of etcd must be read by position, so a stream of one is spooled too, as plain bytes (`addBytes`).

import { dirname } from "node:path";

import { concatBytes, KvraftError, type Disk, type DiskFile, type Runtime } from "../../runtime/index.js";
import * as retrying from "../../runtime/retrying-fs.js";
import { randomToken } from "../../service/internal.js";
import { DiskFailedError, DiskFullError, isDiskFull, joinPath, writeAll } from "../../storage/index.js";
import { PIECE_BYTES } from "./capture.js";
import { readBackup, writeBackup, type BackupGroup, type BackupHeader } from "./format.js";
import { bytesOf, partsOfGroup } from "./parts.js";

/** The most bytes of all groups that stay in memory. */
const MEMORY_BYTES = 4 << 20;

export interface SpoolOptions {
  /** The file is made here, or in the nearest parent that exists. */
  readonly directory: string;
  readonly disk: Disk;
  readonly runtime: Runtime;
  /** The end of the error about a full disk. */
  readonly retryAdvice: string;
}

/** Reads a group back. @throws BackupFileError, DiskFailedError */
export type Spooled = () => Promise<BackupGroup>;

export class Spool {
  readonly #options: SpoolOptions;
  #directory: string;
  #file: Promise<DiskFile> | undefined;
  #memoryBytes = 0;
  #fileBytes = 0;
  #isClosed = false;

  constructor(options: SpoolOptions) {
    this.#options = options;
    this.#directory = options.directory;
  }

  /** @throws DiskFullError, DiskFailedError */
  async add(header: BackupHeader, group: BackupGroup): Promise<Spooled> {
    const bytes = (group.snapshot?.length ?? 0) + bytesOf(group.entries);
    if (this.#memoryBytes + bytes <= MEMORY_BYTES) {
      this.#memoryBytes += bytes;
      return fromMemory(group);
    }
    const start = this.#fileBytes;
    const headerPart = { type: "header", header: { ...header, groups: [group.name] } } as const;
    try {
      if (this.#isClosed) throw new KvraftError("ABORTED", "the backup is no longer needed");
      const file = await (this.#file ??= this.#open());
      for await (const chunk of writeBackup(concat([headerPart], partsOfGroup(group)))) {
        await writeAll(file, chunk, this.#fileBytes);
        this.#fileBytes += chunk.length;
      }
      return this.#reader(file, start, this.#fileBytes);
    } catch (error) {
      throw this.#explain(error);
    }
  }

  /**
   * Stores a whole stream, for a reader that needs random access. @throws DiskFullError, DiskFailedError, and the
   * stream's errors
   */
  async addBytes(chunks: AsyncIterable<Uint8Array>): Promise<Pick<DiskFile, "read" | "size">> {
    const fail = (error: unknown): never => {
      throw this.#explain(error);
    };
    const start = this.#fileBytes;
    let size = 0;
    let unflushed: Uint8Array[] = [];
    let unflushedBytes = 0;
    const flush = async (): Promise<DiskFile> => {
      if (this.#isClosed) throw new KvraftError("ABORTED", "the backup is no longer needed");
      const file = await (this.#file ??= this.#open());
      await writeAll(file, concatBytes(unflushed), this.#fileBytes);
      this.#fileBytes += unflushedBytes;
      unflushed = [];
      unflushedBytes = 0;
      return file;
    };

    for await (const chunk of chunks) {
      // A source may reuse its buffer.
      unflushed.push(new Uint8Array(chunk));
      unflushedBytes += chunk.length;
      size += chunk.length;
      if (unflushedBytes > MEMORY_BYTES) await flush().catch(fail);
    }

    // A stream that was too small for any flush is read from memory.
    if (unflushedBytes === size) {
      const bytes = concatBytes(unflushed);
      return { size: async () => size, read: async (at, length) => bytes.subarray(at, at + length) };
    }
    const file = await flush().catch(fail);
    return { size: async () => size, read: (at, length) => file.read(start + at, length).catch(fail) };
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    await this.#file?.then((file) => file.close()).catch(() => {});
  }

  /** It is a method of its own, because a closure in `add` would keep the group in memory. */
  #reader(file: DiskFile, start: number, end: number): Spooled {
    async function* chunks(): AsyncGenerator<Uint8Array> {
      for (let at = start; at < end; at += PIECE_BYTES) yield await file.read(at, Math.min(PIECE_BYTES, end - at));
    }
    return () =>
      readBackup(chunks()).then(
        ({ groups }) => groups[0] as BackupGroup,
        (error: unknown) => Promise.reject(new DiskFailedError(this.#directory, error)),
      );
  }

  /** Creates the temporary file, and unlinks it. While `#directory` does not exist, it moves up to the parent. */
  async #open(): Promise<DiskFile> {
    const { disk, runtime } = this.#options;
    const name = `kvraft-spool-${Buffer.from(randomToken(runtime)).toString("hex")}.tmp`;
    const nullIfDirectoryIsMissing = (error: NodeJS.ErrnoException): null => {
      const hasParent = dirname(this.#directory) !== this.#directory;
      if (error.code === "ENOENT" && hasParent) return null;
      throw error;
    };

    for (;;) {
      const path = joinPath(this.#directory, name);
      const file = await disk.open(path, "create").catch(nullIfDirectoryIsMissing);
      if (file === null) {
        this.#directory = dirname(this.#directory);
        continue;
      }

      await retrying
        .retry(() => disk.remove(path))
        .catch(async (error: unknown) => {
          await file.close();
          throw error;
        });
      return file;
    }
  }

  #explain(error: unknown): unknown {
    if (isDiskFull(error)) return new DiskFullError(this.#directory, error, this.#options.retryAdvice);
    return error instanceof KvraftError ? error : new DiskFailedError(this.#directory, error);
  }
}

/** Returns a loader of `value`. A closure that the caller made itself would retain all of the caller's variables. */
export function fromMemory<T>(value: T): () => Promise<T> {
  return () => Promise.resolve(value);
}

async function* concat<T>(first: Iterable<T>, second: AsyncIterable<T>): AsyncGenerator<T> {
  yield* first;
  yield* second;
}
