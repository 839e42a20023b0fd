// Paging keeps large data out of memory: the payloads of old entries stay in the log's segments, and large snapshots in
// their files. It is opt-in, because the owner of such a storage must read those data asynchronously.

import type { SnapshotBlob } from "../runtime/index.js";
import type { StorageWrite } from "./types.js";

/** Takes the place of a loaded row's payload, its last field, if that is only on disk. */
export class PagedBytes {
  readonly length: number;

  constructor(length: number) {
    this.length = length;
  }
}

/** The next bytes of another server's snapshot, which is written to a temporary file while it arrives. */
export interface IncomingChunk {
  readonly index: number;
  /**
   * The blob that stands for the whole snapshot. The storage points it at the temporary file. If the file does not fit
   * on the disk, the blob's `isGone` becomes true.
   */
  readonly data: SnapshotBlob;
  readonly offset: number;
  readonly bytes: Uint8Array;
}

/**
 * A write that carries a chunk of an incoming snapshot. A later write with the chunk's blob as its snapshot commits the
 * file.
 */
export interface ChunkWrite extends StorageWrite {
  readonly chunk: IncomingChunk;
}

export const chunkOf = (write: StorageWrite): IncomingChunk | undefined => (write as Partial<ChunkWrite>).chunk;

/** Joins the consecutive chunks of each snapshot, so that a group commit writes them at once. */
export function joinIncoming(chunks: readonly IncomingChunk[]): IncomingChunk[] {
  return chunks
    .filter(({ data }, i) => data !== chunks[i - 1]?.data)
    .map((first) => {
      const parts = chunks.filter(({ data }) => data === first.data).map(({ bytes }) => bytes);
      return { ...first, bytes: Buffer.concat(parts) };
    });
}
