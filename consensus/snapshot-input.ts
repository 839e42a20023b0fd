// Checks and collects the snapshots that a service hands to its log.
import { concatBytes, InvalidArgumentError, isBytes, isCount, SnapshotBlob } from "../runtime/index.js";
import { extendChecksum } from "../storage/contract.js";

/** Checks that a snapshot covers only entries that applyCh has delivered. @throws InvalidArgumentError */
export function checkSnapshotIndex(index: number, deliveredIndex: number): void {
  if (!isCount(index)) {
    throw new InvalidArgumentError(`snapshot index must be a non-negative integer, got ${String(index)}`);
  }
  if (index > deliveredIndex) {
    throw new InvalidArgumentError(
      `snapshot at ${index} is ahead of applyCh, which has delivered up to ${deliveredIndex}`,
    );
  }
}

/**
 * Wraps the argument of `ReplicatedLog.snapshot`. As that method promises, a single array is copied, so that the caller
 * may reuse it. A list of arrays is not, which saves the copy of a large snapshot.
 * @throws InvalidArgumentError
 */
export function blobOf(snapshot: Uint8Array | readonly Uint8Array[]): SnapshotBlob {
  const buffers = isBytes(snapshot) ? [concatBytes([snapshot])] : snapshot;
  if (!Array.isArray(buffers) || !buffers.every(isBytes)) {
    throw new InvalidArgumentError("a snapshot must be a Uint8Array or an array of them");
  }
  return new SnapshotBlob(buffers);
}

/**
 * Gathers a streamed snapshot in memory, and records its checksum on the blob. Each chunk is copied, because the
 * producer may reuse its buffer.
 */
export async function collectChunks(chunks: AsyncIterable<Uint8Array>): Promise<SnapshotBlob> {
  const buffers: Uint8Array[] = [];
  let crc = 0;
  for await (const chunk of chunks) {
    buffers.push(concatBytes([chunk]));
    crc = extendChecksum(crc, chunk);
  }
  return Object.assign(new SnapshotBlob(buffers), { checksum: crc });
}
